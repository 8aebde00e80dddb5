"""The stored state of a follower, and the lease on it."""

import base64
import threading
import zlib

import pytest

from cli.base.failures import CommandFailed, Stopped
from cli.client import replicator_state as stored
from cli.client.replicator_state import Identity, Phase, ShardPosition, StateTable
from cli.copying.following.failures import LeaseHeld, LeaseLost
from cli.copying.following.lease import Lease, await_free
from cli.copying.following.options import Intervals
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock

STATE_OF_VERSION_1 = (
    "eJydk0uP0zAQgP+Lz02aBNg2vnFYIQ5wAYkDQtY0niZWnTiyHUqp+t+ZcbYvWKGFUVWNPQ9/88hRBDf5BoU8islbIUUX4xjk"
    "cqkPA/ROb3Kcsj2GmJU59PDTDbAPeeN6sRDkQIHCeY0+0Bn8QEf6l+QjzwnkJYEsSSqSVyQywsbi8hKcjspoymB0VtJN4xEi"
    "agVRyHJVF7PkxYmdfYvxHpqYrWvAdi5EuSbPlxNOIUNIhMWN/J2w+pNwfUMYItl69f8tWc4ZllVRPWRllRXlZ0JKv3wurkOr"
    "1QaaHfchmh5VdMqa71zxNERjxRmDLj4+flHvP7x990iXGi1G4wY1ehexYVXI6Cckbo+jhYPaepow17Sq63rFTy6EdaB/K/Yh"
    "GQK2PQ4xCPn1KGAb0TPRmLg+cfniRJlNUNoNBLcFG+ipi+swWXtjTiDfFgJ/jM5z0uOTSq3nJ0RxbTVJVmxAN7BFQTFbY5F8"
    "KoI1A2uvyYOn0YHXKdUInlBZaybP6l09q1TPPQqNuTNW3wafFX7QB74oi2eEF24uUdQvFMETaGgD7rDWCes54HWZvyFCN/MR"
    "eNISN13TfFuPYS68g8CbsXXWur0ZWnGeqJCr1G3aBD6suWAYWm5fnQzGGz6UZ8O/wNEj0CqKLlgnQNpHfZgRr3Op5v0IOzOO"
    "jPZk1h5ojPzBRbfDgYnpM1U7PMy7dl2xDa0Yzx+MnTyXue8O4vQLtGWDfw=="
)
ROW_OF_VERSION_1 = {
    "target_table": {"S": "orders"},
    "version": {"N": "1"},
    "holder": {"S": "0123456789abcdef"},
    "beat": {"N": "41"},
    "lease_s": {"N": "20"},
    "stored_at": {"N": "1798000082"},
    "drain_asked": {"S": "token"},
    "end_asked": {"BOOL": True},
    "suspects": {"SS": ['{"pk":{"S":"c"}}']},
    "note": {"S": "text"},
    "follower_state": {"B": STATE_OF_VERSION_1},
}
"""As 0.10.0 stores it, with every field set. Every later release must read it."""
STATE = stored.State(
    source=Identity(
        "https://dynamodb.eu-west-1.amazonaws.com",
        "orders",
        "arn:aws:dynamodb:eu-west-1:111122223333:table/orders",
        "id-1",
        1790000000,
    ),
    target=Identity(
        "http://localhost:8000",
        "orders",
        "arn:aws:dynamodb:us-east-1:000000000000:table/orders",
        "id-2",
        1798000000,
    ),
    stream_arn="arn:aws:dynamodb:eu-west-1:111122223333:table/orders/stream/2026-12-01T00:00:00.000",
    held_back=stored.HeldBack("until", "NEW_IMAGE", deletion_protection=True),
    replay_from=1797999700,
    loaded_at=1798000060,
    segments=[stored.Segment({"pk": {"S": "a"}}), stored.Segment(is_done=True)],
    exports=stored.ExportPosition(["01798000000000-0badcafe"], files=2, lines=4000),
    shards={
        "parent": ShardPosition(current_at=1798000070, is_done=True),
        "child": ShardPosition("parent", "1" + "0" * 20, "9" * 40, 1798000080, 1798000081.5),
        "old": ShardPosition(is_old=True),
    },
    progress=stored.Progress(
        phase=Phase.FOLLOWING,
        loaded=7,
        expected=8,
        changes=9,
        expiries=1,
        changed_at=1798000080,
        current_at=1798000081.5,
        lag_s=0.5,
        is_ready=True,
        shards=2,
    ),
    is_skipping=True,
    drained="token",
    last_keys=[{"pk": {"S": "b"}}],
    failure="why",
)


def test_a_row_of_version_1_is_read():
    assert stored.decode_row(ROW_OF_VERSION_1) == (
        *("0123456789abcdef", 41, 20, 1798000082, "token", True),
        *(('{"pk":{"S":"c"}}',), STATE, "text", False),
    )
    assert stored.decode_row(ROW_OF_VERSION_1 | {"abandoned": {"BOOL": True}}).is_abandoned


def packed(plain):
    return {"follower_state": {"B": base64.b64encode(zlib.compress(plain)).decode()}}


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"version": {"N": "2"}, "follower_state": {}}, "has version 2, and this Quorate reads 1"),
        ({"follower_state": {"B": STATE_OF_VERSION_1[:200]}}, "is damaged"),
        ({"follower_state": {"S": "text"}}, "is damaged"),
        ({"beat": {"N": "1.5"}}, "is damaged"),
        (packed(b"[]"), "is damaged"),
        (packed(b'{"failure":"\xff"}'), "is damaged"),
    ],
)
def test_a_newer_or_damaged_row_is_refused_by_name(change, text):
    with pytest.raises(CommandFailed, match=f"the row 'orders' of quorate-copy-state {text}"):
        stored.decode_row(ROW_OF_VERSION_1 | change)


class Scene:
    """A state table on a clock that only sleepers move."""

    def __init__(self):
        self.clock, self.stop = Clock(speed=0), threading.Event()
        self.service = AwkwardSource(0, FRIENDLY, self.clock)
        self.states = StateTable(self.service.endpoint())
        self.states.create()

    def free_row(self):
        return await_free(self.states, "orders", self.clock.timing(), self.stop, 1)

    def take(self, seen, *, is_resumed=True):
        lease = Lease("orders", self.clock.timing(), Intervals(), self.stop)
        lease.take(self.states, seen, STATE, is_resumed=is_resumed)
        return lease


def test_a_silent_holder_has_stopped_writing_before_another_takes_its_place():
    scene = Scene()
    first = scene.take(None)
    first.guard()
    seen = scene.free_row()
    assert scene.clock.monotonic_s() >= Intervals().lease_s
    scene.stop.set()
    with pytest.raises(Stopped):  # it was held back
        first.guard()
    second = scene.take(seen)
    with pytest.raises(LeaseLost):
        first.store(scene.states, STATE)
    with pytest.raises(LeaseLost):
        first.guard()
    second.guard()


def test_a_holder_that_renews_at_the_last_moment_keeps_the_lease():
    scene = Scene()
    first = scene.take(None)
    seen = scene.free_row()
    first.store(scene.states, STATE)
    with pytest.raises(LeaseHeld):
        scene.take(seen)
    first.guard()


def test_of_two_that_begin_at_once_one_is_refused():
    scene = Scene()
    scene.take(None)
    with pytest.raises(LeaseHeld):
        scene.take(None)


@pytest.mark.parametrize("is_resumed", [True, False])
def test_a_freed_lease_is_taken_at_once_and_only_a_new_state_drops_the_requests(is_resumed):
    scene = Scene()
    scene.take(None).store(scene.states, STATE, is_last=True)
    scene.states.ask_to_end("orders")
    scene.take(scene.free_row(), is_resumed=is_resumed)
    assert scene.clock.monotonic_s() == 0
    assert scene.states.read("orders").is_end_asked == is_resumed


def test_a_table_of_somebody_else_with_that_name_is_refused():
    service = AwkwardSource(0, FRIENDLY)
    service.create_table(stored.STATE_TABLE)
    with pytest.raises(CommandFailed, match="somebody else's table"):
        StateTable(service.endpoint()).read("orders")
