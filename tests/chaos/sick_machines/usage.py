"""What the processes of a soak use, and whether that is flat after the first third of the run."""

import re
import threading
import time
from pathlib import Path
from statistics import fmean, median

from tests.bench.sizes.meters import space_bytes

MEMORY, FILES, DISK = "MB of memory", "open files", "MB on disk"
SAMPLE_S = 1.0
"""Memory and disk rise and fall with each checkpoint and log segment, so a mean needs many samples of each."""
JUDGED_FROM_S = 1200
"""A third must hold the five minutes between two collections of the engine's garbage, and several log segments."""
GROWTH_MAX = 0.05
"""What means may differ by without a leak: a part of a log segment, and of the engine's garbage and tokens."""
MORE_FILES_MAX = 3
"""The engine keeps each table file open, and their number varies."""


def averages(samples):
    """Return each figure's average in the middle third and in the last third of the samples.

    Of open files it is the median, which ignores a crowd's connections. The others get their mean: the log's space
    is allocated in large steps, between which a median would jump.
    """
    third = max(len(samples) // 3, 1)
    thirds = samples[-2 * third : -third] or samples, samples[-third:]
    return {
        key: [(median if key[1] == FILES else fmean)(each[key] for each in some) for some in thirds]
        for key in samples[0]
    }


def growth(samples):
    """Name the figures that were not flat."""
    return [
        f"{process}: {figure} went on growing, from {before:.1f} to {last:.1f}"
        for (process, figure), (before, last) in averages(samples).items()
        if last - before > (MORE_FILES_MAX if figure == FILES else GROWTH_MAX * before)
    ]


class Usage:
    """Samples processes, as the kernel sees them, from now until `violations` is called."""

    def __init__(self, pids, directories):
        """Both are by the name of the process."""
        self._pids, self._directories = pids, directories
        self._samples, self._failures = [], []
        self._began, self._is_judged = time.monotonic(), False
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self):
        try:
            while not self._samples or not self._is_over.wait(SAMPLE_S):
                sample = {}
                for name, figure, value in self._figures():
                    # An admin grows when it first takes the lease, which may be late in the run.
                    key = re.sub(r"^admin-\d+", "the larger admin", name), figure
                    sample[key] = max(value, sample.get(key, 0))
                self._samples.append(sample)
        except (OSError, IndexError) as error:  # one that has ended has no folder, or no memory
            self._failures.append(f"a process could no longer be measured: {error!r}")

    def _figures(self):
        for name, pid in self._pids.items():
            own = Path(f"/proc/{pid}")
            resident_kb = int((own / "status").read_text().partition("RssAnon:")[2].split()[0])
            yield name, MEMORY, resident_kb / 1000
            yield name, FILES, len(list((own / "fd").iterdir()))
        for name, directory in self._directories.items():
            yield name, DISK, space_bytes(directory) / 1e6

    def violations(self):
        """End the sampling, and return what went on growing."""
        self._is_over.set()
        self._thread.join()
        self._is_judged = time.monotonic() - self._began >= JUDGED_FROM_S
        return self._failures or (growth(self._samples) if self._is_judged else [])

    def __str__(self):
        verdict = "" if self._is_judged else f", NOT JUDGED in under {JUDGED_FROM_S // 60} minutes"
        lines = (
            f"  {process}: {figure} {before:.1f}, {last:.1f} ({last / before - 1:+.1%})"
            for (process, figure), (before, last) in sorted(averages(self._samples).items())
        )
        return "\n".join([f"in the middle and in the last third of the run{verdict}:", *lines])
