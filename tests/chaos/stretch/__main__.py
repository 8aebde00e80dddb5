"""Break three regions under load, convert a table back and forth, then give a verdict.

The regions and their stretch cluster are real processes, with unequal delays between them and clocks that are off.
Clients in all three regions use strong tables at once, and never retry. After each round the history of each item
must be linearizable, transactions serialisable, and no acknowledged write missing. A region that is cut off must
acknowledge no write, and serve eventual reads. No process may log a traceback. Times are reported beside their
targets, and decide nothing: they depend on the machine.

Each fault must be seen to take effect: a cut holds data back, a killed region answers nobody, no write is faster
than the delays allow, every process reads its wrong clock, and a conversion is still under way when it is struck.

Exit status: 0 when all of that holds, 1 when it does not, 3 when some histories could not be decided.
"""

import argparse
import itertools
import random
import shutil
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Final

from runtime.settings.flags import whole_number
from tests.chaos.__main__ import end_once
from tests.chaos.stretch.installation import PAIRS, ROUND_TRIPS_MS, far_apart, tracebacks
from tests.chaos.stretch.rounds import KINDS, TARGETS_S, Round, Rounds
from tests.support.strong_tables import REGIONS

CLOCK_ERRORS_S: Final = (0.0, 4.0, -3.0)
"""By how much the regions' wall clocks are wrong: by more than any lease or timeout, so none may depend on them."""
STALL_S: Final = 0.2
"""A longer stall of the proxy is reported, since it may explain a time that misses its target."""


def parse(argv: list[str]) -> argparse.Namespace:
    """Return the flags."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.chaos.stretch",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="rounds:\n"
        + "\n".join(f"  {name:17} {kind.__doc__}" for name, kind in KINDS.items()),
    )
    parser.add_argument("rounds", nargs="*", metavar="ROUND", help="play just these, in this order")
    parser.add_argument(
        "--seconds",
        type=whole_number(1, 7 * 86_400),
        default=300,
        help="without a ROUND: begin rounds of all kinds for so long (300)",
    )
    parser.add_argument(
        "--seed", type=int, default=0, help="chooses rounds and victims; 0 picks one"
    )
    options = parser.parse_args(argv)
    if unknown := [name for name in options.rounds if name not in KINDS]:
        parser.error(f"no such round: {', '.join(unknown)}")
    return options


def order(seconds: float, chance: random.Random) -> Iterator[str]:
    """Yield the kinds of rounds, each once before any comes again, until the time is over."""
    end = time.monotonic() + seconds
    # A conversion comes twice in seven, so that both directions get their turns without a fault.
    turns = (chance.sample([*KINDS, "convert"], len(KINDS) + 1) for _ in itertools.count())
    return itertools.takewhile(
        lambda _: time.monotonic() < end, itertools.chain.from_iterable(turns)
    )


def report(rounds: list[Round], seconds: float) -> int:
    """Print the times and the verdict. Return the exit status."""
    times: defaultdict[str, list[float]] = defaultdict(list)
    for played in rounds:
        for name, taken_s in played.times_s.items():
            times[name].append(taken_s)
    print(f"\n{'':50} {'rounds':>6} {'median':>8} {'longest':>8} {'target':>7}")
    for name, taken in sorted(times.items()):
        line = f"{name:50} {len(taken):6} {median(taken):6.2f} s {max(taken):6.2f} s"
        if target_s := TARGETS_S.get(name):
            missed = sum(each > target_s for each in taken)
            line += f" {target_s:5.0f} s{f'  MISSED in {missed}' if missed else ''}"
        print(line)
    counts = sum((played.counts for played in rounds), Counter())
    checked = " and ".join(f"{count} {kind}" for kind, count in counts.items())
    print(f"\n{len(rounds)} rounds in {seconds / 60:.1f} minutes; {checked} checked")
    violations = [text for played in rounds for text in played.violations]
    undecided = [f"not decided: {text}" for played in rounds for text in played.undecided]
    verdict = "linearizable, transactions serialisable, no acknowledged write missing"
    if violations or undecided:
        verdict = "VIOLATIONS" if violations else "no violation found, but not all was decided"
    print(f"verdict: {verdict}", *violations, *undecided, sep="\n  ")
    return 1 if violations else 3 if undecided else 0


def main(argv: list[str]) -> int:
    """Run the rounds. Return the exit status."""
    options = parse(argv)
    seed = options.seed or random.SystemRandom().randrange(1, 1 << 30)
    chance = random.Random(seed)
    clocks_s = dict(zip(REGIONS, chance.sample(CLOCK_ERRORS_S, len(REGIONS)), strict=True))
    directory = Path(tempfile.mkdtemp(prefix="quorate-chaos-"))
    print(f"seed {seed}; data and logs are in {directory}, and stay unless all holds")
    print(
        "round trips:",
        ", ".join(f"{a} - {b} {ms} ms" for (a, b), ms in zip(PAIRS, ROUND_TRIPS_MS, strict=True)),
    )
    print("clocks:", ", ".join(f"{name} {s:+.0f} s" for name, s in clocks_s.items()), flush=True)
    end_once()
    rounds: list[Round] = []
    with far_apart(directory, ROUND_TRIPS_MS, clocks_s) as installation:
        installation.ask_proxy("longest_stall")  # that of the start
        began, player = time.monotonic(), Rounds(installation, chance)
        for name in options.rounds or order(options.seconds, chance):
            try:
                played = KINDS[name](player)
            except AssertionError as error:
                # A wait was in vain, or a fault had no effect. No round can follow.
                causes = filter(None, (error.__context__, error))  # clients hang after the first
                rounds.append(Round(violations=[f"{name}: {cause}" for cause in causes]))
                break
            rounds.append(played)
            lines = [f"{taken_s:5.2f} s: {what}" for what, taken_s in played.times_s.items()]
            if (stall_s := installation.ask_proxy("longest_stall")) > STALL_S:
                lines.append(f"{stall_s:5.2f} s: the machine stalled all links in this round")
            lines += [f"VIOLATION {text}" for text in played.violations]
            print(
                f"{time.monotonic() - began:5.0f} s  {played.did}",
                *lines,
                sep="\n         ",
                flush=True,
            )
        rounds[-1].violations += tracebacks(directory)
        status = report(rounds, time.monotonic() - began)
    if not status:
        shutil.rmtree(directory)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
