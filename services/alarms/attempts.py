"""The attempts to deliver an alarm's action, and their retries.

An attempt is stored before it is made, on the condition that the row is unchanged. So no two attempts have the
same number, whichever admins make them, and only the first one is not marked as a repeat. Each attempt gets one
item in the history: its outcome, or that the outcome is unknown.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from catalog.alarms.rows import ActionRow, HistoryRow
from services.alarms.changes import Change, history_key
from services.alarms.wording import SUMMARY_LENGTH_MAX, fitting

TIMEOUT_S: Final = 10.0
"""The timeout of one attempt."""
OPEN_S: Final = 20.0
"""The time after which an attempt without an outcome is assumed to have lost its admin."""
PAUSES_S: Final = (2, 5, 10, 20, 40, 60, 120)
"""The delays after successive failed attempts. The last one is repeated."""
TIMEOUT_MS: Final = 3_600_000
ATTEMPTS_MIN: Final = 3
"""Minimum attempts before an action is abandoned. It must also have failed for an hour."""
QUEUE_MAX: Final = 20
"""Maximum actions of one alarm that are queued for one ARN. Beyond it the oldest are abandoned."""
CONTRIBUTORS_QUEUE_MAX: Final = 400
"""Maximum queued actions of an alarm's contributors, beside its own. One evaluation can change 200 contributors.
"""

NO_WAY: Final = "It is neither a topic of --alarm-topics nor a scaling policy of the cluster."
UNKNOWN: Final = "The outcome is unknown: the admin process did not report it. It may have arrived."
CROWDED_OUT: Final = "Too many later changes of the alarm wait for this action."


def queues(actions: Iterable[ActionRow]) -> list[list[ActionRow]]:
    """The actions by alarm and ARN, the oldest first. Only the first of each is attempted, to keep the order."""
    found: dict[tuple[str, str], list[ActionRow]] = {}
    for action in sorted(actions, key=lambda each: each.key):
        found.setdefault((action.alarm, action.arn), []).append(action)
    return list(found.values())


def is_crowded_out(later: Sequence[ActionRow]) -> bool:
    """Whether the first action of a queue is given up for those behind it."""
    of_contributors = sum(each.contributor is not None for each in later)
    return len(later) - min(of_contributors, CONTRIBUTORS_QUEUE_MAX) > QUEUE_MAX


def is_due(action: ActionRow, now_ms: int) -> bool:
    """Whether an action's retry delay is over, or was set by a clock that is far ahead."""
    return not 0 < action.due_ms - now_ms <= 2 * PAUSES_S[-1] * 1000


def begun(action: ActionRow, now_ms: int) -> ActionRow:
    """Return the action's row with its next attempt marked as open."""
    assert not action.is_open, "the last attempt has its outcome first"
    return replace(
        action,
        attempts=action.attempts + 1,
        is_open=True,
        due_ms=now_ms + int(OPEN_S * 1000),
        version=action.version + 1,
    )


def succeed(action: ActionRow, now_ms: int) -> Change:
    """Return the write that records the success of the open attempt."""
    return Change(added=(_item(action, now_ms, None, is_last=True),), removed=(action,))


def fail(action: ActionRow, error: str, now_ms: int) -> Change:
    """Return the write for an open attempt that failed or has no outcome. A retry follows unless time is up."""
    if action.attempts >= ATTEMPTS_MIN and now_ms - action.created_ms >= TIMEOUT_MS:
        return give_up(action, error, now_ms)
    pause_s = PAUSES_S[min(action.attempts, len(PAUSES_S)) - 1]
    waiting = replace(
        action, is_open=False, due_ms=now_ms + pause_s * 1000, version=action.version + 1
    )
    return Change(added=(_item(action, now_ms, error, is_last=False),), updated=(waiting,))


def give_up(action: ActionRow, error: str, now_ms: int) -> Change:
    """End an action that has not succeeded."""
    return Change(added=(_item(action, now_ms, error, is_last=True),), removed=(action,))


def _item(action: ActionRow, now_ms: int, error: str | None, *, is_last: bool) -> HistoryRow:
    at_ms = max(now_ms, action.state.changed_ms)
    data = {
        "actionState": "Succeeded" if error is None else "Failed",
        "stateUpdateTimestamp": action.state.changed_ms,
        "notificationResource": action.arn,
        "publishedMessage": None,
        "error": error,
        "messageId": action.message_id,
        "attempt": action.attempts,
        "willRetry": not is_last,
    }
    if error is None:
        summary = f"Successfully executed action {action.arn}"
    else:
        summary = f'Failed to execute action {action.arn}. Received error: "{error}"'
    is_published = error is None and ":sns:" in action.arn
    return HistoryRow(
        history_key(at_ms, f"{action.key} {action.version:04d}"),
        action.alarm,
        action.kind,
        at_ms,
        "Action" if action.contributor is None else "AlarmContributorAction",
        summary[:SUMMARY_LENGTH_MAX],
        fitting(data | {"publishedMessage": action.message} if is_published else data, data),
        contributor=action.contributor,
    )
