"""Jobs that bring a global table's settings to all regions; another region is a function here."""

import asyncio
from dataclasses import replace

import grpc
import msgspec

from datamodel.catalog.global_tables.shared_settings import aligned, merged, noted
from datamodel.catalog.jobs import change_jobs
from datamodel.catalog.regions import Replication, TableReplica
from datamodel.catalog.stored_rows import parse_row
from tests.unit.admin.harness import index, is_settled, run
from tests.unit.admin.tables.test_region_jobs import SMALL, THERE, WHERE

REPLICATION = Replication("u", "us-east-1", (TableReplica(THERE, "ACTIVE"),))


def away(request):
    meta = grpc.aio.Metadata()
    raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, meta, meta, "away")


async def created(control, **changes):
    control.ask(WHERE)
    await control.created(replace(SMALL, replication=REPLICATION, **changes))


def change(control, **changes):
    """What a router writes."""
    before = control.table()
    after = noted(before, replace(before, version=before.version + 1, **changes), 2)
    control.ask(after, *change_jobs(before, after, 2))


def test_other_regions_receive_a_change_when_they_are_back():
    async def scenario(control):
        received = []
        control.regions["b:1"] = away
        await created(control)
        change(control, table_class="STANDARD")
        await asyncio.sleep(0.15)
        change(control, table_class="STANDARD_INFREQUENT_ACCESS")
        await control.until(lambda view: len(view.jobs) == 1)
        assert control.table().status == "ACTIVE", "it is in nobody's way"
        control.regions["b:1"] = lambda request: received.append(request) or "ACTIVE"
        await control.until(is_settled)
        (told,) = received
        assert told.is_update
        found = parse_row(msgspec.json.decode(told.description)).replication
        assert found.setting("class") == "STANDARD_INFREQUENT_ACCESS"

    run(scenario)


def test_an_index_that_another_region_has_changed_is_made_anew():
    async def scenario(control):
        control.regions["b:1"] = lambda _: "ACTIVE"
        await created(control, global_indexes=(index(1),), next_index_number=2)
        table = control.table()
        theirs = replace(table, replication=replace(REPLICATION, region=THERE))
        theirs = noted(theirs, replace(theirs, global_indexes=()), 3)
        other = replace(index(1), projection="KEYS_ONLY", status="ACTIVE")
        theirs = noted(theirs, replace(theirs, global_indexes=(other,)), 4)
        settings = merged((), theirs.replication.settings)
        received = replace(table, replication=replace(REPLICATION, settings=settings))
        received = replace(aligned(received, 5), version=table.version + 1)
        control.ask(received, *change_jobs(table, received, 5))
        await control.until(is_settled)
        (made,) = control.table().global_indexes
        assert (made.projection, made.number, made.status) == ("KEYS_ONLY", 2, "ACTIVE")

    run(scenario)
