"""How far the copy of a live table is. Its job stores this, so that another admin can go on from there. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from catalog.rows import JobRow
from proto.wire.copy_messages import CopyReport

_SCANNED: Final = "done"


@dataclass(frozen=True, slots=True)
class Progress:
    """What the target has of the source.

    Attributes:
        positions: By group of the source, the feed position up to which its changes are in the target. Empty
            before the copy has begun.
        scan_from: The key, without its keyspace, from which items are still to be scanned; None if there are none.
        sweeps: Whether the target may have items that the source has lost without a record. The scan then deletes
            them. Where keys are translated, it first goes through the target alone, and deletes all.
    """

    positions: Mapping[int, int]
    scan_from: bytes | None = b""
    sweeps: bool = False

    def args(self) -> dict[str, str | int]:
        """Return the arguments in which a job stores this."""
        return {
            "positions": " ".join(f"{group}:{at}" for group, at in sorted(self.positions.items())),
            "scan_from": _SCANNED if self.scan_from is None else self.scan_from.hex(),
            "sweeps": int(self.sweeps),
        }

    def has_all(self, reports: Mapping[int, CopyReport]) -> bool:
        """Return whether the target has all that the source had when its partitions reported."""
        return self.scan_from is None and all(
            self.positions.get(group, -1) >= report.position for group, report in reports.items()
        )


FROM_THE_START: Final = Progress({}, sweeps=True)
"""The progress of a copy into partitions of which nothing is known."""


def stored_progress(job: JobRow) -> Progress:
    """Return the progress that a job has stored."""
    pairs = (each.split(":") for each in str(job.args.get("positions", "")).split())
    scan_from = str(job.args.get("scan_from", ""))
    return Progress(
        {int(group): int(at) for group, at in pairs},
        None if scan_from == _SCANNED else bytes.fromhex(scan_from),
        bool(job.args.get("sweeps")),
    )


def begun(reports: Mapping[int, CopyReport], *, sweeps: bool) -> Progress:
    """Return the progress of a copy that begins now. Its scan will see all that the feeds have so far."""
    return Progress({group: report.position for group, report in reports.items()}, sweeps=sweeps)


def followed(progress: Progress, reports: Mapping[int, CopyReport]) -> Progress | None:
    """Return the progress with the children of splits whose turn has come; None if changes are lost.

    A child's changes follow those that its parent had before the split. Changes are lost if a feed was cut because
    the copy had stalled for too long, or if a recovery has set a partition back or replaced it.
    """
    positions = dict(progress.positions)
    waiting: set[int] = set()
    # A child has a higher group than its parent, so the parent is looked at first.
    for group, report in sorted(reports.items()):
        position = positions.get(group)
        if position is None and group not in waiting:
            return None
        if position is not None and not report.trimmed <= position <= report.position:
            return None
        for child in (each.group for each in report.children if each.group not in positions):
            split_position = reports[child].split_position
            if position is not None and position >= split_position:
                # Probe: a copy follows a split of its source.
                positions[child] = split_position
            else:
                waiting.add(child)
    return replace(progress, positions=positions) if positions.keys() <= reports.keys() else None
