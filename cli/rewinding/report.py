"""What a rewind would do or has done: its counts, its text, its JSON and its exit code."""

import json
import shlex
import threading
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from cli.base.escaping import printable
from cli.client.keys import key_text
from cli.rewinding.choices import Choice
from cli.rewinding.deciding import WRITES, Outcome
from cli.rewinding.history.differences import differences
from cli.rewinding.history.report import difference_lines
from cli.rewinding.starts import Start
from datamodel.formatting import iso_time_ms
from datamodel.items.items import Item

EXIT_FAILED: Final = 1
EXIT_NOT_ALL: Final = 3
"""Every item was dealt with, but some are not put back, or nothing has changed of what was named."""
EXAMPLES_MAX: Final = 3
"""Examples of each kind of write, and differences of each example. All together fit about one screen."""
KEYS_SHOWN_MAX: Final = 20
"""Keys of each kind that the text lists. The JSON has all."""

_WORDS: Final = {
    Outcome.CHANGED: ("would be changed", "changed"),
    Outcome.BROUGHT_BACK: ("would be brought back", "brought back"),
    Outcome.DELETED: ("would be deleted", "deleted"),
    Outcome.BACK_ALREADY: ("put back already",) * 2,
    Outcome.EXPIRED: ("not brought back: their time to live has passed",) * 2,
    Outcome.LEFT_ALONE: ("would be left alone: written after {}", "left alone: written after {}"),
    Outcome.UNPROVEN: ("unproven: this region may lack their versions of that time",) * 2,
    Outcome.REFUSED: ("would be refused", "refused"),
    Outcome.CHANGED_REPEATEDLY: (
        "not put back: changed several times, perhaps also by good writes",
    )
    * 2,
    Outcome.CREATED_OR_DELETED: ("not put back: the whole item was created or deleted",) * 2,
}
_ATTRIBUTE_WORDS: Final = _WORDS | {
    Outcome.EXPIRED: ("not put back: time to live would delete them",) * 2,
    Outcome.LEFT_ALONE: ("would be left alone: changed after {}", "left alone: changed after {}"),
}


class Example(NamedTuple):
    """An item as it is now, and as the rewind would make it. None is no item."""

    key: Item
    now: Item | None
    then: Item | None


def shown(time_ms: int) -> str:
    """Return a time as `--to` and `--until` take it."""
    return iso_time_ms(time_ms)


class Report:
    """Collects the outcomes of one run. Threads may share `note`.

    Attributes:
        start: The times of the rewind; None until they are known.
        is_continued: Whether an earlier run has started it.
        is_planned: Whether all changes have been read.
        remaining: The writes that are planned, and not known to be done or refused.
        ended_ms: For the rewind of an attribute, a time after its last write; 0 until that is known.
        failure: Why the run ended early; empty if it did not.
    """

    def __init__(self, table: str, *, is_dry_run: bool) -> None:
        self.table = table
        self.is_dry_run = is_dry_run
        self.start: Start | None = None
        self.is_continued = self.is_planned = False
        self.remaining = self.ended_ms = 0
        self.failure = ""
        self._choice = Choice()
        self._idle_keys: set[str] = set()  # the chosen keys under which no item differs
        self._lock = threading.Lock()
        self._counts: Counter[Outcome] = Counter()
        self._expiring = 0
        self._examples: dict[Outcome, list[Example]] = {each: [] for each in WRITES}
        # Keys as text, each with a reason if there is one.
        self._listed: dict[Outcome, list[tuple[str, str]]] = {
            each: [] for each in Outcome if each not in (*WRITES, Outcome.BACK_ALREADY)
        }

    def note_choice(self, choice: Choice) -> None:
        """Note what the rewind is to put back."""
        self._choice, self._idle_keys = choice, set(choice.whole_keys or choice.partition_keys)

    def note_difference(self, key: Item) -> None:
        """Note that the item with this key, whose partition key comes first, differs from what it was."""
        if self._idle_keys:
            chosen = key if self._choice.whole_keys else dict(islice(key.items(), 1))
            self._idle_keys.discard(key_text(chosen))

    def note(
        self,
        outcome: Outcome,
        key: Item,
        reason: str = "",
        *,
        is_expiring: bool = False,
        was_sent: bool = False,
    ) -> None:
        """Count an item. `is_expiring` says that it is put back with a time to live that has passed."""
        with self._lock:
            self._counts[outcome] += 1
            self._expiring += is_expiring
            self.remaining -= was_sent
            if outcome in self._listed:
                self._listed[outcome].append((key_text(key), reason))

    def note_example(
        self, outcome: Outcome, key: Item, now: Item | None, then: Item | None
    ) -> None:
        """Keep an item as an example of its kind of write, unless there are enough."""
        if len(self._examples[outcome]) < EXAMPLES_MAX:
            self._examples[outcome].append(Example(key, now, then))

    def exit_code(self) -> int:
        """Return 0 only if all changes were read, and each item is or would be as it was."""
        if self.failure or not self.is_planned or self.remaining:
            return EXIT_FAILED
        # Whoever names an item or an attribute holds it for wrong. The time or the name may be what is wrong.
        is_missed = self._is_attribute_idle() or (self._choice.whole_keys and self._idle_keys)
        return EXIT_NOT_ALL if is_missed or self._expiring or any(self._listed.values()) else 0

    def _is_attribute_idle(self) -> bool:
        return bool(self._choice.attribute) and not self._counts.total() + self.remaining

    def lines(self) -> Iterator[str]:
        """Yield the text, which is safe for a terminal. There is none unless all changes were read."""
        if self.start is not None and self.is_planned:
            yield from map(printable, self._lines(self.start))

    def _lines(self, start: Start) -> Iterator[str]:
        verb = "A rewind of" if self.is_dry_run else "The rewind of"
        name = self._choice.attribute
        yield f"{verb} {f'{name} in ' * bool(name)}{self.table} to {shown(start.to_ms)}:"
        for outcome, (would, did) in (_ATTRIBUTE_WORDS if name else _WORDS).items():
            if outcome in ((Outcome.CHANGED,) if name else WRITES) or self._counts[outcome]:
                words = (would if self.is_dry_run else did).format(shown(start.until_ms))
                yield f"{self._counts[outcome]:>9,} {words}"
                yield from (f"{'':12}{line}" for line in self._details(outcome))
        if self.remaining:
            yield f"{self.remaining:>9,} not known to be done"
        if self._expiring:
            yield f"Time to live deletes {self._expiring:,} of the changed items, whose old time has passed."
        if self._is_attribute_idle():
            yield f"No item differs in {name}. Check the time, and that a top-level attribute has this name."
        elif self._idle_keys:
            count, example = len(self._idle_keys), min(self._idle_keys)
            yield f"No item differs under {count:,} of the {self._kind_of_keys()}, such as {example}."
            if self._choice.whole_keys:
                yield "If those items are wrong, choose an earlier --to or a later --until."
        yield from self._advice(start)

    def _kind_of_keys(self) -> str:
        return "keys" if self._choice.whole_keys else "partition keys"

    def _details(self, outcome: Outcome) -> Iterator[str]:
        for key, now, then in self._examples.get(outcome, ()):
            yield key_text(key)
            if now is not None and then is not None:
                found = differences(now, then)
                yield from difference_lines(found[:EXAMPLES_MAX], is_full=False)
                if len(found) > EXAMPLES_MAX:
                    yield f"    and {len(found) - EXAMPLES_MAX:,} more, which --json shows"
        listed = self._listed.get(outcome, [])
        for text, reason in listed[:KEYS_SHOWN_MAX]:
            yield f"{text}: {reason}" if reason else text
        if len(listed) > KEYS_SHOWN_MAX:
            yield f"and {len(listed) - KEYS_SHOWN_MAX:,} more, which --json lists"

    def _advice(self, start: Start) -> Iterator[str]:
        if self._counts[Outcome.UNPROVEN]:
            yield (
                "Unproven items stay as they are. Run the rewind in the region that wrote them, or choose an"
                " earlier time, ten seconds before they were written or this region fell behind."
            )
        if self._counts[Outcome.CHANGED_REPEATEDLY]:
            yield (
                "`quorate history` shows an item's changes. If the last one of each is wrong, or all are,"
                f" add: --until {shown(start.until_ms)} --undo last (or all)"
            )
        if self.is_dry_run:
            yield "Nothing was changed."
            if any(self._counts[each] for each in WRITES):
                yield f"To do this and no more, add: {times_as_flags(start)} --yes"
                yield "Each write fires the table's triggers. Items go back one by one, also a transaction's."
            return
        if self.exit_code() == EXIT_FAILED:
            yield "It has ended early. To go on, run the same command again, without --restart."
        elif self._counts[Outcome.LEFT_ALONE] and not self._choice.attribute:
            # A new start would take an age such as `10m ago` for a later time, perhaps one after the mistake.
            anew = f"--to {shown(start.to_ms)} --restart"
            yield f"To undo the later writes too, run it with {anew} and without --until."
        if self._counts[Outcome.EXPIRED]:
            yield "To bring back the expired items, switch time to live off, and run the same command again."
        yield self.undo_advice(start)
        if self._counts[Outcome.BACK_ALREADY] and not self.is_continued:
            yield "If this went on with a rewind from elsewhere, the time that its first run named undoes both."

    def undo_advice(self, start: Start) -> str:
        """Return the sentence that names the time for undoing the rewind."""
        choice, advice = self._choice, f"To undo it, rewind --to {shown(start.started_ms)}"
        if self.ended_ms:
            advice += f" --until {shown(self.ended_ms)}"
        if choice.attribute:
            advice += f" --attribute {shlex.quote(choice.attribute)}"
        return advice + f" with the same {self._kind_of_keys()}" * bool(choice.partition_keys)

    def as_json(self) -> str:
        """Return all of it as one JSON object."""
        start, idle = self.start, [json.loads(each) for each in sorted(self._idle_keys)]
        members = {
            "table": self.table,
            "dry_run": self.is_dry_run,
            "continued": self.is_continued,
            "complete": self.exit_code() != EXIT_FAILED,
            "failure": self.failure or None,
            "error": self.failure or None,
            "to": start and shown(start.to_ms),
            "until": start and shown(start.until_ms),
            "undo_to": None if start is None or self.is_dry_run else shown(start.started_ms),
            "undo_until": shown(self.ended_ms) if self.ended_ms else None,
            "attribute": self._choice.attribute or None,
            "counts": {each.value: self._counts[each] for each in Outcome}
            | {"expiring": self._expiring, "remaining": self.remaining},
            "examples": {
                outcome: [each._asdict() for each in examples]
                for outcome, examples in self._examples.items()
            },
            **{
                outcome.value: [
                    {"key": json.loads(text)} | ({"reason": reason} if reason else {})
                    for text, reason in listed
                ]
                for outcome, listed in self._listed.items()
            },
            "partition_keys_without_changes": [] if self._choice.whole_keys else idle,
            "keys_without_changes": idle if self._choice.whole_keys else [],
        }
        return json.dumps(members, indent=2)


def times_as_flags(start: Start) -> str:
    """Return the flags with which a later run, on any machine, undoes the same writes."""
    return f"--to {shown(start.to_ms)} --until {shown(start.until_ms)}"
