"""Extends a window's stored progress over the time in which its table had no changes. Pure.

The admin writes no progress for an idle table. It notes the later time in a `Window`, with a hash of the feed
positions. That time applies only to progress with the same positions, so older progress never passes for it.
"""

from hashlib import blake2b
from typing import Final

import msgspec
from msgspec.structs import replace

from catalog.backups.rows import Window
from runtime.archive.formats import Progress

PROGRESS_AGE_US_MAX: Final = 3_600_000_000
"""An idle table's progress is written again when it is this old, for the sweeper."""


def positions_of(progress: Progress) -> str:
    """Return a hash of the partitions and of how far the store has their feeds."""
    positions = [(each.group, each.archived.position) for each in progress.partitions]
    return blake2b(msgspec.msgpack.encode(positions), digest_size=8).hexdigest()


def extended(progress: Progress, window: Window | None) -> Progress:
    """Return the progress with the window's latest time, if that is later and nothing has changed in between."""
    if (
        window is None
        or window.latest_us <= progress.latest_us
        or window.positions != positions_of(progress)
    ):
        return progress
    partitions = []
    for each in progress.partitions:
        closed_us = max(each.archived.closed_us, window.latest_us)
        partitions.append(replace(each, archived=replace(each.archived, closed_us=closed_us)))
    return Progress(partitions, progress.earliest_us, window.latest_us)
