"""An upgrade from release 0.8.0 locks no reader out of a table with a customer's key."""

from contextlib import contextmanager

from quorate.client import Credentials
from tests.damage.old_data import MASTER_KEY
from tests.local.permissions.harness import allow
from tests.local.process import running_local
from tests.support.enforcing import KEY_FLAGS, Server
from tests.support.keyed_tables import ITEM, create, item_of, under
from tests.support.triggers import refusal
from tests.upgrade.releases import python_of
from tests.upgrade.samples import unpack


@contextmanager
def enforcing(data, *flags, python=""):
    flags = "--auth=enforce", *KEY_FLAGS, f"--master-key={MASTER_KEY}", f"--data-dir={data}", *flags
    with running_local(*flags, python=python) as local:
        yield Server(local.http, local.grpc)


def make(source, data):
    with enforcing(data, python=python_of(source)) as server:
        key = server.client("kms").create_key()["KeyMetadata"]["Arn"]
        create(server.client("dynamodb"), "orders", under(key))
        reader = server.new_user("reader", allow("dynamodb:GetItem"))
        assert item_of(server.client("dynamodb", reader), "orders") == ITEM
    return {"key": key, "reader": [reader.access_key, reader.secret_key]}


def test_a_reader_without_the_permission_is_served_until_the_flag_is_given(tmp_path):
    expected = unpack("key_permissions", "c610d0bf", tmp_path)
    reader = Credentials(*expected["reader"])
    with enforcing(tmp_path) as server:
        create(server.client("dynamodb"), "later", under(expected["key"]))
        for name in ("orders", "later"):
            assert item_of(server.client("dynamodb", reader), name) == ITEM
    with enforcing(tmp_path, "--key-permissions=enforce") as server:
        assert "kms:Decrypt" in refusal(item_of, server.client("dynamodb", reader), "orders")
