"""The words in which the commands and the console show long work. Pure."""

from typing import NamedTuple

from datamodel.formatting import duration, size
from proto.admin_pb2 import Work


class ShownWork(NamedTuple):
    """One row about a piece of long work."""

    kind: str
    subject: str
    done: str
    time_left: str


def share_of(work: Work) -> float:
    """Return how much of the work is done, from 0 to 1."""
    return work.done / max(work.total, 1)


def show_work(work: Work) -> ShownWork:
    """Put a piece of work into words."""
    owner = "/".join(filter(None, (work.table_name, work.index_name)))
    subject = owner or work.node_name
    if work.HasField("group"):
        place = f"{'to' if work.kind == 'move' else 'on'} {work.node_name}"
        subject = f"group {work.group} {owner or '(catalog)'} {place}"
    amount = f"{work.done:,} of {work.total:,} {work.unit}"
    if work.unit == "bytes":
        amount = f"{size(work.done)} of {size(work.total)}"
    time_left = "unknown"
    if work.HasField("seconds_left"):
        left_s = max(work.seconds_left, 1)
        time_left = duration(left_s) if left_s >= 120 else f"{left_s:.0f} s"
    done = f"{100 * work.done // max(work.total, 1)} %, {amount}"
    return ShownWork(work.kind.replace("_", "-"), subject, done, time_left)
