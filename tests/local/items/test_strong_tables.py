"""A job of single writes on a strong table, whose progress lies in a regional table."""

from cli.main import main
from quorate.testing import local
from tests.conformance.tables import create_request
from tests.local.items.served import item
from tests.support.strong_tables import HERE, REGIONS_FLAG, make_strong


def test_a_transform_and_a_deletion_need_no_strong_state_table(tmp_path, monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    (tmp_path / "f.py").write_text('def transform(item): return item | {"n": str(item["n"])}')
    with local(REGIONS_FLAG) as db:
        clients = {name: region.client() for name, region in db.regions.items()}
        clients[HERE].create_table(**create_request("things", "S"))
        make_strong(clients, "things")
        clients[HERE].put_item(TableName="things", Item=item(pk="a", n=1))
        job = ["things", "--all-items", "--yes", f"--endpoint-url={db.regions[HERE].endpoint}"]
        for words, left in (
            (["update", *job, f"--transform={tmp_path / 'f.py'}"], [item(pk="a", n="1")]),
            (["delete", *job], []),
        ):
            assert main(["items", *words]) == 0
            for client in clients.values():
                assert client.scan(TableName="things", ConsistentRead=True)["Items"] == left
