"""What a router does with the calls of a region whose release has no members."""

from dataclasses import replace

import grpc
import msgspec
import pytest

from datamodel.catalog.global_tables.members import Event, State
from datamodel.catalog.global_tables.membership import own_member
from datamodel.catalog.regions import Replication, SharedSetting, TableReplica
from datamodel.catalog.stored_rows import row_item
from proto.replication_pb2 import PassedRequest, ShareTableRequest
from router.regions.service import RegionService
from tests.unit.admin.harness import TABLE
from tests.unit.router.table_operations_harness import run
from tests.unit.router.test_replication import FAR, HERE, THERE, Aborted, Context, note

REFUSED = grpc.StatusCode.ALREADY_EXISTS


async def share(router, listed="CREATING", status="UPDATING", region=THERE, settings=(), **fields):
    """Call as a region whose table has a status, and lists the replica here. Return the answer or the error."""
    known = Replication("g", region, (TableReplica(HERE, listed),), settings)
    row = msgspec.json.encode(row_item(replace(TABLE, status=status, replication=known)))
    request = ShareTableRequest(global_id="g", description=row, **{"is_copied": False, **fields})
    try:
        answer = await RegionService(router.services).ShareTable(request, Context())
    except Aborted as error:
        return error.args[0]
    assert await router.catalog.wait_for(lambda view: not view.jobs, 5)
    return answer.table_status


def own(router):
    return own_member(router.catalog.view.tables["orders"].replication)


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({}, State.FILLING),
        ({"is_copied": True}, State.ACTIVE),
        ({"is_copied": None}, State.ACTIVE),
        ({"is_copied": True, "copied_beat": 1}, State.FILLING),
        ({"is_copied": True, "region": FAR}, State.FILLING),
        (
            {"is_copied": True, "settings": (SharedSetting("horizon", "5000", 5, ""),)},
            State.FILLING,
        ),
        ({"leaving": [HERE]}, State.DROPPED),
        ({"leaving": [HERE], "region": FAR}, State.FILLING),
        (
            {"leaving": [HERE], "settings": (SharedSetting(f"let-go:{HERE}", "true", 5, THERE),)},
            State.FILLING,
        ),
    ],
)
def test_only_a_member_opens_or_drops_a_new_replica(fields, state):
    async def scenario(router):
        assert await share(router) == "CREATING"
        await share(router, **fields)
        assert own(router).state is state
        asked = PassedRequest(table_name="orders", global_id="g", region=THERE)
        assert (await RegionService(router.services).Passed(asked, Context())).timestamp == 0

    run(scenario)


def test_only_a_clients_request_makes_a_deleted_replica_again():
    async def scenario(router):
        assert await share(router, "ACTIVE") == REFUSED
        await share(router)
        await share(router, is_copied=True)
        first = own(router)
        await note(router, THERE, Event.DETACHED)
        assert await share(router) == REFUSED  # the table is a regional one now
        await router.ok("DeleteTable", TableName="orders")
        assert await router.catalog.wait_for(lambda view: not view.tables, 5)
        assert await share(router, "ACTIVE") == await share(router, status="ACTIVE") == REFUSED
        assert await share(router, is_update=True) == await share(router, leaving=[HERE]) == ""
        assert await share(router) == "CREATING"
        assert own(router).replica_id > first.replica_id

    run(scenario)
