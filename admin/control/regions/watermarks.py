"""Concludes from the members' proofs up to which time this region's replica has all regions' writes. Pure."""

from typing import Final

from admin.control.regions.verdicts import Answers, judge
from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import last_request_ms
from catalog.global_tables.watching import Settings, Watch, states
from catalog.regions import Replication
from proto.replication_pb2 import Proof
from proto.wire.archive_messages import Watermark

MARGIN_US: Final = 2_000_000
"""How far a write's stamp may lie before the time of a proof that does not know it yet.

A router's clock dates the proof, and a storage node's stamps the write, some moments before it is committed.
"""


def watermark_of(
    replication: Replication, answers: Answers, settings: Settings, asked_us: int
) -> Watermark | str:
    """Return the watermark that the answers prove, or why there is none. They were asked after `asked_us`."""
    here = replication.region
    (verdict,) = (each for each in judge("", replication, answers, {}) if each.region == here)
    if not verdict.is_proven:
        return f"{verdict.state}: {verdict.reason}" if verdict.reason else verdict.state
    complete_us = asked_us - verdict.behind_ms * 1000
    written_us = _forgotten_writes_ms(replication, settings) * 1000
    for region, proof in answers.items():
        if region != here and isinstance(proof, Proof):
            unsent = (e.oldest_us - 1 for e in proof.backlogs if e.region == here and e.oldest_us)
            complete_us = min(complete_us, proof.now_us, *unsent)
            written_us = max(written_us, proof.written_us or proof.now_us)
    return Watermark(complete_us - MARGIN_US, written_us)


def _forgotten_writes_ms(replication: Replication, settings: Settings) -> int:
    """Return a time after the writes that no member answers for: those of former and of restored replicas."""
    members = members_of(replication).values()
    times = [each.replica_id for each in members]
    times += [each.found_ms for each in states(settings, Watch).values()]
    if any(not each.is_source and each.state is not State.FILLING for each in members):
        times.append(last_request_ms(replication))
    return max(times, default=0)
