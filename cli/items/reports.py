"""What `quorate items` prints, and its exit codes. Pure."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from cli.client.keys import key_text
from cli.items.jobs import Job, RefusedItem
from cli.items.previewing import Example
from cli.items.reading import Counts
from cli.items.tasks import COUNT
from datamodel.formatting import iso_time

EXIT_FAILED: Final = 1
EXIT_NOT_WRITTEN: Final = 3
EXIT_SOME_REFUSED: Final = 4
EXAMPLE_CHARACTERS_MAX: Final = 200
"""The most that an example shows of an item's attributes, before and again after. `--json` has all."""


@dataclass(slots=True)
class Report:
    """What a run has found and done. It is filled as the run goes, so that a failure can show it too.

    Attributes:
        job: The name of the stored job; empty if there is none.
        counts: Those of the whole job, earlier runs included. After a failure, one more batch of each segment may
            have been written.
        unsettled: The items of those batches, as far as they are known.
        is_complete: Whether every segment was read to its end.
        was_finished: Whether the job was finished before this run, which has then written nothing.
        matching_now: For a deletion that had nothing left to do, the items that match all the same.
        failure: Why the run has stopped early.
    """

    table: str
    action: str
    is_dry_run: bool
    job: str = ""
    counts: Counts = field(default_factory=Counts)
    unsettled: int = 0
    is_complete: bool = False
    was_finished: bool = False
    matching_now: int | None = None
    refused: list[RefusedItem] = field(default_factory=list)
    examples: list[Example] = field(default_factory=list)
    failure: str = ""

    @property
    def exit_code(self) -> int:
        """The exit code. It is 0 only if all was read, and no matching item is left to be written."""
        if self.failure or not self.is_complete:
            return EXIT_FAILED
        if self.is_dry_run:
            return EXIT_NOT_WRITTEN if self.counts.matched > self.counts.unchanged else 0
        return EXIT_SOME_REFUSED if self.counts.refused else 0

    def as_json(self) -> str:
        """Return the report as one JSON object."""
        members = {
            "table": self.table,
            "action": self.action,
            "job": self.job or None,
            "dry_run": self.is_dry_run,
            "complete": self.is_complete,
            "finished_earlier": self.was_finished,
            "matching_now": self.matching_now,
            **msgspec.to_builtins(self.counts),
            "refused_items": msgspec.to_builtins(self.refused),
            "examples": msgspec.to_builtins(self.examples),
            "failure": self.failure or None,
        }
        return json.dumps(members)

    def lines(self) -> Iterator[str]:
        """Yield the report for people. They must be escaped. A complete count is the bare number, for scripts."""
        counts = self.counts
        if self.action == COUNT:
            if self.is_complete:
                yield str(counts.matched)
            return
        for example in self.examples:
            yield f"would {self.action} {key_text(example.key)}{_change(example)}"
        verb = "would be refused" if self.is_dry_run else "refused"
        for each in self.refused:
            yield f"{verb} {key_text(each.key)}: {each.reason}"
        if self.is_dry_run and self.is_complete:
            due = counts.matched - counts.unchanged
            unchanged = f", {_unchanged(counts)}" if counts.unchanged else ""
            refused = f", and {counts.refused:,} would be refused" if counts.refused else ""
            yield (
                f"{self.table}: {due - counts.refused:,} of the {counts.read:,} items read would be"
                f" {self.action}d{unchanged}{refused}. Nothing was written"
                + (": add --yes" if due else "")
            )
        elif self.is_complete:
            yield f"{self.table}: {outcome_text(self.action, counts)}"
        elif (counts.matched or self.unsettled) and not (self.is_dry_run or self.was_finished):
            more = f"; up to {self.unsettled:,} more were sent" if self.unsettled else ""
            yield f"{self.table}: not finished; so far {outcome_text(self.action, counts)}{more}"


def outcome_text(action: str, counts: Counts) -> str:
    """Return what a job has done, in words."""
    if action == COUNT:
        return f"{counts.matched:,} counted"
    parts = [f"{counts.written:,} {action}d"]
    if counts.unconfirmed:
        parts[0] += (
            f" ({counts.unconfirmed:,} unconfirmed: sent, and found done after an interruption)"
        )
    if counts.unchanged:
        parts.append(_unchanged(counts))
    if counts.skipped:
        parts.append(f"{counts.skipped:,} skipped (gone or no longer matching)")
    if counts.refused:
        parts.append(f"{counts.refused:,} refused")
    return ", ".join(parts)


def job_line(job: Job, counts: Counts) -> str:
    """Return a stored job in one line."""
    state = f"finished {iso_time(job.finished_at)}" if job.finished_at else "not finished"
    return (
        f"{job.name}: started {iso_time(job.started_at)}, {state}; {outcome_text(job.action, counts)};"
        f" {job.summary}"
    )


def job_members(job: Job, counts: Counts) -> dict[str, Any]:
    """Return a stored job for JSON."""
    return {
        "job": job.name,
        "action": job.action,
        "expressions": job.summary,
        "started_at": iso_time(job.started_at),
        "finished_at": iso_time(job.finished_at) if job.finished_at else None,
        **msgspec.to_builtins(counts),
    }


def _unchanged(counts: Counts) -> str:
    return f"{counts.unchanged:,} left alone (the function returned None or the same item)"


def _change(example: Example) -> str:
    if example.before is None or example.after is None:
        return ""
    return f": {_cut(key_text(example.before))} -> {_cut(key_text(example.after))}"


def _cut(text: str) -> str:
    return text if len(text) <= EXAMPLE_CHARACTERS_MAX else f"{text[:EXAMPLE_CHARACTERS_MAX]}..."
