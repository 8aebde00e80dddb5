"""While a table's key is disabled, no way in gives or takes an item, and each names the key."""

from contextlib import ExitStack, closing
from inspect import isgeneratorfunction

import boto3
import pytest

from quorate.testing import local
from tests.local.encryption.locked_tables.ways_in import TABLE, WAYS_IN, World
from tests.support import vectors
from tests.support.keyed_tables import INACCESSIBLE, ITEM, keep_history, settled, under
from tests.support.ports import free_ports
from tests.support.triggers import http_function
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    buckets, refused = tmp_path_factory.mktemp("buckets"), []
    for name in ("bucket", "failures"):
        (buckets / name).mkdir()

    def kinesis(request):
        if "Records" not in request:
            return None
        refused.append(request)
        return 500, b"{}"

    with ExitStack() as stack:
        db = stack.enter_context(
            local(
                f"--buckets={buckets}",
                f"--dax-ports={free_ports(1)[0]}",
                f"--trigger-endpoints=kinesis={stack.enter_context(http_function(kinesis))}",
            )
        )
        session, clients = boto3.Session(), {}

        def client_of(name):
            if name not in clients:
                made = session.client(name, **db.client_options)
                clients[name] = stack.enter_context(closing(made))
            return clients[name]

        key = client_of("kms").create_key()["KeyMetadata"]["Arn"]
        db.create_table(**vectors.table(vectors.index(), SSESpecification=under(key)))
        client = db.client(retries=0)
        client.put_item(**TABLE, Item=ITEM)
        keep_history(client, "items")
        settled(client, "items")
        yield World(db, client, client_of, key, buckets, refused)


@pytest.fixture(scope="module")
def attempts(world):
    """Prepare every way in, and then disable the key. Gives the rest of each way, by name."""
    rests = {}
    for name, way in WAYS_IN.items():
        if isgeneratorfunction(way):
            next(begun := way(world))
            rests[name] = begun.__next__
        else:
            rests[name] = lambda way=way: way(world)
    world.client_of("kms").disable_key(KeyId=world.key)
    for name in world.client.list_tables()["TableNames"]:
        settled(world.client, name, INACCESSIBLE)
    for name in world.doomed:
        world.client.delete_table(TableName=name)
    wait_until(
        lambda: set(world.doomed).isdisjoint(world.client.list_tables()["TableNames"]),
        60,
        "the deletions",
    )
    return rests


@pytest.mark.parametrize("name", WAYS_IN)
def test_each_access_to_a_locked_table_is_refused_with_the_name_of_the_key(world, attempts, name):
    assert f"{world.key} is disabled" in attempts[name]()
