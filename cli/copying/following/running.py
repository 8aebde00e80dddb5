"""Runs `quorate copy --follow`: one replicator for each table, with the display and the metrics."""

import signal
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from types import MappingProxyType
from typing import Final, TextIO

from cli.base.escaping import printable
from cli.base.failures import EXIT_INCOMPLETE, CommandFailed, Stopped
from cli.base.progress import ProgressLine
from cli.base.signals import EXIT_INTERRUPTED, handling_stop_signals
from cli.client.endpoints import Endpoint
from cli.client.keys import key_text
from cli.client.replicator_state import Phase, StateTable
from cli.copying.following.display import Display
from cli.copying.following.failures import LeaseHeld
from cli.copying.following.lease import await_free
from cli.copying.following.options import Options
from cli.copying.following.replicator import Replicator
from cli.copying.following.watching import Watch
from datamodel.plurals import counted

SHOW_S: Final = 0.5
"""Between two looks at the replicators' progress."""


def follow(
    source: Endpoint,
    target: Endpoint,
    names: Sequence[tuple[str, str]],
    options: Options,
    out: TextIO,
    fail: Callable[[str], None],
    environment: Mapping[str, str] = MappingProxyType({}),
    metrics: str = "",
    *,
    is_plan_only: bool = False,
    watch: Callable[[Endpoint, Endpoint, tuple[str, str], Options], Watch] | None = None,
) -> int:
    """Follow tables, given by their names at both sides, and return the exit code.

    It is 0 when the switch has ended all of them, 1 when one has failed, which stops all, and `EXIT_INTERRUPTED`
    after a signal or the source's `stop`. With skipped items, `EXIT_INCOMPLETE` takes the place of the first and
    the last. `fail` gets the reasons. `watch` makes each replicator's.
    """
    if not is_plan_only:
        source, target = source.outlasting_outages(), target.outlasting_outages()
    is_terminal = out.isatty() and environment.get("TERM") != "dumb"
    display = Display(progress := ProgressLine(out, source.timing.monotonic_s, is_terminal))
    replicators = {
        new: Replicator(
            source,
            target,
            (old, new),
            options,
            partial(display.say, new),
            environment,
            watch(source, target, (old, new), options) if watch else None,
        )
        for old, new in names
    }
    try:
        with ExitStack() as stack:
            stack.enter_context(_stopping_on_signals(source.stop))
            stack.callback(progress.keep)
            # All tables are checked before any is written.
            for name, replicator in replicators.items():
                for line in replicator.inspect():
                    display.say(name, line)
            if is_plan_only:
                return 0
            if metrics:
                from cli.copying.following.metrics import serve_metrics  # slow to import

                display.say("metrics", stack.enter_context(serve_metrics(metrics, replicators)))
            failures = _run_all(replicators, display, source)
    except CommandFailed as error:
        failures = [str(error)]
    except Stopped:
        failures = []
    skipped = {name: keys for name, each in replicators.items() if (keys := each.skipped_keys())}
    for name, keys in skipped.items():
        fail(f"{name}: has skipped {counted(len(keys), 'item')}: {' '.join(map(key_text, keys))}")
    for failure in failures:
        fail(failure)
    if failures:
        return 1
    if all(each.progress().phase is Phase.ENDED for each in replicators.values()):
        return EXIT_INCOMPLETE if skipped else 0
    fail("stopped; the same command resumes")
    return EXIT_INCOMPLETE if skipped else EXIT_INTERRUPTED


def forget(target: Endpoint, names: Sequence[str], options: Options, out: TextIO) -> None:
    """Remove the stored state of the target's tables, and leave their items. Raises `CommandFailed`."""
    states = StateTable(target)
    for name in names:
        row = await_free(states, name, target.timing, target.stop, options.intervals.look_s)
        if row is not None and not states.remove(name, row):
            raise LeaseHeld(f"another follower is running for {name}: stop it first")
        done = "no state is stored" if row is None else "its state is removed; its items stay"
        print(f"{printable(name)}: {done}", file=out)


def _run_all(
    replicators: Mapping[str, Replicator], display: Display, source: Endpoint
) -> list[str]:
    """Run the replicators to their ends, and return the messages of those that have failed."""
    with ThreadPoolExecutor(len(replicators)) as pool:
        runs = {name: pool.submit(each.run) for name, each in replicators.items()}
        try:
            is_running = True
            while is_running:
                is_running = bool(wait(runs.values(), SHOW_S).not_done)
                tables = {name: each.progress() for name, each in replicators.items()}
                begun = {name: each for name, each in tables.items() if each.current_at}
                display.show(begun, source.timing.monotonic_s())
        except BaseException:
            source.stop.set()
            raise
    failures = []
    for name, run in runs.items():
        try:
            run.result()
        except CommandFailed as error:
            failures.append(f"{name}: {error}")
    return failures


def _stopping_on_signals(stop: threading.Event) -> AbstractContextManager[None]:
    """Let Ctrl-C and SIGTERM set `stop`, so that replicators store their positions and free their leases."""

    def on_signal(number: int, _frame: object) -> None:
        signal.signal(number, signal.SIG_DFL)  # a second one ends the process at once
        # Not set here: the interrupted code may hold the event's lock.
        threading.Thread(target=stop.set).start()

    return handling_stop_signals(on_signal)
