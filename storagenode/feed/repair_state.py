"""How a partition's progress in repairs from other regions changes (`region_messages.Repairs`). Pure."""

from msgspec.structs import replace

from proto.wire.region_messages import Pulled, RepairRule, Repairs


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
    is_filled = repairs.is_filled or bool(progress.ended_us)
    return replace(repairs, pulled=pulled, complete_us=complete_us, is_filled=is_filled)


def with_floor(repairs: Repairs, rule: RepairRule, source_fresh_us: int) -> Repairs:
    """Return the state in which a partition may take a source's items; itself if that is no change.

    Until it is complete for the first time, it lacks the deletions that its sources lack.
    """
    if repairs.complete_us or repairs.fresh_us(rule) <= source_fresh_us:
        return repairs
    return replace(repairs, floor_us=source_fresh_us)


def under_rule(repairs: Repairs, old: RepairRule | None, new: RepairRule | None) -> Repairs:
    """Return the state under a newer rule; itself if that is no change.

    Two regions that were restored together can have repaired each other without knowing of a later member. They are
    complete only up to its creation.
    """
    if repairs.is_filled and (old is None or new is None or old.replica_id != new.replica_id):
        repairs = replace(repairs, is_filled=False)  # the table may join another global table
    if old is None or new is None:
        return repairs
    known = {(each.region, each.replica_id) for each in old.peers}
    joined_ms = [e.replica_id for e in new.peers if (e.region, e.replica_id) not in known]
    if not joined_ms:
        return repairs
    limit_us = max(min(joined_ms) * 1000, old.horizon_us)
    return repairs if repairs.complete_us <= limit_us else replace(repairs, complete_us=limit_us)
