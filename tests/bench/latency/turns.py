"""The turns of the servers' event loops, and what the long ones ran. It needs `cc`, and Linux with glibc."""

import os
import subprocess
import tempfile
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from unittest import mock

LONG_S = 0.005
_INJECTED = Path(__file__).with_name("injected")


class Span(NamedTuple):
    """Two times of `time.monotonic`, which all processes share."""

    began: float
    ended: float

    @property
    def seconds(self) -> float:
        return self.ended - self.began


class Turn(NamedTuple):
    """What a loop did between two looks at its sockets.

    Attributes:
        cpu_s: Of the loop's thread.
        stacks: Seconds of that CPU time by stack, innermost frame first. It is empty unless stacks are sampled.
    """

    span: Span
    cpu_s: float
    stacks: Counter[str]


class Loop(NamedTuple):
    """The number of a loop's turns, and some of them: all that took a millisecond or more."""

    count: int
    turns: list[Turn]


class Recorder:
    """Reads the files of the processes that `recording` has given the recorder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def _lines(self, name: str) -> list[str]:
        # The last line may be unfinished.
        return (self._folder / name).read_text().split("\n")[:-1]

    def loop_of(self, pid: int, spans: Sequence[Span]) -> Loop:
        """Return the turns of a process that overlap the spans."""
        lines = [tuple(map(float, each.split())) for each in self._lines(f"{pid}.turns")]
        samples = []
        if (self._folder / f"{pid}.stacks").exists():
            split = (each.split(" ", 2) for each in self._lines(f"{pid}.stacks"))
            samples = [(float(at), float(cpu), stack) for at, cpu, stack in split]
        count, turns = 0, []
        for span in spans:
            within = [each for each in lines if each[2] > span.began and each[1] < span.ended]
            count += round(within[-1][0] - within[0][0]) + 1 if within else 0
            for _, began, ended, began_cpu, ended_cpu in within:
                stacks, last = Counter[str](), began_cpu
                first, end = (bisect_left(samples, (each,)) for each in (began, ended))
                for _, cpu, stack in samples[first:end]:
                    stacks[stack] += cpu - last
                    last = cpu
                turns.append(Turn(Span(began, ended), ended_cpu - began_cpu, stacks))
        return Loop(count, turns)


@contextmanager
def recording(*, has_stacks: bool) -> Iterator[Recorder]:
    """Build the recorder, and give it to the processes that are started within the block."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-recorder-") as built,
        # In memory, so that no loop waits for a disk on the recorder's account.
        tempfile.TemporaryDirectory(prefix="quorate-turns-", dir="/dev/shm") as folder,
    ):
        library = f"{built}/recorder.so"
        build = ["cc", "-O2", "-shared", "-fPIC", "-o", library, _INJECTED / "recorder.c", "-ldl"]
        subprocess.run(build, check=True)
        variables = {"LD_PRELOAD": library, "RECORDED_TURNS": folder}
        if has_stacks:
            variables |= {"RECORDED_STACKS": "1", "PYTHONPATH": str(_INJECTED)}
        with mock.patch.dict(os.environ, variables):
            yield Recorder(Path(folder))
