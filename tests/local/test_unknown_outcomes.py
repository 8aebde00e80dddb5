"""What a batch says about a write that was done, but whose answer was lost."""

import asyncio
import json

import pytest

from proto.wire.messages import OutcomeUnknown, Unavailable, Write
from router.context import RequestContext
from router.transports.grpc_calls.execution import to_message
from tests.conformance.tables import create_request
from tests.local.database import HERE, on_loop, started

PUT = [{"PutRequest": {"Item": {"pk": {"S": "a"}}}}]


class GrpcContext(RequestContext):
    transport = "gRPC"


@pytest.mark.parametrize("is_done", [True, False])
@on_loop
async def test_an_unprocessed_item_may_have_been_written(monkeypatch, is_done):
    def call(request, done, *rest, **named):
        if not (isinstance(request, Write) and request.group == group):
            send(request, done, *rest, **named)
        elif is_done:
            send(request, lambda _: done(OutcomeUnknown(request.id, "lost")), *rest, **named)
        else:
            done(Unavailable(request.id, "no leader"))

    async with started() as db:
        await db.create()
        await db.call("CreateTable", **create_request("others", "S"))
        view, client = db.router(HERE).catalog.view, db.router(HERE).services.client
        group, send = view.partitions(view.tables["items"].table_id).rows[0].group, client.call
        monkeypatch.setattr(client, "call", call)
        batch = {"RequestItems": {"items": PUT, "others": PUT}}
        answer = await db.call("BatchWriteItem", **batch)
        assert answer["UnprocessedItems"] == {"items": PUT}
        assert await db.keys(ConsistentRead=True) == ["a"] * is_done
        assert answer.get("QuorateOutcomeUnknown", False) == is_done

        bodies, request = asyncio.Queue(), json.dumps(batch).encode()
        context = GrpcContext(b"0" * 52)
        db.dispatch(HERE, "BatchWriteItem", request, context, lambda _, it: bodies.put_nowait(it))
        assert b"items" in to_message("BatchWriteItem", await bodies.get())
