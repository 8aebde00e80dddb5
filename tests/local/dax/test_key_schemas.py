"""A client that remembers the key of an earlier table never reads or writes an item of the new one."""

from contextlib import ExitStack, closing

import boto3
import pytest

from quorate.testing import local
from services.dax.wire.cbor import encode
from tests.support.dax import BareClient, DaxRefusal, create_cluster, dax_client
from tests.support.keyed_tables import definition
from tests.support.ports import free_ports
from tests.support.triggers import refusal

ANEW = "was created anew with another key"
KEPT = {"id": {"S": "a"}, "text": {"S": "kept"}}
NO_VALUES = encode(1)
CALLS = {
    "GetItem": (b"items", b"a", None),
    "PutItem": (b"items", b"a", NO_VALUES, None),
    "UpdateItem": (b"items", b"a", None),
    "DeleteItem": (b"items", b"a", None),
    "Scan": (b"items", None),
    "BatchGetItem": ({"items": [False, None, [b"a"]]}, None),
    "BatchWriteItem": ({"items": [b"a", None]}, None),
    "TransactGetItems": ([b"items"], [b"a"], None, None),
    "TransactWriteItems": ([7], [b"items"], [b"a"], None, None, None, None, None, None),
}


@pytest.fixture(scope="module")
def port():
    return free_ports(1)[0]


@pytest.fixture(scope="module")
def server(port):
    with (
        local(f"--dax-ports={port}") as database,
        closing(boto3.client("dax", **database.client_options)) as database.control,
        closing(database.client()) as database.tables,
    ):
        yield database


@pytest.fixture
def url(server):
    """The address of a DAX cluster, whose table `items` has the key `pk`."""
    server.reset()
    server.create_table(**definition("items"))
    return create_cluster(server.control)


@pytest.fixture
def connect(url, port):
    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(BareClient(port)))


def create_anew(server, key="id", *, resets=False):
    if resets:
        server.reset()
        create_cluster(server.control)
    else:
        server.tables.delete_table(TableName="items")
    schema = {
        "KeySchema": [{"AttributeName": key, "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": key, "AttributeType": "S"}],
    }
    server.create_table(**definition("items") | schema)
    server.tables.put_item(TableName="items", Item=KEPT | {key: {"S": "a"}})


def assert_is_refused(client):
    for method, arguments in CALLS.items():
        with pytest.raises(DaxRefusal, match=ANEW):
            client.call(method, *arguments)


@pytest.mark.parametrize("resets", [False, True])
def test_after_a_key_schema_changes_only_clients_known_to_have_it_are_served(
    server, connect, resets
):
    stale, other_connection, fresh = connect(), connect(), connect()
    stale.call("DefineKeySchema", b"items")
    create_anew(server, resets=resets)
    server.clock.advance(30)
    for each in (stale, other_connection):
        assert_is_refused(each)
    assert fresh.call("DefineKeySchema", b"items") == {"id": "S"}
    assert fresh.get("a") == ["kept"]
    assert_is_refused(stale)
    assert server.tables.scan(TableName="items")["Items"] == [KEPT]
    server.clock.advance(45)
    assert other_connection.get("a") == ["kept"]


def test_a_client_that_never_asks_again_stays_refused(server, connect):
    (stale := connect()).call("DefineKeySchema", b"items")
    create_anew(server)
    server.clock.advance(days=1)
    assert_is_refused(stale)


def test_a_put_with_the_new_key_among_its_values_is_refused_at_any_time(server, connect):
    (stale := connect()).call("DefineKeySchema", b"items")
    create_anew(server)
    connect().call("DefineKeySchema", b"items")
    server.clock.advance(days=1)
    values = encode(stale.call("DefineAttributeListId", ["id"]), "b")
    with pytest.raises(DaxRefusal, match=ANEW):
        stale.call("PutItem", b"items", b"a", values, None)


def test_a_table_created_anew_with_the_same_key_is_served_at_once(server, connect):
    connect().call("DefineKeySchema", b"items")
    server.clock.advance(100)
    create_anew(server, "pk")
    assert connect().get("a") == ["a", "kept"]


def test_the_python_client_does_not_overwrite_another_item(server, url):
    with closing(dax_client(url)) as stale, closing(dax_client(url)) as fresh:
        stale.put_item(TableName="items", Item={"pk": {"S": "a"}})
        create_anew(server)
        item = {"id": {"S": "b"}, "pk": {"S": "a"}}
        assert ANEW in refusal(stale.put_item, TableName="items", Item=item)
        assert fresh.get_item(TableName="items", Key={"id": {"S": "a"}})["Item"] == KEPT
        assert ANEW in refusal(stale.get_item, TableName="items", Key={"pk": {"S": "a"}})
