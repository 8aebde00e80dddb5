"""DAX's large items and expressions are translated beside the router's loop, and small ones on it."""

import asyncio
import threading
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from datamodel.items.key_encoding import KeySchema
from router.transports.dax.call import LARGE_BYTES, DaxCall, Table
from router.transports.dax.writes import _action
from services.dax.wire import items
from services.dax.wire.cbor import encode


@pytest.mark.parametrize(("count", "is_on_loop"), [(100, True), (LARGE_BYTES, False)])
def test_where_values_are_translated(monkeypatch, count, is_on_loop):
    on_loop = set()

    def watched(translate):
        def run(value):
            on_loop.add(threading.current_thread() is loop_thread)
            return translate(value)

        return run

    loop_thread = threading.current_thread()
    for name in ("from_cbor", "to_cbor"):
        monkeypatch.setattr(items, name, watched(getattr(items, name)))
    lists = SimpleNamespace(
        id_of=AsyncMock(return_value=2), names_of=AsyncMock(return_value=("v",))
    )
    call = DaxCall(
        SimpleNamespace(services=SimpleNamespace(now=lambda: 0.0), lists=lists), "PutItem", None
    )
    table = Table("Things", "Things", 300, KeySchema("pk", "S", None, None))
    item = {"pk": {"S": "a"}, "v": {"L": [{"N": "1"}] * count}}
    v_equals_value = encode([1, [0, [18, "v"], [17, 0]], [[1] * count]])

    async def put():
        values = await call.values_of(table, item)
        return await _action(call, table, b"a", values, {"ConditionExpression": v_equals_value})

    request = asyncio.run(put())
    assert request["Item"] == item
    assert request["ExpressionAttributeValues"] == {":0": item["v"]}
    assert on_loop == {is_on_loop}
