"""During an upgrade, today's commands say what the admin of the previous release cannot do."""

from contextlib import closing

import pytest

from tests.cluster.moving.commands import Command
from tests.conformance.tables import create_request
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.samples import ONE_OF_EACH, serving

pytestmark = pytest.mark.timeout(600)


def test_audit_and_verification_name_what_is_missing(tmp_path):
    check_out(PREVIOUS, source := tmp_path / "old")
    (store := tmp_path / "store").mkdir()
    flags = *ONE_OF_EACH, f"--backup-store={store}", "--audit=table:trail"
    with serving(tmp_path / "data", *flags, source=source) as old:

        def run(*words):
            with closing(Command([*words, f"--data-dir={old.data_dir}"])) as command:
                return command.exit_code(), "".join(command.lines)

        client = old.api("dynamodb")
        client.create_table(**create_request("trail", "SS"))
        client.get_waiter("table_exists").wait(TableName="trail", WaiterConfig={"Delay": 1})
        assert run("backup", "nightly")[0] == 0
        code, said = run("backups", "verify", "nightly")
        assert code == 0
        assert "earlier release, so it has left no record" in said
        code, said = run("audit", "--since=1h")
        assert code == 4
        assert "earlier release, and reads only its own table" in said
