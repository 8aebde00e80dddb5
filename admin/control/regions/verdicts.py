"""Decides from proofs what may be said of each replica of a global table. Pure.

The commands, the console and the metrics all show these verdicts. A replica is *proven* only if every member
answers, all know the same settings and members, none has a reason for a repair that it has yet to request, and the
replica has ended a repair from every source in the present epoch. Whatever was written since that repair began has
then arrived, or is in a member's backlog. Silence proves nothing: a member that does not answer may hold any write.

Once deletions are forgotten, a replica can also have too much. So the others must also have pulled from it.
"""

from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from catalog.global_tables.locked_replicas import lock_in
from catalog.global_tables.members import Member, State, members_of
from catalog.global_tables.repairs import horizon_us
from catalog.regions import Replication
from datamodel.plurals import counted
from proto.admin_pb2 import ReplicaVerdict
from proto.replication_pb2 import Proof
from proto.wire.region_messages import BEHIND_MS, OLD_ITEMS

# The values of `ReplicaVerdict.state`. Scripts and alerts compare them, and the manual explains each.
FAILED: Final = "failed"
STALE: Final = "stale"
STRANDED: Final = "stranded"
LOCKED: Final = "locked"
UNPROVEN: Final = "unproven"
FILLING: Final = "filling"
LEAVING: Final = "leaving"
REPAIRING: Final = "repairing"
BEHIND: Final = "behind"
UP_TO_DATE: Final = "up to date"

OUT_OF_SERVICE: Final = (FAILED, STALE, STRANDED)
"""The states in which a replica serves nothing until an operator acts."""
WORST_FIRST: Final = (
    *OUT_OF_SERVICE, LOCKED, UNPROVEN, FILLING, LEAVING, REPAIRING, BEHIND, UP_TO_DATE
)  # fmt: skip

Answers: TypeAlias = Mapping[str, Proof | str]
"""By region, its proof, or why it gave none. This region's own is among them."""

_BY_STATUS: Final = {
    "CREATING": State.FILLING,
    "CREATION_FAILED": State.FAILED,
    "DELETING": State.LEAVING,
    "ACTIVE": State.ACTIVE,
}


def judged_members(replication: Replication) -> dict[str, Member]:
    """Return the members that get a verdict, by region. Until a table is migrated, they may have no entries."""
    states = {each.region: _BY_STATUS[each.status] for each in replication.replicas}
    states[replication.region] = State.FILLING if replication.awaits_copy else State.ACTIVE
    members = {region: Member(0, state, can_repair=False) for region, state in states.items()}
    members |= members_of(replication)
    if (own := members[replication.region]).state is State.GONE:
        return {replication.region: own}
    return {name: each for name, each in sorted(members.items()) if each.state is not State.GONE}


def judge(
    table_name: str, replication: Replication, answers: Answers, disagreed_ms: Mapping[str, int]
) -> list[ReplicaVerdict]:
    """Return the verdict on each replica of a table, in the order of the regions' names.

    `disagreed_ms` tells by region for how long heartbeats have found its settings or members different.
    """
    evidence = _Evidence(replication, answers)
    verdicts = []
    for region in evidence.members:
        state, reason = evidence.by_state(region) or evidence.by_proof(region)
        lags_ms = evidence.lags_ms(region)
        verdict = ReplicaVerdict(
            table_name=table_name,
            region=region,
            state=state,
            reason=reason,
            is_proven=state in (BEHIND, UP_TO_DATE),
            has_everything=state == UP_TO_DATE and not lags_ms,
            behind_ms=max(lags_ms.values(), default=0),
            disagreed_ms=disagreed_ms.get(region, 0),
            is_refused=bool(evidence.refusers(region)),
        )
        if (proof := evidence.proofs.get(region)) is not None:
            _add_figures(verdict, proof)
        verdicts.append(verdict)
    return verdicts


def _add_figures(verdict: ReplicaVerdict, proof: Proof) -> None:
    # One source is enough to fill a replica, but a repair needs all.
    combine = max if verdict.state == FILLING else min
    verdict.progress = combine((each.progress for each in proof.sources), default=verdict.is_proven)
    # The only whole replica has nobody to pull from, and lacks nothing.
    alone_us = proof.now_us if verdict.is_proven else 0
    pulled_us = min((each.complete_us for each in proof.sources), default=alone_us)
    if complete_us := max(proof.complete_us, pulled_us):
        verdict.complete_ms = complete_us // 1000
        verdict.proof_age_ms = max(proof.now_us - complete_us, 0) // 1000
    verdict.deletions, verdict.deletion_bytes = proof.deletions, proof.deletion_bytes
    verdict.deletion_share = proof.deletion_fullness


class _Evidence:
    """What this region's catalog and the members' answers say of one table."""

    def __init__(self, replication: Replication, answers: Answers) -> None:
        self._replication, self._answers = replication, answers
        self.members = judged_members(replication)
        self.proofs = {name: each for name, each in answers.items() if isinstance(each, Proof)}
        self._sources = {name: each for name, each in self.members.items() if each.is_source}
        # A replica that is filling by this catalog may be filled by now, and take writes.
        self._writers = [
            name
            for name, each in self.members.items()
            if each.is_source or each.state is State.FILLING
        ]

    def by_state(self, region: str) -> tuple[str, str] | None:
        """Return the state and reason of a replica that no proof could make up to date; None for any other."""
        member, proof = self.members[region], self.proofs.get(region, Proof())
        states = {member.state, proof.state if proof.replica_id == member.replica_id else 0}
        is_unfilled = State.FILLING in states or (
            region == self._replication.region and self._replication.awaits_copy
        )
        if State.FAILED in states:
            return FAILED, f"{region} has another table of that name, or had a stale one"
        if State.STALE in states or proof.is_stale:
            return STALE, "it is too old, and may hold items that other regions have deleted"
        if is_unfilled and not self._sources.keys() - {region}:
            return STRANDED, "it is not whole, and no replica is left to fill it"
        if proof.is_stranded and not is_unfilled:
            return STRANDED, "it has lost some items, and no other replica is whole"
        if lock := lock_in(self._replication, region):
            return LOCKED, lock.refusal
        if max(states) >= State.DROPPED:
            return LEAVING, ""
        if is_unfilled:
            return FILLING, _hindrance(proof) or next(self._reasons(region), "")
        if proof.unfilled_partitions:
            empty = counted(proof.unfilled_partitions, "partition refuses", "partitions refuse")
            return FILLING, "; ".join(filter(None, (f"{empty} clients", _hindrance(proof))))
        return None

    def by_proof(self, region: str) -> tuple[str, str]:
        """Return the state and reason of a replica that serves clients."""
        if refusers := self.refusers(region):
            return (
                UNPROVEN,
                f"its old items are refused by {', '.join(refusers)}, where they may have been deleted",
            )
        for each in (region, self._replication.region, *self._writers):
            if reason := next(self._reasons(each), ""):
                return UNPROVEN, reason
        proof = self.proofs[region]
        pulled = {(each.region, each.replica_id) for each in proof.sources if each.is_current}
        needed = {(name, each.replica_id) for name, each in self._sources.items() if name != region}
        if not proof.is_current or not needed <= pulled:
            return REPAIRING, _hindrance(proof)
        if horizon_us(self._replication) and (others := self._yet_to_pull(region)):
            return REPAIRING, f"{', '.join(others)} has yet to compare its items"
        if late := [name for name, lag_ms in self.lags_ms(region).items() if lag_ms >= BEHIND_MS]:
            return BEHIND, f"it lacks changes from {', '.join(late)}"
        return UP_TO_DATE, _hindrance(proof)

    def refusers(self, region: str) -> list[str]:
        """Return the members whose repair has stopped at an old item of a region.

        One in another epoch does not count: it may not have heard yet that those items are admitted.
        """
        return [
            name
            for name, proof in sorted(self.proofs.items())
            if proof.epoch == self.proofs.get(self._replication.region, proof).epoch
            and any(each.region == region and each.is_refused for each in proof.sources)
        ]

    def _yet_to_pull(self, region: str) -> list[str]:
        """Return the serving members that have ended no repair from a region in this epoch."""
        return [
            name
            for name, member in self._sources.items()
            if name != region
            and member.state is not State.LEAVING
            and not any(e.region == region and e.is_current for e in self.proofs[name].sources)
        ]

    def lags_ms(self, region: str) -> dict[str, int]:
        """Return the age of the oldest change that each member has yet to send to a region, by its own clock."""
        return {
            name: max(proof.now_us - backlog.oldest_us, 0) // 1000
            for name in self._writers
            if (proof := self.proofs.get(name)) is not None
            for backlog in proof.backlogs
            if backlog.region == region and backlog.oldest_us
        }

    def _reasons(self, region: str) -> Iterator[str]:
        """Yield the reasons why a member may hold writes for which neither a repair nor its backlog accounts."""
        if not self.members[region].can_repair:
            yield f"{region} has yet to migrate the table"
        if lock_in(self._replication, region):
            yield f"the replica in {region} is locked"
        proof = self._answers.get(region, f"{region} was not asked")
        if isinstance(proof, str):
            yield proof
            return
        own = self.proofs.get(self._replication.region, proof)
        if proof.silent_partitions:
            silent = counted(proof.silent_partitions, "partition does", "partitions do")
            yield f"{silent} not answer in {region}"
        if (proof.epoch, proof.settings_digest) != (own.epoch, own.settings_digest):
            yield f"{region} disagrees on settings or members"
        if proof.is_repair_due:
            yield f"{region} is about to request a repair"


def _hindrance(proof: Proof) -> str:
    """Return what holds up a replica's repair; empty if nothing does."""
    for each in proof.sources:
        if each.waits_for == OLD_ITEMS:  # processes compare that text, so it cannot change
            return f"it refuses old items of {each.region}, which may have been deleted"
        if each.waits_for:
            return f"the repair from {each.region} waits: {each.waits_for}"
    return ""


def next_step(verdict: ReplicaVerdict) -> str:
    """Return what clients notice of a replica that needs an operator, and what to do; empty for any other."""
    replica = f"{verdict.table_name} in {verdict.region}"
    if verdict.state in OUT_OF_SERVICE:
        return (
            f"{replica} is out of service. Send its clients to another region, "
            "and see docs/run/runbook.md#quoratereplicaoutofservice"
        )
    if verdict.state == UNPROVEN and verdict.is_refused:
        return (
            f"reads of {replica} return items that other regions lack. To keep or drop those, "
            "see docs/run/runbook.md#quoratereplicaunproven"
        )
    return ""
