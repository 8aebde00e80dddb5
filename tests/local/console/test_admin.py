"""The admin's side of the console, in one process."""

import json

from admin.control.console import survey, trail
from admin.control.console.trail import TrailReader, TrailRequest
from catalog.rows import ADMIN_LEASE
from runtime.audit.table import TrailTable
from runtime.audit.trail import Entry
from runtime.process.relay import ADDRESS, API_PATH, PATH, Relayed
from runtime.process.tls.roles import allowed_callers
from tests.conformance.tables import create_request
from tests.local.database import HERE, on_loop, started


async def relay(database, name, request=None, **changes):
    router = database.router(HERE)
    members = {
        "cluster_id": router.client.cluster_id,
        "path": API_PATH + name.encode(),
        "headers": {},
        "body": json.dumps(request or {}).encode(),
        "received_at": database.now(),
        "source_ip": "127.0.0.1",
        "is_secure": False,
        "must_prove": False,
    }
    address = router.catalog.view.settings[ADMIN_LEASE].values[ADDRESS]
    answer = await router.services.admin_line.ask(address, Relayed(**members | changes))
    return answer.code or json.loads(answer.body)


def test_routers_may_call_only_the_relay():
    assert allowed_callers("admin", PATH) == {"router"}
    assert "router" not in allowed_callers("admin", "/quorate.admin.v1.AdminService/DrainNode")


@on_loop
async def test_an_open_admin_is_as_strict_as_the_router_and_serves_only_its_cluster():
    async with started() as database:
        assert (await relay(database, "Overview"))["is_healthy"]
        strict = await relay(database, "Overview", must_prove=True)
        assert strict == "MissingAuthenticationTokenException"
        assert await relay(database, "Overview", cluster_id="other") == "ServiceUnavailable"
        assert await relay(database, "DrainNode") == "UnknownOperationException"


@on_loop
async def test_only_busy_tables_get_frames(monkeypatch):
    monkeypatch.setattr(survey, "FRESH_S", 0)
    monkeypatch.setattr("storagenode.replicas.load.POLL_S", 1e-6)
    async with started() as database:
        await database.call("CreateTable", **create_request("idle", "S"))
        await database.create()
        while not (await relay(database, "HeatMap", {"table": "items"}))["columns"]:
            await database.put("hot", fill={"S": "x" * 50_000})
        await database.advance(120)
        router = database.router(HERE)
        topics = {
            record.topic
            async for page in router.services.history.table.walk()
            for record in page
            if record.topic.startswith("heat/")
        }
        assert topics == {f"heat/{router.catalog.view.tables['items'].table_id}/0"}


@on_loop
async def test_the_trails_table_is_read_backwards_over_days_and_partitions(monkeypatch):
    monkeypatch.setattr(trail, "EVENTS_MAX", 7)
    monkeypatch.setattr("runtime.audit.table.PAGE_BYTES", 300)
    async with started() as database:
        keys = (("pk", "HASH"), ("sk", "RANGE"))
        await database.call(
            "CreateTable",
            TableName="trail",
            KeySchema=[{"AttributeName": name, "KeyType": kind} for name, kind in keys],
            AttributeDefinitions=[
                {"AttributeName": name, "AttributeType": "S"} for name, _ in keys
            ],
            BillingMode="PAY_PER_REQUEST",
            Tags=[{"Key": "quorate:partitions", "Value": "3"}],
        )
        router, now_s = database.router(HERE), database.now()
        table = TrailTable("trail", router.catalog, router.client)
        line = b'{"eventTime": "t", "eventName": "%d"}\n'
        await table.write(
            [Entry(time_s=now_s + n * 10_000, event_id=str(n), line=line % n) for n in range(30)]
        )
        reader, found, before = TrailReader(table, None, lambda: now_s + 400_000, bool), [], ""
        while before or not found:
            page = await reader.search(TrailRequest(before=before))
            found += (int(json.loads(bytes(each))["eventName"]) for each in page["events"])
            before = page["next"]
        assert found == list(range(29, -1, -1))
