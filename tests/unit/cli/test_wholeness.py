"""When the next storage node may be stopped."""

import io
import json
from unittest.mock import Mock

import grpc
import pytest

from cli.operating import wholeness
from proto import admin_pb2


def sound(nodes=3, replicas=3, *, is_whole=True, **changes):
    status = admin_pb2.ClusterStatusResponse(is_catalog_current=True, health={"is_whole": is_whole})
    for n in range(nodes):
        status.nodes.add(name=f"n{n}", is_current=True, is_reachable=True, assigned_replicas=1)
    partition = status.partitions.add(group=4, table_id=7, table_name="t", leader_node_id="n0.a")
    for n in range(replicas):
        partition.replicas.add(
            node_id=f"n{n}.a",
            node_name=f"n{n}",
            role="follower" if n else "leader",
            applied_index=90,
            lag_entries=0,
        )
    for name, value in changes.items():
        setattr(status, name, value)
    return status


def with_replica(**changes):
    status = sound()
    for name, value in changes.items():
        setattr(status.partitions[0].replicas[2], name, value)
    return status


def with_node(**changes):
    status = sound(nodes=4)
    for name, value in changes.items():
        setattr(status.nodes[3], name, value)
    return status


def without_leader():
    status = sound()
    status.partitions[0].leader_node_id = ""
    return status


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (sound(), ""),
        (sound(nodes=1, replicas=1), ""),
        (sound(is_catalog_current=False), "the catalog does not answer"),
        (sound(is_whole=False), "not healthy"),
        (sound(replicas=2), "table t (group 4): 2 of 3 replicas"),
        (without_leader(), "table t (group 4): no leader, so some writes and strong reads fail"),
        (with_replica(role="unreachable"), "table t (group 4): the replica on n2 is unreachable"),
        (with_replica(role="learner"), "table t (group 4): the replica on n2 is learner"),
        (with_replica(lag_entries=999), ""),
        (with_replica(lag_entries=5000), "table t (group 4): the replica on n2 is 5000 entries behind"),
        # Its group's log is short, and what it holds is still on its way.
        (with_replica(applied_index=0, lag_entries=9), "table t (group 4): the replica on n2 is 9 entries behind"),
        (with_node(is_reachable=False), "n3 does not answer"),
        (with_node(is_stuck=True), "n3 has stopped following a leader"),
        (with_node(passed_over="its disk is slow"), ""),
        (with_node(awaits_vectors=True), "n3 is loading vectors"),
        # Emptied and switched off, or replaced by a newer disk: nobody waits for it.
        (with_node(is_reachable=False, order="drain", assigned_replicas=0), ""),
        (with_node(is_reachable=False, is_current=False), ""),
    ],
)  # fmt: skip
def test_what_lacks(status, reason):
    assert wholeness.lacking(status) == reason


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"group": 0}, "the catalog: no leader, so tables cannot be changed"),
        (
            {"index_number": 1, "index_name": "day"},
            "index t/day (group 4): no leader, so it falls behind its table",
        ),
    ],
)
def test_the_effect_of_a_missing_leader_depends_on_whose_it_is(fields, reason):
    status = without_leader()
    for name, value in fields.items():
        setattr(status.partitions[0], name, value)
    assert wholeness.lacking(status) == reason


def test_giving_up_names_the_next_step(monkeypatch):
    monkeypatch.setattr(wholeness, "fetch_status", lambda address: sound(replicas=2))
    out = io.StringIO()
    wholeness.wait_until_whole("a:1", 0, as_json=False, out=out)
    assert out.getvalue() == (
        "not within 0 s: table t (group 4): 2 of 3 replicas. Stop no storage node, and run `quorate status`\n"
    )


def test_it_waits_and_says_for_what(monkeypatch):
    answers = [grpc.RpcError("gone"), without_leader(), without_leader(), sound()]

    def fetch(address):
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(wholeness, "fetch_status", fetch)
    out = io.StringIO()
    code = wholeness.wait_until_whole("a:1", 50, as_json=False, out=out, sleep=lambda s: None)
    assert code == 0
    assert out.getvalue().splitlines() == [
        "waiting: the admin process at a:1 does not answer: gone",
        "waiting: table t (group 4): no leader, so some writes and strong reads fail",
        "every partition has all its replicas, in step",
    ]


@pytest.mark.parametrize("timeout_s", [0, 3])
@pytest.mark.parametrize(
    ("applied", "reason"),
    [(95, ""), (94, "table t (group 4): the replica on n2 has not caught up")],
)
def test_a_replica_that_lags_must_get_what_it_lacked(monkeypatch, timeout_s, applied, reason):
    later = with_replica(applied_index=applied, lag_entries=20)
    answers = [with_replica(lag_entries=5), *[later] * 10]
    monkeypatch.setattr(wholeness, "fetch_status", Mock(side_effect=answers))
    out = io.StringIO()
    wholeness.wait_until_whole("a:1", timeout_s, as_json=True, out=out, sleep=lambda s: None)
    assert json.loads(out.getvalue())["lacking"] == reason


def test_it_gives_up_in_time(monkeypatch):
    monkeypatch.setattr(wholeness, "fetch_status", lambda address: without_leader())
    out = io.StringIO()
    code = wholeness.wait_until_whole("a:1", 3, as_json=True, out=out, sleep=lambda s: None)
    assert code == 1
    assert json.loads(out.getvalue()) == {
        "is_whole": False,
        "lacking": "table t (group 4): no leader, so some writes and strong reads fail",
    }


def test_the_time_of_slow_answers_counts(monkeypatch):
    fetch = Mock(return_value=without_leader())
    monkeypatch.setattr(wholeness, "fetch_status", fetch)
    code = wholeness.wait_until_whole(
        "a:1",
        60,
        as_json=True,
        out=io.StringIO(),
        sleep=lambda s: None,
        now=lambda: 15.0 * fetch.call_count,
    )
    assert (code, fetch.call_count) == (1, 4)


def test_a_refused_key_is_tried_again_only_for_a_while(monkeypatch):
    def wait(refusals):
        answers = [wholeness.NotAdmitted("unknown key")] * refusals + [sound()]
        monkeypatch.setattr(wholeness, "fetch_status", Mock(side_effect=answers))
        out = io.StringIO()
        return wholeness.wait_until_whole("a:1", 600, as_json=True, out=out, sleep=lambda s: None)

    assert wait(3) == 0
    with pytest.raises(wholeness.NotAdmitted):
        wait(100)


def working(kind="rebuild", **fields):
    status = with_replica(role="unreachable")
    status.health.is_whole = False
    status.work.add(kind=kind, node_name="n2", unit="items", done=1, total=4, **fields)
    return status


def wait_through(monkeypatch, answers, timeout_s=None):
    monkeypatch.setattr(wholeness, "PATIENCE_S", 5.0)
    monkeypatch.setattr(wholeness, "fetch_status", Mock(side_effect=[*answers, sound()]))
    out = io.StringIO()
    code = wholeness.wait_until_whole("a", timeout_s, as_json=False, out=out, sleep=lambda s: None)
    return code, out.getvalue()


def test_it_waits_for_as_long_as_a_copy_makes_progress(monkeypatch):
    copying = [working(seconds_left=7)] * 50
    code, said = wait_through(monkeypatch, copying + [working()] * 9)
    assert code == 0
    assert said.count("rebuild of n2: 25 %, 1 of 4 items; 7 s left") == 1
    assert wait_through(monkeypatch, copying + [working()] * 10)[0] == 1


def test_partitions_that_become_whole_are_progress(monkeypatch):
    answers = [working() for _ in range(20)]
    for count, status in enumerate(reversed(answers)):
        status.partitions.extend([working().partitions[0]] * count)
    assert wait_through(monkeypatch, answers)[0] == 0


@pytest.mark.parametrize("kind", ["rebuild", "catch_up", "move", "scrub"])
def test_a_timeout_holds_and_its_message_tells_of_progress(monkeypatch, kind):
    code, said = wait_through(monkeypatch, [working(kind, seconds_left=7)] * 50, 3)
    assert code == 1
    assert said.endswith(f"{wholeness.PROGRESS}\n") == (kind in ("rebuild", "catch_up"))


def test_a_node_that_catches_up_is_waited_for_but_a_learner_is_not():
    status = sound()
    work = status.work.add(kind="catch_up", node_name="n2")
    assert wholeness.lacking(status) == "n2 is catching up"
    work.group = 4
    assert wholeness.lacking(status) == ""
