"""Scans through DAX after a key conversion."""

import asyncio
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from quorate._local.control.routes import Control
from quorate._local.flags import flags_of
from quorate._local.front_door import FrontDoor
from router.main import endpoints_of
from runtime.process.platform import Platform
from runtime.settings.setting import ROUTER
from tests.local.database import HERE, on_loop
from tests.local.encryption.test_key_conversion import allow_scans, commit, with_orders
from tests.support import dax
from tests.support.ports import free_ports


@on_loop
async def test_dax_refuses_scans_of_a_table_until_they_are_allowed_and_those_of_an_index_never(
    tmp_path,
):
    def scan(client, **members):
        found, start = [], {}
        while True:
            answer = client.scan(TableName="orders", Limit=7, **members, **start)
            found += [int(each["pk"]["S"]) for each in answer["Items"]]
            if not answer.get("LastEvaluatedKey"):
                return sorted(found)
            start = {"ExclusiveStartKey": answer["LastEvaluatedKey"]}

    def check(url, is_allowed):
        with closing(dax.dax_client(url)) as client:
            assert scan(client, IndexName="byg") == list(range(20))
            if is_allowed:
                assert scan(client) == list(range(20))
            else:
                with pytest.raises(ClientError, match=r"Begin again.*allow-scans"):
                    scan(client)

    flags = ("--http-port=0", "--grpc-port=0", f"--dax-ports={free_ports(1)[0]}")
    async with with_orders(tmp_path, 20, *flags) as cluster:
        database = cluster.database
        services, backend = (
            database.router(HERE).services,
            FrontDoor(database, Control(database, [HERE]), HERE),
        )
        machine = Platform(now=services.now, wall_clock=services.wall_clock, random_bytes=bytes)
        endpoints = endpoints_of(
            flags_of(ROUTER, HERE, database._flags), machine, backend, lambda: True
        )
        await endpoints.start()
        try:
            made = await cluster.call("DAX.CreateCluster", ClusterName="cache", **dax.CLUSTER)
            await commit(cluster)
            url = made["Cluster"]["ClusterDiscoveryEndpoint"]["URL"]
            await database.advance(400)
            await asyncio.to_thread(check, url, False)
            await allow_scans(cluster, "orders", "--yes")
            await asyncio.to_thread(check, url, True)
        finally:
            await endpoints.stop(0)
