"""The words in which the commands and the console show the verdicts on replicas. Pure."""

from collections.abc import Iterable

from admin.control.regions.verdicts import FILLING, REPAIRING, UNPROVEN, WORST_FIRST
from datamodel.formatting import duration
from proto.admin_pb2 import ReplicaVerdict
from proto.wire.region_messages import BEHIND_MS


def worst_first(verdicts: Iterable[ReplicaVerdict]) -> list[ReplicaVerdict]:
    """Sort verdicts by their need of attention. A state of a later release comes first."""
    ranks = {state: rank for rank, state in enumerate(WORST_FIRST)}
    return sorted(
        verdicts, key=lambda each: (ranks.get(each.state, -1), each.table_name, each.region)
    )


def show_age(age_ms: int) -> str:
    """Format an age, in seconds up to two minutes."""
    return f"{age_ms // 1000} s" if age_ms < 120_000 else duration(age_ms / 1000)


def show_proof(verdict: ReplicaVerdict) -> str:
    """Say how old a replica's last proof is."""
    return f"{show_age(verdict.proof_age_ms)} old" if verdict.complete_ms else "none"


def show_state(verdict: ReplicaVerdict) -> str:
    """Say how a replica is, how far its repair has come, and why it is not up to date."""
    text, percent = verdict.state, int(verdict.progress * 100)
    if verdict.state in (FILLING, REPAIRING):
        text += f", {percent} %"
    elif verdict.is_proven and percent < 100:
        text += f", next repair at {percent} %"
    if verdict.state == UNPROVEN and verdict.behind_ms >= BEHIND_MS:
        text += " and behind"
    if verdict.reason:
        text += f": {verdict.reason}"
    if verdict.disagreed_ms and not verdict.is_proven:
        text += f" (its settings or members have differed for {show_age(verdict.disagreed_ms)})"
    return text
