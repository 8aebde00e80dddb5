"""Transactions with intents. Each adds one to `low`, in its primary partition, and to `high`."""

import asyncio
from contextlib import AbstractContextManager
from unittest import mock

from admin.control.tables.endings import Endings
from catalog.tables.system_tables import TOKENS_TABLE
from proto.wire.messages import Unavailable
from proto.wire.transaction_messages import COMMIT, DECIDE, StepReceived
from router.routing.joint_routes import JointRoutes
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.copies import contents, create
from tests.simulation.clusters.scenes.stage import Scene
from tests.simulation.patching import mutated, no, nothing
from tests.simulation.scenes.counters import Json, addition, place

WITH_INTENTS = JointRoutes, "is_worth_trying", no
"""These scenes need this patch, since the counters share a group."""
TOKEN = {"ClientRequestToken": "once"}


def _unresolved() -> AbstractContextManager[None]:
    """Return a context in which no node looks after abandoned transactions."""
    return mutated(((TransactionResolver, "look", nothing),))


def _has_intent(scene: Scene) -> bool:
    return bool(scene.replica(scene.high).transactions.prepared)


def _await_the_end(scene: Scene) -> None:
    scene.wait(lambda: not scene.cluster.open_transactions())


def _expect_whole(scene: Scene, value: int) -> None:
    _await_the_end(scene)
    if (found := scene.values()) != (value, value):
        scene.world.violate("not-whole", found)


def _alone(name: str) -> Json:
    return {"TransactItems": [{"Update": addition(name)}]}


def _acknowledge_with_commit_lost(scene: Scene) -> None:
    """The participant's leader says that it has heard of COMMIT, and never writes it to its log."""
    request, on_answer, replies = scene.hold(COMMIT)
    scene.router.post(lambda: on_answer(StepReceived(request.id)))
    scene.wait(lambda: replies)
    assert replies[0][0] == 200


# --- all or nothing ---


def decision_arrives_after_a_restart(scene: Scene) -> None:
    request, _, _ = scene.hold(DECIDE)
    scene.wait(lambda: not _has_intent(scene))  # the participant has had it given up
    scene.await_checkpoints()
    scene.restart_nodes()
    scene.values()  # the router finds the leaders
    scene.answer_to(request)
    _expect_whole(scene, 1)


def participant_asks_before_it_is_reminded(scene: Scene) -> None:
    _acknowledge_with_commit_lost(scene)
    late = mock.AsyncMock(return_value=Unavailable(0, "late"))
    with mutated(((TransactionResolver, "_commit", late),)):
        scene.wait(lambda: not _has_intent(scene))
    _expect_whole(scene, 2)


def participant_is_reminded_before_it_asks(scene: Scene) -> None:
    with mutated(((TransactionResolver, "_end_intent", mock.AsyncMock(return_value="")),)):
        scene.hold(COMMIT)
        scene.wait(lambda: not scene.replica(scene.low).transactions.decided)
    _expect_whole(scene, 2)


def intent_is_in_a_checkpoint(scene: Scene) -> None:
    with _unresolved():
        scene.hold(COMMIT)
        scene.await_checkpoints()
        scene.restart_nodes()
    _expect_whole(scene, 2)


def intent_is_split_off(scene: Scene) -> None:
    with _unresolved():
        scene.hold(COMMIT)
        scene.await_child(scene.ask_split_off_high())
    _expect_whole(scene, 2)


def decision_follows_the_last_look_at_a_deleted_table(scene: Scene) -> None:
    """The primary's table goes. One of two other tables hears of COMMIT, and the other has to ask."""
    tables, looks, fence = ("other", "third"), [], Endings.fence
    for name in tables:
        create(scene.cluster, name)

    async def fence_and_stall(endings: Endings, rows: list) -> dict[int, str]:
        looks.append(await fence(endings, rows))
        await asyncio.sleep(0.2)
        return looks[-1]

    item = {"pk": {"S": "x"}, "v": {"N": "1"}}
    puts = [{"Put": {"TableName": name, "Item": item}} for name in ("counters", *tables)]
    held: list = []
    scene.takers = {DECIDE: lambda *both: held.extend(both), COMMIT: nothing}
    scene.begin("TransactWriteItems", {"TransactItems": puts})
    scene.wait(lambda: held)
    with mutated(((Endings, "fence", fence_and_stall),)):
        scene.begin("DeleteTable", {"TableName": "counters"})
        scene.wait(lambda: looks)
        scene.send(*held)
        _await_the_end(scene)
    found = [contents(scene.cluster, name) for name in tables]
    if found[0] != found[1]:
        scene.world.violate("not-whole", found)


# --- other writes ---


def _meet_an_intent(scene: Scene, operation: str, members: Json) -> None:
    with _unresolved():
        request, on_answer, replies = scene.hold(DECIDE)
        is_done = scene.call(operation, members)[0] == 200
        scene.send(request, on_answer)
        scene.wait(lambda: replies)
    scene.expect(scene.high, 1 + is_done + (replies[0][0] == 200))


def write_meets_an_intent(scene: Scene) -> None:
    _meet_an_intent(scene, "UpdateItem", addition(scene.high))


def decision_meets_an_intent(scene: Scene) -> None:
    _meet_an_intent(scene, "TransactWriteItems", _alone(scene.high))


def commit_comes_again_behind_a_write(scene: Scene) -> None:
    request, on_answer, _ = scene.hold(COMMIT)
    scene.send(request, on_answer)
    _await_the_end(scene)
    scene.add(scene.high)
    scene.answer_to(request)
    scene.expect(scene.high, 3)


# --- reads ---


def _both(scene: Scene) -> Json:
    return {"TransactItems": [{"Get": place(name)} for name in (scene.low, scene.high)]}


def _check_read(scene: Scene, status: int, body: Json) -> None:
    if status == 200 and len({each["Item"]["n"]["N"] for each in body["Responses"]}) > 1:
        scene.world.violate("torn-read", body)


def _check_acknowledged(scene: Scene) -> None:
    if scene.read(scene.high) == 1:
        scene.world.violate("old-read", "1 after an acknowledged addition")


def transaction_comes_between_two_reads(scene: Scene) -> None:
    request, on_answer, replies = scene.intercept(
        "TransactGetItems", _both(scene), lambda it: it.group == scene.group(scene.high)
    )
    scene.run(0.01)
    scene.transact()
    _await_the_end(scene)
    scene.send(request, on_answer)
    scene.wait(lambda: replies)
    _check_read(scene, *replies[0])


def both_are_read_before_the_commit(scene: Scene) -> None:
    with _unresolved():
        scene.hold(COMMIT)
        _check_read(scene, *scene.call("TransactGetItems", _both(scene)))


def read_while_the_commit_is_on_its_way(scene: Scene) -> None:
    request, on_answer, replies = scene.hold(COMMIT)
    scene.run(0.1)
    if replies:
        _check_acknowledged(scene)
    scene.send(request, on_answer)
    scene.wait(lambda: replies)
    assert replies[0][0] == 200
    scene.expect(scene.high, 2)


def read_before_the_commit_is_durable(scene: Scene) -> None:
    for node in scene.nodes:
        node.added_sync_s = 0.02
    scene.must("TransactWriteItems", **scene.transaction())
    _check_acknowledged(scene)


def read_at_a_new_leader_that_has_not_asked(scene: Scene) -> None:
    _acknowledge_with_commit_lost(scene)
    with _unresolved():
        scene.restart_nodes()
        assert _has_intent(scene)
        _check_acknowledged(scene)
    _expect_whole(scene, 2)


# --- tokens ---


def _use_the_token(scene: Scene) -> None:
    scene.must("TransactWriteItems", **scene.transaction(**TOKEN))
    # A primary partition that still has its decision answers a repeat without any memory of tokens.
    _await_the_end(scene)


def _use_it_for_another_item(scene: Scene) -> None:
    if scene.call("TransactWriteItems", _alone(scene.high) | TOKEN)[0] == 200:
        scene.world.violate("token-names-two", TOKEN)


def token_is_repeated_to_a_new_leader(scene: Scene) -> None:
    _use_the_token(scene)
    scene.restart_nodes()
    scene.expect(scene.high, 2)
    scene.must("TransactWriteItems", **scene.transaction(**TOKEN))
    scene.expect(scene.high, 2)


def token_is_used_for_another_item(scene: Scene) -> None:
    _use_the_token(scene)
    _use_it_for_another_item(scene)


def token_is_split_off(scene: Scene) -> None:
    _use_the_token(scene)
    scene.settle()
    (row,) = scene.view.partitions(scene.view.tables[TOKENS_TABLE].table_id).rows
    scene.await_child(scene.ask_split(row, at=row.start + b"\0\0\1"))
    _use_it_for_another_item(scene)
