"""Runs the pages of Query, Scan and change feeds in short steps, behind the single reads and writes of a node.

A page's first step runs at once, so a small Query is as quick as a get. First steps share one time slice in each
turn. A page that needs more steps is *long*.
Long pages rotate in slices of the loop's time. Between two slices the loop turns `TURNS_BETWEEN` times. An idle
turn takes microseconds, so a page alone loses little. But whatever has arrived during a slice is finished before
the next one, even a write, which needs several turns.

If the loop is so busy that those turns take `WAIT_S_MAX`, the next slice begins anyway, and lasts half as long as
it has waited. So long pages keep about a third of the time, and do not starve.

A page's cursor holds the state in which it began, however long it waits. A step that would wait for the disk runs
in a thread instead, and the page then takes its turn again.

Tables share first steps, slices and threads equally, by the time that they use. A page is dropped before any step
if nobody waits for it. When pages are too many or stay old (`shedding`), the table that has the most is refused.
"""

from collections import defaultdict
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final, NamedTuple, Protocol, TypeAlias

from proto.wire.overload import DEADLINE_PASSED, PAGES_FULL, QUEUE_OLD
from raft.group import Environment
from runtime.time_slice import SLICE_S
from storagenode.engines.cold_reads.readers import Reader, Steps
from storagenode.engines.cold_reads.waits import DiskBusy
from storagenode.engines.engine import WouldBlock
from storagenode.replicas.reads.fair_queue import FairQueue
from storagenode.replicas.reads.query_pages import STEP_ITEMS
from storagenode.replicas.shedding import BACKLOG_MIN, Deadline, Shed, StandingQueue

PAGES_MAX: Final = 1_000
"""Maximum unfinished pages; each holds a state of the engine. More are refused."""
CATALOG: Final = -1
"""Stands for the table of the catalog's pages, which are never refused."""
STEP_S: Final = SLICE_S / 2
"""The time of a step, and of a slice on a loop that is not busy. It is what a request waits for long pages."""
LONG_SLICE_S: Final = 2 * SLICE_S
"""The longest slice. It bounds what long pages add to a turn of the loop that is long already."""
TURNS_BETWEEN: Final = 6
"""Turns of the loop from one slice to the next: as many as a write needs from its frame to the log's sync."""
WAIT_S_MAX: Final = 0.002
"""How long a slice waits for those turns. Half of its wait is its length."""
LONG_THREADS_MIN: Final = 2
"""Long pages that may be in threads at once, so that one computes while another waits for the disk."""
THREAD_STEP_S: Final = 0.008
"""The longest that a step takes in one of those threads if it only computes. A slower one waits for the disk."""


class Scan(Steps, Protocol):
    """An unfinished page of items or of a change feed.

    Attributes:
        items_per_step: How many items its next step should take.
    """

    items_per_step: int

    def close(self) -> None:
        """Close the page's cursor."""


OnPage: TypeAlias = Callable[[Exception | None], None]


class _Page(NamedTuple):
    """An unfinished page. Pages sort by `number`, which counts them as they arrive."""

    number: int
    scan: Scan
    reader: Reader
    on_page: OnPage
    table_id: int
    arrived: float
    deadline: Deadline


class ScanRunner:
    """Runs the unfinished pages of all replicas."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._now = environment.now
        self._new: FairQueue[_Page] = FairQueue()  # wait for their first step
        self._long: FairQueue[_Page] = FairQueue()
        self._cold: FairQueue[_Page] = FairQueue()  # long ones that wait for a thread
        self._numbers = count()
        self._unfinished: dict[int, dict[int, _Page]] = {}  # by table and number, oldest first
        self._unfinished_count = 0
        self._standing: defaultdict[int, StandingQueue] = defaultdict(StandingQueue)
        self._was_oldest: set[int] = set()  # tables whose last step was their oldest page's
        self._long_in_threads = 0
        self._long_threads_max = LONG_THREADS_MIN
        self._is_scheduled = False
        self._first_steps_s = 0.0  # in this turn
        # Since when the long pages wait for their next slice, and for how many turns.
        self._waiting_since = 0.0
        self._waited_turns = 0

    @property
    def pages(self) -> int:
        """Pages that wait for their next step."""
        return len(self._new) + len(self._long) + len(self._cold)

    def run(
        self, scan: Scan, reader: Reader, on_page: OnPage, table_id: int, deadline: Deadline
    ) -> None:
        """Make the page; `on_page` gets None, or the exception that ended it, now or in a later turn.

        Raises:
            Shed: It was not begun.
        """
        now = self._now()
        if self._unfinished and table_id != CATALOG and (reason := self._refusal(table_id, now)):
            scan.close()
            raise Shed(reason)
        self._schedule()
        page = _Page(next(self._numbers), scan, reader, on_page, table_id, now, deadline)
        self._unfinished.setdefault(table_id, {})[page.number] = page
        self._unfinished_count += 1
        if self._new.tables or self._first_steps_s >= SLICE_S:
            self._new.append(table_id, page)
        else:
            self._begin(page, now)

    def _refusal(self, table_id: int, now: float) -> str | None:
        """Return why a table gets no further page, if so. Another table's page may be shed to make room."""
        own = self._unfinished.get(table_id, {})
        if len(own) >= max(BACKLOG_MIN, self._unfinished_count / len(self._unfinished)):
            oldest = next(iter(own.values()))
            if self._standing[table_id].refuses(oldest.arrived, now):
                return QUEUE_OLD
        if self._unfinished_count >= PAGES_MAX and not self._shed_heavier(len(own) + 1):
            return PAGES_FULL
        return None

    def _shed_heavier(self, pages: int) -> bool:
        """Shed a young page of the table that has the most, if that has more than `pages`; else False."""
        heaviest = max(self._unfinished, key=lambda each: len(self._unfinished[each]))
        if heaviest != CATALOG and len(self._unfinished[heaviest]) > pages:
            for queue in (self._new, self._cold, self._long):
                if waiting := queue.tables.get(heaviest):
                    waiting.remove(youngest := max(waiting))
                    queue.charge(heaviest, 0.0)
                    self._end(youngest, Shed(PAGES_FULL))
                    return True
        return False

    def _end(self, page: _Page, error: Exception | None = None) -> None:
        """Hand over a page that is finished, or the error that has ended it."""
        table_id = page.table_id
        del self._unfinished[table_id][page.number]
        self._unfinished_count -= 1
        if not self._unfinished[table_id]:
            del self._unfinished[table_id]
            self._standing.pop(table_id, None)
            self._was_oldest.discard(table_id)
        if error is not None:
            page.scan.close()
        page.on_page(error)

    def _begin(self, page: _Page, now: float) -> float:
        """Run a page's first step, and return the time that it took."""
        try:
            if not self._step(page, now, STEP_S):
                self._queue(page)
        except WouldBlock:
            self._step_in_thread(page, is_long=False)
        took_s = self._now() - now
        self._first_steps_s += took_s
        return took_s

    def _queue(self, page: _Page) -> None:
        """Have a long page wait for a slice."""
        if not self._long.tables:
            self._waiting_since, self._waited_turns = self._now(), 0
        self._long.append(page.table_id, page)
        self._schedule()

    def _step(self, page: _Page, now: float, budget_s: float) -> bool:
        """Run one step that begins at `now`; return True when the page has ended.

        Raises:
            WouldBlock: The step would wait for the disk.
        """
        if page.deadline.has_passed(now):
            self._end(page, Shed(DEADLINE_PASSED))
            return True
        scan = page.scan
        try:
            is_finished = page.reader.advance(scan, scan.items_per_step, budget_s)
        except WouldBlock:
            raise
        except Exception as error:  # noqa: BLE001  # one page's failure is its own; `on_page` judges it
            self._end(page, error)
            return True
        if is_finished:
            self._end(page)
        else:
            scan.items_per_step = _items_per_step(scan.items_per_step, self._now() - now)
        return is_finished

    # --- steps in threads ---

    def _step_in_thread(self, page: _Page, *, is_long: bool) -> None:
        now = self._now()
        if page.deadline.has_passed(now):
            self._end(page, Shed(DEADLINE_PASSED))
            return
        stepped = partial(self._stepped, page, is_long, now)
        try:
            page.reader.advance_later(page.scan, STEP_ITEMS, stepped)
        except DiskBusy as error:
            self._end(page, error)
        else:
            self._long_in_threads += is_long

    def _stepped(
        self, page: _Page, is_long: bool, began: float, is_finished: bool | Exception
    ) -> None:
        """Take a page back from its thread."""
        self._long_in_threads -= is_long
        if is_long:
            took_s = self._now() - began
            self._cold.charge(page.table_id, took_s)
            self._long_threads_max = LONG_THREADS_MIN + int(took_s / THREAD_STEP_S)
            self._fill_threads()
        if isinstance(is_finished, Exception):
            self._end(page, is_finished)
        elif is_finished:
            self._end(page)
        else:
            self._queue(page)

    def _fill_threads(self) -> None:
        """Give threads to the long pages that wait for one, as far as they can wait for the disk side by side.

        Threads that compute compete with the loop for the interpreter's lock, and more of them add no speed. So
        there are `LONG_THREADS_MIN`, and another for each `THREAD_STEP_S` that the last step has taken.
        """
        while self._cold.tables and self._long_in_threads < self._long_threads_max:
            page = self._cold.next_in_turn().popleft()
            self._cold.charge(page.table_id, 0.0)
            self._step_in_thread(page, is_long=True)

    # --- turns of the loop ---

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._environment.call_soon(self._turn)

    def _turn(self) -> None:
        """Begin a new turn of the loop: waiting pages get their first step, and long ones a slice if it is due."""
        self._is_scheduled = False
        self._first_steps_s = 0.0
        if self._new.tables or self._long.tables:
            self._schedule()
        while self._new.tables and self._first_steps_s < SLICE_S:
            page, took_s = self._new.next_in_turn().popleft(), 0.0
            try:
                took_s = self._begin(page, self._now())
            finally:
                self._new.charge(page.table_id, took_s)
        if self._long.tables:
            self._waited_turns += 1
            now = self._now()
            waited_s = now - self._waiting_since
            if self._waited_turns >= TURNS_BETWEEN or waited_s >= WAIT_S_MAX:
                self._slice(now, now + min(max(STEP_S, waited_s / 2), LONG_SLICE_S))

    def _slice(self, now: float, until: float) -> None:
        """Step the long pages. A step that has begun in time is finished.

        Every second step of a table is its oldest page's. In plain rotation, pages that began together would end
        together, and small answers would wait behind all of them on the link and in the router.
        """
        while self._long.tables:
            pages = self._long.next_in_turn()
            table_id = pages[0].table_id
            self._was_oldest ^= {table_id}
            is_oldest = table_id in self._was_oldest
            place = pages.index(min(pages)) if is_oldest else 0
            page = pages[place]
            del pages[place]
            try:
                if not self._step(page, now, min(until - now, STEP_S)):
                    pages.insert(place if is_oldest else len(pages), page)
            except WouldBlock:
                self._cold.append(table_id, page)
                self._fill_threads()
            finally:
                began, now = now, self._now()
                self._long.charge(table_id, now - began)
            if now >= until:
                break
        self._waiting_since, self._waited_turns = now, 0


def _items_per_step(items: int, took_s: float) -> int:
    """Return the items of a page's next step, from those that its last one was allowed and the time that it took.

    A reader looks at the clock only after several items, which is too late under a costly filter. The number grows
    again, since a step is also slow when the system gives the processor to another process.
    """
    if took_s > 2 * STEP_S:
        return max(1, int(items * STEP_S / took_s))
    return min(2 * items, STEP_ITEMS) if took_s < STEP_S / 2 else items
