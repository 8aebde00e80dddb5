"""ListTables passes over the cluster's own tables, which lie among those of its users."""

import asyncio

from catalog.tables.system_tables import SUBJECTS
from tests.local.backups.everything import DASHBOARD, GREETS, outside, served
from tests.local.database import on_loop
from tests.support import keyed_tables, triggers


@on_loop
async def test_110_tables_and_one_function_give_110_names(tmp_path):
    def pages():
        paginator = cluster.client("dynamodb").get_paginator("list_tables")
        return [page["TableNames"] for page in paginator.paginate()]

    names = [f"users{number:03}" for number in range(110)]
    with outside() as world:
        async with served(tmp_path, world, "--encryption=off") as cluster:
            for name in names:
                await cluster.call("CreateTable", **keyed_tables.definition(name))
            await asyncio.to_thread(triggers.zip_function, cluster.client("lambda"), GREETS)
            # A dashboard makes the cluster create its history table at once.
            await cluster.call(
                "CloudWatch.PutDashboard", DashboardName="any", DashboardBody=DASHBOARD
            )
            put = {"Put": {"TableName": names[0], "Item": {"pk": {"S": "any"}}}}
            await cluster.call("TransactWriteItems", TransactItems=[put], ClientRequestToken="any")
            await cluster.until(lambda view: SUBJECTS.keys() <= view.tables.keys())
            assert await asyncio.to_thread(pages) == [names[:100], names[100:]]
