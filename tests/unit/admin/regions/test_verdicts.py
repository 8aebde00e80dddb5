"""What is said of each replica of a global table, given the members' proofs."""

from dataclasses import replace

import pytest

from admin.control.regions.verdicts import judge, next_step
from admin.control.regions.wording import show_proof, show_state
from catalog.global_tables.members import Member, State, with_member
from catalog.regions import Replication, SharedSetting, TableReplica
from cli.operating.status import REPLICAS_SHOWN_MAX, render_status, render_verdicts
from cli.regions.running import region_line
from proto import admin_pb2
from proto.replication_pb2 import Proof
from proto.wire.region_messages import BEHIND_MS, OLD_ITEMS

IDS = {"a": 1, "b": 2, "c": 3}
NOW_US = 1_000_000_000
FINE = "up to date"


class Regions:
    """Three regions as `a` sees them. Each has ended a repair from all sources that began 30 seconds ago."""

    def __init__(self, older="", **states):
        members = {
            name: Member(number, states.get(name, State.ACTIVE), 1, name != older)
            for name, number in IDS.items()
        }
        self.replication, self.answers = Replication("id", "a", ()), {}
        for name, member in members.items():
            self.replication = with_member(self.replication, name, member)
            proof = Proof(replica_id=IDS[name], state=member.state, is_current=True, now_us=NOW_US)
            for other in IDS:
                if other != name and members[other].is_source:
                    source = proof.sources.add(region=other, replica_id=IDS[other], progress=1)
                    source.is_current, source.complete_us = True, NOW_US - 30_000_000
            self.answers[name] = proof

    def verdicts(self, **disagreed_ms):
        return judge("songs", self.replication, self.answers, disagreed_ms)

    def states(self):
        return [each.state for each in self.verdicts()]

    def line_of_b(self):
        return region_line(admin_pb2.RegionState(name="b", verdicts=[self.verdicts()[1]]))[-1]


def test_proven_replicas_are_up_to_date_with_the_age_of_their_oldest_source():
    regions = Regions()
    regions.answers["b"].sources[1].complete_us = NOW_US - 600_000_000
    assert regions.states() == [FINE] * 3
    assert list(map(show_proof, regions.verdicts())) == ["30 s old", "10 minutes old", "30 s old"]
    assert regions.line_of_b() == "has everything, proof 10 minutes old"


@pytest.mark.parametrize("state", [State.FILLING, State.ACTIVE, State.DROPPED, State.LEAVING])
def test_nobody_is_up_to_date_while_a_third_region_is_silent(state):
    regions = Regions(c=state)
    regions.answers["c"] = "c does not answer"
    assert list(map(show_state, regions.verdicts()[:2])) == ["unproven: c does not answer"] * 2
    assert list(map(show_proof, regions.verdicts())) == ["30 s old", "30 s old", "none"]
    assert regions.line_of_b() == "unproven"


@pytest.mark.parametrize("region", IDS)
@pytest.mark.parametrize(
    "reason",
    [{"epoch": b"x"}, {"settings_digest": b"x"}, {"is_repair_due": True}, {"silent_partitions": 1}],
    ids=str,
)
def test_a_reason_at_one_member_leaves_all_unproven(region, reason):
    regions = Regions()
    regions.answers[region].MergeFrom(Proof(**reason))
    assert regions.states() == ["unproven"] * 3
    assert not any(each.is_proven or each.has_everything for each in regions.verdicts())


def test_a_disagreement_is_shown_with_its_age():
    regions = Regions()
    regions.answers["b"].settings_digest = b"x"
    assert show_state(regions.verdicts(b=300_000)[1]).endswith("have differed for 5 minutes)")


@pytest.mark.parametrize(
    ("lag_ms", "state", "line"),
    [(BEHIND_MS - 1, FINE, "keeps up, proof 30 s old"), (BEHIND_MS, "behind", "behind")],
)
def test_the_backlog_of_a_third_region_counts(lag_ms, state, line):
    regions = Regions()
    regions.answers["c"].backlogs.add(region="b", oldest_us=NOW_US - lag_ms * 1000)
    assert regions.states() == [FINE, state, FINE]
    assert regions.line_of_b() == line


def test_a_repair_shows_its_slowest_source_and_what_holds_it_up():
    regions = Regions()
    regions.answers["b"].is_current = False
    regions.answers["b"].sources[1].MergeFrom(Proof.Source(progress=0.25, waits_for="no link"))
    assert regions.states() == [FINE, "repairing", FINE]
    assert show_state(regions.verdicts()[1]) == "repairing, 25 %: the repair from c waits: no link"


def test_a_repair_from_an_earlier_replica_of_a_region_proves_nothing():
    regions = Regions()
    regions.answers["b"].sources[1].replica_id -= 1
    assert regions.states() == [FINE, "repairing", FINE]


@pytest.mark.parametrize(
    ("state", "said"),
    [
        (State.FILLING, "filling"),
        (State.STALE, "stale"),
        (State.DROPPED, "leaving"),
        (State.LEAVING, "leaving"),
        (State.FAILED, "failed"),
    ],
)
def test_only_a_replica_that_is_active_by_both_catalogs_is_up_to_date(state, said):
    by_ours, by_its_own = Regions(b=state), Regions()
    by_ours.answers["b"].state, by_its_own.answers["b"].state = State.ACTIVE, state
    assert by_ours.line_of_b() == by_its_own.line_of_b() == said
    shown = render_status(admin_pb2.ClusterStatusResponse(verdicts=by_ours.verdicts()))
    assert ("1 replica is OUT OF SERVICE" in shown) == (said in ("stale", "failed"))


def test_one_stale_partition_makes_a_replica_stale():
    regions = Regions()
    regions.answers["b"].is_stale = True
    assert regions.line_of_b() == "stale"


def test_a_replica_that_nobody_can_fill_is_stranded():
    assert Regions(a=State.FILLING, b=State.FILLING, c=State.GONE).states() == ["stranded"] * 2
    removed = Regions(a=State.GONE)
    removed.replication = replace(removed.replication, awaits_copy=True)
    assert removed.states() == ["stranded"]


def test_nobody_is_proven_beside_a_locked_replica():
    regions = Regions()
    settings = (*regions.replication.settings, SharedSetting("locked@b", '[1,"disabled"]', 1, "b"))
    regions.replication = replace(regions.replication, settings=settings)
    assert regions.states() == ["unproven", "locked", "unproven"]


def test_nothing_is_proven_until_all_regions_have_migrated_the_table():
    regions = Regions(older="b")
    assert regions.states() == ["unproven"] * 3
    assert "b has yet to migrate" in show_state(regions.verdicts()[1])
    replicas = TableReplica("b", "ACTIVE"), TableReplica("c", "CREATION_FAILED")
    regions.replication = Replication("id", "a", replicas)
    assert regions.states() == ["unproven", "unproven", "failed"]


def test_a_long_list_keeps_the_worst_replicas():
    fine, failed, _ = Regions(b=State.FAILED).verdicts()
    assert "more" not in render_verdicts([fine] * REPLICAS_SHOWN_MAX)
    lines = render_verdicts([*[fine] * REPLICAS_SHOWN_MAX, failed]).splitlines()
    assert "failed" in lines[1]
    assert lines[-1] == "and 1 more: --json has all"


@pytest.mark.parametrize(("horizon", "state_of_b"), [("0", FINE), ("1000", "repairing")])
def test_once_deletions_are_forgotten_the_others_must_have_pulled_from_a_replica(
    horizon, state_of_b
):
    regions = Regions()
    settings = (*regions.replication.settings, SharedSetting("horizon", horizon, 1, ""))
    regions.replication = replace(regions.replication, settings=settings)
    of_b = regions.answers["c"].sources[1]
    of_b.is_current = False
    assert regions.states() == [FINE, state_of_b, "repairing"]
    of_b.is_refused = True
    assert [each.is_refused for each in regions.verdicts()] == [False, True, False]
    assert (
        show_state(regions.verdicts()[1])
        == "unproven: its old items are refused by c, where they may have been deleted"
    )
    of_b.waits_for = OLD_ITEMS
    assert regions.verdicts()[2].reason == "it refuses old items of b, which may have been deleted"
    assert list(map(next_step, regions.verdicts())) == [
        "",
        "reads of songs in b return items that other regions lack. To keep or drop those, "
        "see docs/run/runbook.md#quoratereplicaunproven",
        "",
    ]
    regions.answers["c"].epoch = b"before the items were admitted"
    assert not any(each.is_refused or each.is_proven for each in regions.verdicts())


def test_a_replica_with_a_partition_that_began_empty_is_filling_or_stranded():
    regions = Regions()
    regions.answers["b"].unfilled_partitions = 1
    assert regions.states()[1] == "filling"
    regions.answers["b"].is_stranded = True
    assert regions.states()[1] == "stranded"


@pytest.mark.parametrize("state", [State.FAILED, State.STALE])
def test_a_replica_out_of_service_comes_with_its_table_and_a_next_step(state):
    assert list(map(next_step, Regions(b=state).verdicts())) == [
        "",
        "songs in b is out of service. Send its clients to another region, "
        "and see docs/run/runbook.md#quoratereplicaoutofservice",
        "",
    ]
