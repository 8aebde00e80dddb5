"""The result of one evaluation of a metric alarm, whether it watches one time series or many.

Each group of a GROUP BY is a contributor. It is evaluated like an alarm of its own, but is only ever OK or in
ALARM. The alarm is in ALARM while a contributor is. A contributor's change runs the alarm's actions too.

Source: user guide, "Acting on alarm changes" and the limits of alarms on Metrics Insights queries.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from catalog.alarms.rows import (
    ALARM,
    INSUFFICIENT_DATA,
    OK,
    Account,
    AlarmRow,
    Contributor,
    Settings,
)
from catalog.row_kinds import Row
from services.alarms.changes import Change, contributor_rows, enter
from services.alarms.verdicts import (
    Datapoint,
    Reading,
    Verdict,
    metric_evaluator,
    state_of,
    treatment_of,
)
from services.alarms.wording import json_text, time_text
from services.metrics.series import Dimensions

CONTRIBUTORS_MAX: Final = 100
CONTRIBUTORS_BYTES_MAX: Final = 128 << 10
"""Maximum bytes of contributors in ALARM in an alarm's row.

Further ones are counted, and fire when space frees up.
"""
WRITE_BYTES_MAX: Final = 1 << 20
"""The size of rows at which an evaluation stops adding contributors' changes. The next evaluation continues."""

_NO_DATA: Final = "No data was returned for this contributor"
_WITHOUT_SERIES: Final = {
    "breaching": (ALARM, "Breaching"),
    "notBreaching": (OK, "NotBreaching"),
    "missing": (INSUFFICIENT_DATA, "Missing"),
}

_Points = Mapping[int, Datapoint]


class Look(NamedTuple):
    """The result of an evaluation: the new state, or None to keep the old one, and a write that may be empty."""

    verdict: Verdict | None
    change: Change


def look_at(alarm: AlarmRow, reading: Reading, end_s: int, account: Account, now_ms: int) -> Look:
    """Evaluate an alarm for the window that ends at the Unix second `end_s`."""
    now_ms = max(now_ms, alarm.state.changed_ms + 1)  # as `enter` does
    new = replace(alarm, evaluation_state=reading.evaluation_state)
    rows: tuple[Row, ...] = ()
    if reading.groups is None:
        verdict = metric_evaluator(alarm.settings, reading.points, end_s, now_ms)
        new = new if verdict is None else replace(new, contributors=())
    else:
        groups = _Groups(alarm, reading.groups, end_s, now_ms)
        if (verdict := groups.verdict()) is not None:
            contributors, rows = groups.follow(account)
            new = replace(new, contributors=contributors)
    if verdict is not None and verdict.value != alarm.state.value:
        return Look(verdict, Change(added=rows) + enter(new, verdict, account, now_ms))
    if new == alarm:
        return Look(verdict, Change())
    # The time of the update keeps an admin that is behind from undoing it (`is_new_evidence`).
    state = replace(alarm.state, updated_ms=now_ms)
    if verdict is not None:
        state = replace(state, reason=verdict.reason, data=verdict.data)
    new = replace(new, state=state, version=alarm.version + 1)
    return Look(verdict, Change(added=rows, updated=(new,)))


class _Groups:
    """One window of the time series of an alarm."""

    def __init__(
        self, alarm: AlarmRow, groups: Mapping[Dimensions, _Points], end_s: int, now_ms: int
    ) -> None:
        self._alarm, self._end_s, self._now_ms = alarm, end_s, now_ms
        self._treatment = treatment_of(alarm.settings)
        self._settings: Settings = alarm.settings | {"TreatMissingData": self._treatment}
        self._known = {each.id: each for each in alarm.contributors}
        self._series = {_id_of(group): (group, points) for group, points in groups.items()}
        self._breaching = dict.fromkeys(filter(self._is_in_alarm, self._series))

    def _is_in_alarm(self, contributor_id: str) -> bool:
        value = state_of(self._settings, self._series[contributor_id][1], self._end_s)
        return contributor_id in self._known if value is None else value == ALARM

    def verdict(self) -> Verdict | None:
        """The state of the whole alarm; None if it and its contributors keep theirs."""
        data = json_text({"version": "1.0", "queryDate": time_text(self._now_ms)})
        count, total = len(self._breaching), len(self._series)
        if count > CONTRIBUTORS_MAX:
            return Verdict(ALARM, f"{CONTRIBUTORS_MAX}+ time series evaluated to ALARM", data)
        if count:
            return Verdict(ALARM, f"{count} out of {total} time series evaluated to ALARM", data)
        if total:
            return Verdict(OK, f"{total} time series evaluated to OK", data)
        if self._treatment == "ignore":
            return None
        value, label = _WITHOUT_SERIES[self._treatment]
        reason = f"No time series were returned by the query. Treat missing data is configured as [{label}]."
        return Verdict(value, reason, data)

    def follow(self, account: Account) -> tuple[tuple[Contributor, ...], tuple[Row, ...]]:
        """Return the contributors that are in ALARM from now on, and the rows that record their changes."""
        next_version = replace(self._alarm, version=self._alarm.version + 1)
        kept, written_bytes = dict(self._known), 0
        rows: list[Row] = []
        for contributor, value in self._changes():
            if value == OK:
                del kept[contributor.id]
            elif len(kept) < CONTRIBUTORS_MAX and (
                _size([*kept.values(), contributor]) <= CONTRIBUTORS_BYTES_MAX
            ):
                kept[contributor.id] = contributor
            else:
                break
            rows += (more := contributor_rows(next_version, contributor, value, account))
            if (written_bytes := written_bytes + _size(more)) >= WRITE_BYTES_MAX:
                break
        return tuple(kept.values()), tuple(rows)

    def _changes(self) -> Iterator[tuple[Contributor, str]]:
        """Yield the contributors' changes. Those that leave ALARM come first, to free space in the row."""
        for known in self._known.values():
            if known.id not in self._breaching:
                yield self._changed(known.id, known.attributes), OK
        for contributor_id in self._breaching:
            if contributor_id not in self._known:
                yield self._changed(contributor_id, dict(self._series[contributor_id][0])), ALARM

    def _changed(self, contributor_id: str, attributes: dict[str, str]) -> Contributor:
        _, points = self._series.get(contributor_id, ((), {}))
        verdict = (
            metric_evaluator(self._settings, points, self._end_s, self._now_ms) if points else None
        )
        reason = _NO_DATA if verdict is None else verdict.reason
        return Contributor(contributor_id, attributes, reason, self._now_ms)


def _id_of(group: Dimensions) -> str:
    return sha256(msgspec.json.encode(group)).hexdigest()[:16]


def _size(value: object) -> int:
    return len(msgspec.json.encode(value))
