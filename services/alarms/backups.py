"""The alarms of a cluster backup. They are restored with tags and state, and fire only when that changes."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from catalog.alarms.rows import ACTIONS_OF, Account, AlarmRow, Alarms
from catalog.cluster_backups.omissions import NAMESAKE, Omission
from catalog.cluster_backups.settings import Attachments, moved_uid
from datamodel.wording import some
from services.alarms.changes import Change, create


def saved_alarms(alarms: Alarms) -> tuple[AlarmRow, ...]:
    """Return the alarms that clients made, metric alarms first. A restored scaling policy creates its own anew."""
    own = (each for each in alarms.values() if not each.target)
    return tuple(sorted(own, key=lambda each: (each.is_composite, each.name)))


def moved_alarms(
    saved: Sequence[AlarmRow], there: Alarms, tables: Iterable[tuple[str, Attachments | None]]
) -> tuple[AlarmRow, ...]:
    """Return the alarms that the cluster lacks. Their actions name the restored scaling policies.

    Args:
        saved: The backup's alarms.
        there: The cluster's alarms.
        tables: The TableId of each restored table, and what it gets.
    """
    uids = {
        target.uid: moved_uid(target, uuid)
        for uuid, attached in tables
        for target in (() if attached is None else attached.targets)
    }

    def moved(alarm: AlarmRow) -> AlarmRow:
        actions = {
            member: [
                ":".join(uids.get(part, part) for part in arn.split(":"))
                for arn in alarm.settings[member]
            ]
            for member in ACTIONS_OF.values()
        }
        return replace(alarm, settings=alarm.settings | actions)

    return tuple(moved(each) for each in saved if each.name not in there)


def alarm_notes(saved: Sequence[AlarmRow], there: Alarms) -> list[str]:
    """Return the notes for the operator about the saved alarms."""
    taken = [each.name for each in saved if each.name in there]
    notes = [f"These alarms exist, and stay as they are: {some(taken)}."] * bool(taken)
    if added := len(saved) - len(taken):
        notes.append(
            f"Alarms that are restored: {added}. They notify this cluster's --alarm-topics."
        )
    return notes


def other_alarms(saved: Sequence[AlarmRow], there: Alarms) -> list[Omission]:
    """Return the saved alarms whose names belong to alarms that watch something else."""

    def rule(alarm: AlarmRow) -> dict[str, object]:
        # A restore rewrites actions, so they differ in an alarm that an earlier run has added.
        return {key: each for key, each in alarm.settings.items() if key not in ACTIONS_OF.values()}

    return [
        Omission("alarm", each.name, NAMESAKE)
        for each in saved
        if each.name in there and rule(there[each.name]) != rule(each)
    ]


def restoring(saved: Sequence[AlarmRow], there: Alarms, account: Account, now_ms: int) -> Change:
    """Return the write that adds the saved alarms whose names are still free."""
    rows = (replace(each, configured_ms=now_ms, version=now_ms) for each in saved)
    return sum((create(row, account, now_ms) for row in rows if row.name not in there), Change())
