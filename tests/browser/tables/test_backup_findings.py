"""The overview and a table's tab of backups show that a backup could not be restored."""

from contextlib import closing

from playwright.sync_api import expect

from tests.browser.browsing import Console
from tests.browser.tables.using import create_table, key
from tests.local.process import running_local
from tests.support.enforcing import Server
from tests.support.waiting import wait_until


def test_a_damaged_backup_is_shown(context, tmp_path):
    flags = f"--backup-store={tmp_path}", "--backup-verify-interval=0.2"
    with running_local(*flags) as local, context.new_page() as page:
        with closing(Server(local.http, local.grpc).client("dynamodb")) as dynamodb:
            create_table(dynamodb, "orders", key("a"))
            dynamodb.create_backup(TableName="orders", BackupName="nightly")
        (part,) = wait_until(lambda: list(tmp_path.glob("*/*/tables/*/*/parts/*/*")), 30, "a part")
        part.write_bytes(b"damaged")
        console = Console(page, local.http)
        for route in ("", "tables/orders?tab=backups", "tables?tab=backups"):
            console.open(route, key=None)
            title = page.get_by_text("A restore of the backup nightly of orders would fail")
            expect(title).to_be_visible(timeout=30_000)
        console.check_accessibility()
        assert console.errors == []
