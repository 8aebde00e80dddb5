"""Strong tables of an earlier commit, with and without a witness, have their items and take writes."""

from contextlib import ExitStack, closing, contextmanager

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS
from tests.local.process import running_local
from tests.support import triggers
from tests.support.strong_tables import HERE, REGIONS, REGIONS_FLAG, is_strong, make_strong
from tests.upgrade.releases import python_of
from tests.upgrade.samples import commits_of, unpack
from tests.upgrade.test_all_features import keys_in

REPLICAS = {"three": REGIONS, "witnessed": REGIONS[:2]}


@contextmanager
def clients_of(data, python=""):
    with (
        running_local(REGIONS_FLAG, f"--data-dir={data}", python=python) as local,
        ExitStack() as stack,
    ):
        yield {
            name: stack.enter_context(
                closing(
                    boto3.client(
                        "dynamodb", endpoint_url=ports.http, **CREDENTIALS | {"region_name": name}
                    )
                )
            )
            for name, ports in zip(REGIONS, local.regions, strict=True)
        }


def make(source, data):
    with clients_of(data, python_of(source)) as clients:
        for table, regions in REPLICAS.items():
            triggers.create_table(clients[HERE], table)
            make_strong(clients, table, witness=regions != REGIONS)
            for region in regions:
                triggers.put(clients[region], [region, "deleted"], table)
            clients[HERE].delete_item(TableName=table, Key={"pk": {"S": "deleted"}})
    return {}


@pytest.mark.parametrize("commit", commits_of("strong_tables"))
def test_every_replica_has_all_items(tmp_path, commit):
    unpack("strong_tables", commit, tmp_path)
    with clients_of(tmp_path) as clients:
        for table, regions in REPLICAS.items():
            triggers.put(clients[regions[-1]], ["later"], table)
            for region in regions:
                assert is_strong(clients[region].describe_table(TableName=table)["Table"])
                assert keys_in(clients[region], table) == {*regions, "later"}
