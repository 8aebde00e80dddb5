"""How a partition's progress in repairs from other regions changes (`region_messages.Repairs`). Pure."""

from typing import Final

from msgspec.structs import replace

from proto.wire.region_messages import Pulled, RepairRule, Repairs

PUSH_AGE_MAX_US: Final = 600_000_000
"""How far a pushed item's time stamp may lie before `Repairs.fresh_us`, in a partition that is not whole."""


def with_progress(repairs: Repairs, rule: RepairRule, progress: Pulled) -> Repairs:
    """Return the state with the progress from one source, and without that from replicas which are gone.

    A member that has left may have given its last writes to only one of the others, after that one was compared.
    So the passes from all sources add up to `complete_us` only if all of them began in the present epoch.
    """
    repairs = replace(repairs, pulled=[progress, *repairs.pulled])
    pulled = [repairs.pulled_from(peer) for peer in rule.sources]
    complete_us = repairs.complete_us
    if pulled and not rule.has_other_writers and all(e.last.epoch == rule.epoch for e in pulled):
        complete_us = max(complete_us, min(each.last.began_us for each in pulled))
    repairs = replace(repairs, pulled=pulled, complete_us=complete_us)
    return replace(repairs, is_filled=True, awaits_items=False) if progress.ended_us else repairs


def with_floor(repairs: Repairs, rule: RepairRule, source_fresh_us: int) -> Repairs:
    """Return the state in which a partition may take a source's items; itself if that is no change.

    Until it is whole, it lacks the deletions that its sources lack.
    """
    if repairs.is_whole or repairs.fresh_us(rule) <= source_fresh_us:
        return repairs
    return replace(repairs, floor_us=source_fresh_us)


def alone(repairs: Repairs, rule: RepairRule, now_us: int) -> Repairs:
    """Return the state of a partition that has no other member to compare itself with, and so lacks nothing."""
    if rule.peers or repairs.is_stale(rule):
        return repairs
    return replace(repairs, complete_us=max(repairs.complete_us, now_us))


def first_repairs(rule: RepairRule | None, now_us: int) -> Repairs:
    """Return the state of a global table's partition that begins empty."""
    return Repairs(floor_us=now_us, awaits_items=rule is not None and rule.has_others_with_items)


def under_rule(repairs: Repairs, old: RepairRule | None, new: RepairRule | None) -> Repairs:
    """Return the state under a newer rule; itself if that is no change."""
    if old is None and new is not None and new.inherited is not None:
        # A copy is only as fresh as its source, which may be a restored one.
        repairs, old = new.inherited, new
    if repairs.is_filled and (old is None or new is None or old.replica_id != new.replica_id):
        repairs = replace(repairs, is_filled=False)  # the table may join another global table
    if repairs.awaits_items and (
        old is None
        or new is None
        or not new.has_others_with_items
        or new.loss_accepted_ms > old.loss_accepted_ms
    ):
        repairs = replace(repairs, awaits_items=False)  # an operator has given its items up
    return repairs


def suspect_upto_us(
    repairs: Repairs, rule: RepairRule, forgotten_us: int, *, is_pulled: bool
) -> int:
    """Return the time stamp up to which a partition refuses another region's item, unless it has one of that key.

    A deletion is still stored, and wins, or it lies behind the horizon, and then its item does too. So with this
    limit no deleted item enters a whole partition, whatever its sender claims.

    Args:
        repairs: The partition's state.
        rule: Its rule.
        forgotten_us: Its newest forgotten deletion. It counts too: a recovered catalog may lack the horizon.
        is_pulled: Whether a repair brings the item, so that a source has it now. An old feed can push any item.
    """
    horizon_us = max(rule.horizon_us, forgotten_us)
    if repairs.is_whole:
        return horizon_us
    # It must take items of any age from its sources. They may know a later horizon than it has heard of yet.
    return 0 if is_pulled else max(horizon_us, repairs.fresh_us(rule) - PUSH_AGE_MAX_US)
