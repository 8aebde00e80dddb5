"""When a shard is read next, and what its empty pages prove. Pure.

GetRecords never says that a reader has reached the end of an open shard. AWS answers with empty pages also while
records lie ahead, and with more of them the further the reader is behind. So a reader is taken to be at the end
only after a run of empty pages, which are read without a pause. While it stays there, one is enough for the
estimate of the lag, and the pauses grow. A drain asks for a new run.

A marker item would be better proof, but would change the source, and prove only its own shard.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from cli.copying.following.options import Options

PAGE_RECORDS: Final = 1000
"""The most records in a page of GetRecords."""
SHARD_MINUTES: Final = 240
"""AWS closes a shard after about four hours, so none has a longer stretch without records."""
FRESH_S: Final = 1.5
"""A page whose last record is older than this is followed by the next at once. Records' times are whole seconds."""


@dataclass(slots=True)
class Poll:
    """The reading of one shard by this process.

    Attributes:
        iterator: Where the next page begins; empty if one must be fetched.
        due_at: The monotonic time of the next read.
        pause_s: The pause before it.
        empties: The length of the present run of empty pages.
        is_at_end: Whether a run has shown that the reader is at the end, and it has not fallen behind since.
        confirmed_at: No change before this time is hidden: a later record or a whole run has followed it.
    """

    iterator: str = ""
    due_at: float = 0.0
    pause_s: float = 0.0
    empties: int = 0
    is_at_end: bool = False
    confirmed_at: float = 0.0
    _run: deque[float] = field(default_factory=deque)  # when the last empty pages were asked for

    def look_again(self) -> None:
        """Ask for a new run of empty pages, at once."""
        self.due_at = self.pause_s = 0.0
        self.empties, self.is_at_end = 0, False
        self._run.clear()

    def confirm(self, record_at: float) -> None:
        """Note the time of a record that has been read. It ends a run of empty pages."""
        self.confirmed_at = max(self.confirmed_at, record_at)
        self._run.clear()

    def note_records(self, count: int, age_s: float, options: Options) -> None:
        """Note a page with records, the last of which is `age_s` old."""
        self.empties = 0
        if count >= PAGE_RECORDS or age_s > options.intervals.ready_lag_s:
            self.look_again()
        else:
            # A page also ends at 1 MB, so one with few records may have more behind it.
            self.pause_s = options.intervals.poll_s if age_s <= FRESH_S else 0.0

    def note_later_records(self, options: Options) -> None:
        """Note a page that ends with a change made after a drain's run began. It counts as an empty one."""
        self.empties += 1
        self.is_at_end |= self.empties >= options.empty_pages

    def note_empty(self, asked_at: float, current_at: float, options: Options) -> float:
        """Note an empty page. Returns the time up to which the shard is now applied, which was `current_at`."""
        intervals, behind_s = options.intervals, max(asked_at - current_at, 0.0)
        if self.is_at_end and behind_s > intervals.ready_lag_s + intervals.idle_poll_s:
            self.look_again()  # it has not been read for a while
        self._run.append(asked_at)
        if len(self._run) >= options.empty_pages:
            self.confirmed_at = self._run.popleft()
        if self.is_at_end:
            self.pause_s = min(max(2 * self.pause_s, intervals.poll_s), intervals.idle_poll_s)
            return asked_at
        self.empties += 1
        if self.empties < options.empty_pages + min(behind_s // 60, SHARD_MINUTES):
            self.pause_s = 0.0
            return current_at
        self.is_at_end, self.pause_s = True, intervals.poll_s
        return asked_at
