"""Global indexes, streams and time to live. `Feeds` judges them during a script and at its end."""

from collections.abc import Callable
from typing import Any

from proto.wire.messages import Write
from storagenode.replicas.job_writes import JobWrites
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.processes import SHARD_AGE_S
from tests.simulation.clusters.scenes.stage import Scene
from tests.simulation.patching import mutated
from tests.simulation.scenes.counters import addition, place

TABLE = {"TableName": "counters"}
TRIMMED_S = 2.0
"""Within this time a feed has lost the changes that no consumer says it needs."""


def begin_index(scene: Scene, name: str = "by-n") -> None:
    index = {
        "IndexName": name,
        "KeySchema": [{"AttributeName": "n", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    scene.must(
        "UpdateTable",
        **TABLE,
        AttributeDefinitions=[{"AttributeName": "n", "AttributeType": "N"}],
        GlobalSecondaryIndexUpdates=[{"Create": index}],
    )


def add_index(scene: Scene, name: str = "by-n") -> None:
    begin_index(scene, name)
    _await_change(scene)


def add_stream(scene: Scene) -> str:
    """Return the stream's ARN."""
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
    table = scene.must("UpdateTable", **TABLE, StreamSpecification=stream)["TableDescription"]
    _await_change(scene)
    return table["LatestStreamArn"]


def _await_change(scene: Scene) -> None:
    scene.run(0.1)
    scene.settle()


def _let_items_expire(scene: Scene) -> None:
    specification = {"Enabled": True, "AttributeName": "e"}
    scene.must("UpdateTimeToLive", **TABLE, TimeToLiveSpecification=specification)
    _await_change(scene)
    scene.run(1.0)  # the items that were there before are read


def _expire_in(scene: Scene, seconds: float) -> None:
    expiry = {":e": {"N": str(int(scene.router.wall_s() + seconds))}}
    update = {"UpdateExpression": "SET e = :e", "ExpressionAttributeValues": expiry}
    scene.must("UpdateItem", **place(scene.low), **update)


def _taking_batches(take: Callable[[Write], bool]) -> Any:
    """Return a context in which `take` gets the batches with entries, and says whether they arrive."""
    on_write = Replica._take_write

    def arrive(replica: Replica, link: Any, request: Write, arrived: float) -> None:
        if request.batch is None or not request.actions or take(request):
            on_write(replica, link, request, arrived)

    return mutated(((Replica, "_take_write", arrive),))


# --- indexes ---


def key_of_an_index_changes(scene: Scene) -> None:
    add_index(scene)
    scene.add(scene.high)
    entries = scene.must("Scan", **TABLE, IndexName="by-n")["Items"]
    if len(entries) > len(scene.writes):
        scene.world.violate("global-index", entries)


def batch_comes_again_behind_a_later_one(scene: Scene) -> None:
    add_index(scene)
    batches: list[Write] = []
    with _taking_batches(lambda batch: batches.append(batch) or True):
        scene.add(scene.high)
        scene.settle()
    scene.add(scene.high)
    scene.settle()
    for batch in batches:
        scene.answer_to(batch)


def batch_is_lost_with_its_sender(scene: Scene) -> None:
    add_index(scene)
    with _taking_batches(lambda _: False):
        for _ in range(2):
            scene.add(scene.high)
            scene.run(TRIMMED_S)
        scene.restart_nodes()


def second_index_is_added_after_writes(scene: Scene) -> None:
    add_index(scene)
    scene.add(scene.high)
    scene.run(TRIMMED_S)
    add_index(scene, "second")


def index_starts_from_a_checkpoint(scene: Scene) -> None:
    add_index(scene)
    scene.add(scene.high)
    scene.run(TRIMMED_S)
    scene.await_checkpoints()
    scene.restart_nodes()
    scene.add(scene.high)


# --- streams ---


def stream_outlives_a_shard(scene: Scene) -> None:
    add_stream(scene)
    scene.add(scene.high)
    scene.run(SHARD_AGE_S + 1.0)


def stream_gets_a_new_leader(scene: Scene) -> None:
    add_stream(scene)
    scene.hand_over(scene.group(scene.high), scene.roles(scene.high)[1])
    scene.add(scene.high)


def write_changes_nothing(scene: Scene) -> None:
    add_stream(scene)
    nought = {"ExpressionAttributeValues": {":one": {"N": "0"}}}
    scene.must("UpdateItem", **addition(scene.high) | nought)


def follower_misses_records_of_a_stream(scene: Scene) -> None:
    add_stream(scene)
    with scene.left_behind():
        scene.add(scene.low)


# --- time to live ---


def follower_misses_an_expiry(scene: Scene) -> None:
    _let_items_expire(scene)
    with scene.left_behind():
        _expire_in(scene, 1000.0)


def expiry_is_brought_forward(scene: Scene) -> None:
    _let_items_expire(scene)
    _expire_in(scene, 1000.0)
    _expire_in(scene, -100.0)


def item_is_renewed_while_its_deletion_waits(scene: Scene) -> None:
    _let_items_expire(scene)
    deletions: list[Write] = []
    with mutated(((JobWrites, "take_own", lambda *arguments: deletions.append(arguments[-1])),)):
        _expire_in(scene, -1.0)
        scene.wait(lambda: deletions)
    _expire_in(scene, 1000.0)
    answers = scene.deliver(scene.roles(scene.low)[0], deletions[0])
    scene.wait(lambda: answers)
