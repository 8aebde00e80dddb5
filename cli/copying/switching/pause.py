"""What a switch waits for and checks while the writers are stopped. All of it can be taken back."""

import threading
from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from cli.base.failures import CommandFailed, Stopped
from cli.client.endpoints import Endpoint
from cli.client.replicator_state import Key, StateTable
from cli.client.scanning import in_parallel
from cli.copying.comparing import comparison, results
from cli.copying.following.changes import value_of
from cli.copying.switching import sameness
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import Pair, read_row
from cli.copying.switching.quiet import Quiet

LOOK_S: Final = 0.1
"""Between two looks at the replicators' rows. The pause grows by half of it for each thing that it waits for."""
COMPARISONS: Final = 3
"""How often keys are compared before they count as different. An item that has just expired by a server's clock may
not have by ours."""
COMPARE_AGAIN_S: Final = 1.0
"""Between two of them. Times to live are whole seconds."""
TABLES_AT_ONCE: Final = 32

_T = TypeVar("_T")


def for_all(pairs: Sequence[Pair], work: Callable[[Pair], _T], endpoint: Endpoint) -> list[_T]:
    """Do work for many tables at once, so that their round trips do not add up. A failure stops the endpoint."""
    if len(pairs) <= 1:
        return [work(pair) for pair in pairs]
    return in_parallel(work, pairs, TABLES_AT_ONCE, [endpoint])


def await_all(
    pairs: Sequence[Pair],
    is_done: Callable[[Pair], bool],
    endpoint: Endpoint,
    until: float,
    failure: Callable[[Pair], str],
) -> None:
    """Return when one look finds every table done. Raises `CommandFailed` after the monotonic time `until`."""
    while not all(are_done := for_all(pairs, is_done, endpoint)):
        if endpoint.timing.monotonic_s() >= until:
            open_pairs = (pair for pair, done in zip(pairs, are_done, strict=True) if not done)
            raise CommandFailed("; ".join(map(failure, open_pairs)))
        sleep(endpoint, LOOK_S)


def sleep(endpoint: Endpoint, seconds: float) -> None:
    """Sleep by an endpoint's clock. Raises `Stopped`."""
    if endpoint.timing.wait(endpoint.stop, seconds):
        raise Stopped


def _look_again(
    tables: comparison.Comparison, result: results.Result, endpoint: Endpoint
) -> results.Result:
    """Compare the keys of a result again while some differ, and return the last result."""
    for _ in range(COMPARISONS - 1):
        # Findings name only the first differences. So many are no matter of time.
        if (
            not 0
            < result.different
            == sum(each.kind in results.DIFFERENCES for each in result.findings)
        ):
            break
        sleep(endpoint, COMPARE_AGAIN_S)
        result = tables.of_keys([each.key for each in result.findings])
    return result


class Pause:
    """The time from the writers' stop to the moment at which the new side may be written."""

    def __init__(
        self,
        old: Endpoint,
        new: Endpoint,
        pairs: Sequence[Pair],
        options: Options,
        say: Callable[[str], None],
    ) -> None:
        """Begin it: the writers have just stopped."""
        # The first failure sets this event, and the switch must still be able to give up.
        stop = threading.Event()
        self._old, self._new = (
            each.with_retries(options.timeout_s, stop=stop) for each in (old, new)
        )
        self._pairs = pairs
        self._options = options
        self._say = say
        self._timing = new.timing
        # A person may have taken long to stop the writers.
        self._for_all(lambda pair: pair.look(self._new, options.replicator))
        self._began_at = self._timing.monotonic_s()
        self._until = self._began_at + options.timeout_s
        self._quiets = {pair: Quiet(options.quiet_s, pair.writes, self._began_at) for pair in pairs}
        self._writes_before = {pair: pair.writes for pair in pairs}
        self._tokens: dict[Pair, str] = {}
        self._back_tokens: dict[Pair, str] = {}

    @property
    def seconds(self) -> float:
        """How long it has lasted."""
        return self._timing.monotonic_s() - self._began_at

    def run(self) -> None:
        """Return when the new side has every write, and no replicator runs in either direction.

        Raises:
            CommandFailed: That cannot be shown in time, or is not so.
        """
        # Its several requests overlap with the time for which the old side must be quiet.
        self._check(sameness.check_settings)
        self._await(self._is_quiet, self._why_not_quiet)
        compared = {pair: pair.row.state.last_keys for pair in self._pairs}
        counts = self._for_all(
            lambda pair: self._compare(pair, None if self._options.compares_all else compared[pair])
        )
        for pair, count in zip(self._pairs, counts, strict=True):
            verdict = (
                f"{count:,} compared, all equal" if count else "there was nothing new to compare"
            )
            self._say(f"{pair.new_name}: the last write has arrived; {verdict}")
        if not self._options.is_one_way:
            self._await(
                self._is_skipped, lambda pair: f"{pair.new_name}: the way back is not ready"
            )
            self._for_all(lambda pair: self._compare_written_at_new(pair, compared[pair]))
        self._end_replicators()
        self._check(sameness.check_definitions)

    def _check(self, check: Callable[[Endpoint, Endpoint, Pair, Options], None]) -> None:
        self._for_all(lambda pair: check(self._old, self._new, pair, self._options))

    def _for_all(self, work: Callable[[Pair], _T]) -> list[_T]:
        return for_all(self._pairs, work, self._new)

    def _await(self, is_done: Callable[[Pair], bool], failure: Callable[[Pair], str]) -> None:
        await_all(self._pairs, is_done, self._new, self._until, failure)

    def _is_quiet(self, pair: Pair) -> bool:
        row, quiet = pair.look(self._new, self._options.replicator), self._quiets[pair]
        now = self._timing.monotonic_s()
        had_writer = quiet.has_seen_writer
        quiet.see(now, pair.writes, is_drained=row.state.drained == self._tokens.get(pair))
        if quiet.has_seen_writer and not had_writer:
            self._say(
                f"{pair.old_name} at {self._old.url} is STILL BEING WRITTEN; waiting for that to end"
            )
        if quiet.should_ask(now):
            quiet.asked(now)
            self._tokens[pair] = StateTable(self._new).ask_to_drain(pair.new_name)
            if not self._options.is_one_way:
                # Both drains run at once. If this one is the proof, the replicator has made its last write.
                self._back_tokens[pair] = StateTable(self._old).ask_to_drain(pair.old_name)
        return quiet.is_quiet

    def _why_not_quiet(self, pair: Pair) -> str:
        text = f"{pair.old_name} at {self._old.url} has not become quiet in {self._options.timeout_s:g} s"
        if writes := pair.writes - self._writes_before[pair]:
            still_s = self._timing.monotonic_s() - self._quiets[pair].changed_at
            text += f": {writes:,} writes have arrived, the last {still_s:.0f} s ago"
        return (
            f"{text}. Stop all writers, also jobs and triggers. If they are stopped, see whether the follower"
            " keeps up, or raise --timeout"
        )

    def _is_skipped(self, pair: Pair) -> bool:
        """Return whether the positions for the way back lie behind what the replicator has copied."""
        pair.back.check()
        return read_row(self._old, pair.old_name).state.drained == self._back_tokens[pair]

    def _compare_written_at_new(self, pair: Pair, compared: Sequence[Key]) -> None:
        """Compare the keys that changed last at the new side. The way back would skip a stranger's write there."""
        known = set(map(value_of, compared))
        last_keys = read_row(self._old, pair.old_name).state.last_keys
        if keys := [key for key in last_keys if value_of(key) not in known]:
            self._compare(pair, keys)

    def _compare(self, pair: Pair, keys: Sequence[Key] | None) -> int:
        """Compare the items with these keys, or all, and return their number.

        Raises `CommandFailed` if any differ.
        """
        options = comparison.Options(
            parallel=self._options.replicator.parallel,
            lag_s=0,
            expiries=pair.expiries,
            gets_time_to_live=True,
        )
        tables = comparison.Comparison(
            self._old, self._new, (pair.old_name, pair.new_name), options
        )
        result = tables.of_tables() if keys is None else tables.of_keys(keys)
        count = result.compared
        result = _look_again(tables, result, self._new)
        if result.verdict is results.Verdict.EQUAL:
            return count
        for line in results.lines(result):
            self._say(line)
        self._check_still(pair)
        raise CommandFailed(
            f"{pair.new_name} differs between the sides. Find out who else writes to it, and then run"
            " quorate compare --repair"
        )

    def _end_replicators(self) -> None:
        """End the replicators of both directions, and wait until none has a write or a read under way.

        A replicator that still ran could apply an expiry of the old side to an item that a client has renewed, or
        skip a client's write.
        """
        self._for_all(self._check_still)
        self._for_all(lambda pair: StateTable(self._new).ask_to_end(pair.new_name))

        def has_ended(pair: Pair) -> bool:
            pair.look(self._new, self._options.replicator)
            return pair.has_ended

        self._await(has_ended, lambda pair: f"the follower of {pair.new_name} does not end")
        for pair in self._pairs:
            self._check_still(pair)
        self._for_all(lambda pair: pair.back.stop())
        for pair in self._pairs:
            pair.back.check()

    def _check_still(self, pair: Pair) -> None:
        """Raise `CommandFailed` if a write has arrived since the stream was found quiet, or may yet arrive."""
        if not pair.has_ended:
            pair.look(self._new, self._options.replicator)
        if pair.writes != self._quiets[pair].writes:
            raise CommandFailed(
                f"{pair.old_name} at {self._old.url} is still being written: a write arrived after it had been"
                " quiet. Stop all writers, also jobs and triggers, or raise --quiet-for"
            )
        pair.check_none_skipped()
        if not self._options.ignores_unanswered:
            pair.check_answered()
