"""Turns rounds into figures, and those into the lines of tables."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from tests.bench.frame import percentile
from tests.bench.latency.clients import GET, PUT
from tests.bench.latency.rounds import Round
from tests.bench.latency.turns import LONG_S, Loop

LATENCY_HEADING = (
    "Beside", "Get p50, ms", "Get p99, ms", "Put p50, ms", "Put p99, ms", "Longest turn of each node; router, ms",
    "Turns over 5 ms", "All turns", "Job, s", "Requests in a round", "Failed", "Generator late, p99, ms",
)  # fmt: skip
DURATION_HEADING = ("Job", "Alone, s", "Beside clients, s", "Before, alone, s", "Alone ÷ before")
CAPACITY_HEADING = ("Requests a second", "Today", "Before", "Today ÷ before")
PROFILED_FROM_S = 0.002
Latencies = dict[tuple[str, int], float]
"""Milliseconds, by the kind of request and the percentile."""


def latencies_of(rounds: Sequence[Round]) -> Latencies:
    """Return the medians of the rounds' percentiles."""
    found = {}
    for kind in (GET, PUT):
        by_round = [[each.latency_s for each in one.samples if each.kind == kind] for one in rounds]
        if by_round := list(filter(None, by_round)):
            found |= {
                (kind, percent): 1e3 * median(percentile(each, percent) for each in by_round)
                for percent in (50, 99)
            }
    return found


def job_seconds(rounds: Sequence[Round]) -> float:
    """Return the median of the times for which a job was seen to run."""
    return median(span.seconds for each in rounds for span in each.spans)


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}"


def _by_loop(cells: list[str]) -> str:
    return f"{', '.join(cells[:-1])}; {cells[-1]}"


def latency_line(
    name: str, rounds: Sequence[Round], quiet: Latencies, loops: Mapping[str, Loop]
) -> list[object]:
    """Return the cells of a row. The last of `loops` is the router's."""
    own, cells = latencies_of(rounds), []
    for key in ((GET, 50), (GET, 99), (PUT, 50), (PUT, 99)):
        ratio = f" ({own[key] / quiet[key]:.1f}×)" if quiet and key in own else ""
        cells.append(_number(own[key]) + ratio if key in own else "")
    cpu_s = [[each.cpu_s for each in loop.turns] for loop in loops.values()]
    late_s = median(percentile([each.late_s for each in one.samples], 99) for one in rounds)
    return [
        name,
        *cells,
        _by_loop([_number(1e3 * max(each, default=0)) for each in cpu_s]),
        _by_loop([str(sum(one > LONG_S for one in each)) for each in cpu_s]),
        f"{sum(each.count for each in loops.values()):,}",
        f"{job_seconds(rounds):.2f}",
        f"{median(len(each.samples) for each in rounds):,.0f}",
        sum(each.latency_s == math.inf for one in rounds for each in one.samples),
        _number(1e3 * late_s),
    ]


def compared(today: Sequence[float], before: Sequence[float], digits: int) -> list[str]:
    """Return the medians of two commits, and the median and range of the ratios of their paired turns."""
    if not before:
        return [f"{median(today):,.{digits}f}", "", ""]
    ratios = [ours / theirs for ours, theirs in zip(today, before, strict=True)]
    medians = (f"{median(each):,.{digits}f}" for each in (today, before))
    return [*medians, f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"]


def _stack_lines(stacks: Counter[str], count: int) -> Iterator[str]:
    for stack, seconds in stacks.most_common(count):
        yield f"    {1e3 * seconds:6.1f} ms  {' < '.join(stack.split())}"


def profile(loops: Mapping[str, Loop], count: int) -> Iterator[str]:
    """Yield lines on what the longest turns ran, and on the frames in which all turns over 2 ms spent most."""
    turns = sorted(
        ((turn, name) for name, loop in loops.items() for turn in loop.turns),
        key=lambda each: -each[0].cpu_s,
    )
    for turn, name in turns[:count]:
        yield f"  {name}: {1e3 * turn.cpu_s:.1f} ms of CPU in {1e3 * turn.span.seconds:.1f} ms"
        yield from _stack_lines(turn.stacks, 4)
    for name, loop in loops.items():
        long = [each for each in loop.turns if each.cpu_s > PROFILED_FROM_S]
        total_ms = 1e3 * sum(each.cpu_s for each in long)
        yield f"  {name}: {len(long)} turns over 2 ms took {total_ms:.0f} ms of CPU, of which"
        frames = Counter[str]()
        for turn in long:
            for stack, seconds in turn.stacks.items():
                frames[" ".join(stack.split()[:4])] += seconds
        yield from _stack_lines(frames, count)
