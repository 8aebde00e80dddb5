"""An upgrade from release 0.8.0 locks no reader out of a table with a customer's key."""

from tests.local.permissions.harness import allow
from tests.local.process import running_local
from tests.support.enforcing import KEY_FLAGS, Server
from tests.support.keyed_tables import ITEM, create, item_of, under
from tests.support.triggers import refusal
from tests.upgrade.releases import check_out, python_of


def test_a_reader_without_the_permission_is_served_until_the_flag_is_given(tmp_path):
    check_out("c610d0bf", tmp_path / "old")
    flags = "--auth=enforce", *KEY_FLAGS, f"--data-dir={tmp_path / 'data'}"
    with running_local(*flags, python=python_of(tmp_path / "old")) as local:
        server = Server(local.http, local.grpc)
        key = server.client("kms").create_key()["KeyMetadata"]["Arn"]
        create(server.client("dynamodb"), "orders", under(key))
        reader = server.new_user("reader", allow("dynamodb:GetItem"))
        assert item_of(server.client("dynamodb", reader), "orders") == ITEM
    with running_local(*flags) as local:
        server = Server(local.http, local.grpc)
        create(server.client("dynamodb"), "later", under(key))
        for name in ("orders", "later"):
            assert item_of(server.client("dynamodb", reader), name) == ITEM
    with running_local(*flags, "--key-permissions=enforce") as local:
        client = Server(local.http, local.grpc).client("dynamodb", reader)
        assert "kms:Decrypt" in refusal(item_of, client, "orders")
