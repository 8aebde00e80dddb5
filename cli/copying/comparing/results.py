"""What a comparison has found, and how that is told to people and to programs. Pure."""

import json
import math
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import Any, Final

from cli.base.escaping import printable

FINDINGS_MAX: Final = 100
"""Number of keys that are named, of those that differ and again of the undecided. The rest are only counted."""
PATHS_MAX: Final = 10
"""Number of attributes that are named for one key."""
PATH_LENGTH_MAX: Final = 300
"""Length at which a path is cut. One attribute's name may have 64 KB."""
SAMPLE_CONFIDENCE: Final = 0.95


class Verdict(IntEnum):
    """The answer of a comparison. The values are the exit codes; 2 is that of wrong usage."""

    EQUAL = 0
    DIFFERENT = 1
    UNDECIDED = 3


class Kind(StrEnum):
    """What is known about one key. The values appear in JSON."""

    EQUAL = "equal"
    EXPIRED = "expired"
    MISSING = "missing"
    EXTRA = "extra"
    DIFFERS = "differs"
    CHANGING = "changing"
    LAGGING = "lagging"


DIFFERENCES: Final = (Kind.MISSING, Kind.EXTRA, Kind.DIFFERS)
UNDECIDED: Final = (Kind.CHANGING, Kind.LAGGING)

_TEXTS: Final = {
    Kind.MISSING: "is missing at the target",
    Kind.EXTRA: "is only at the target",
    Kind.DIFFERS: "differs",
    Kind.CHANGING: "is undecided: it keeps changing",
    Kind.LAGGING: "is undecided: the follower has not caught up",
}


@dataclass(slots=True)
class Finding:
    """A key that was not found equal.

    Attributes:
        key: The key, in DynamoDB's JSON.
        attributes: The first paths at which the items differ, if both sides have one.
        has_more_attributes: Whether they differ at further paths.
        is_repaired: Whether the key was found equal after a repair.
        refusal: The target's reason for refusing the repair, if it did.
    """

    key: dict[str, Any]
    kind: Kind
    attributes: list[str] = field(default_factory=list)
    has_more_attributes: bool = False
    is_repaired: bool = False
    refusal: str = ""


@dataclass(slots=True)
class Result:
    """The comparison of one pair of tables.

    Attributes:
        names: The table's names at the source and at the target.
        counts: The number of keys of each kind. A repaired key counts as what it was in the end.
        repaired: The number of keys that differed, and were found equal after a repair.
        findings: The first keys that were not found equal.
        is_sample: Whether only a sample was compared.
        notes: What else the user should know.
        is_complete: Whether the comparison came to its end.
    """

    names: tuple[str, str]
    counts: Counter[Kind] = field(default_factory=Counter)
    repaired: int = 0
    findings: list[Finding] = field(default_factory=list)
    is_sample: bool = False
    notes: list[str] = field(default_factory=list)
    is_complete: bool = True

    @property
    def compared(self) -> int:
        """The number of keys that were looked at."""
        return self.counts.total()

    @property
    def different(self) -> int:
        """The number of keys that differ, without the repaired ones."""
        return sum(self.counts[kind] for kind in DIFFERENCES)

    @property
    def undecided(self) -> int:
        """The number of keys that are neither known to be equal nor known to differ."""
        return sum(self.counts[kind] for kind in UNDECIDED)

    @property
    def expired(self) -> int:
        """The number of items that have expired on both sides, and that only one has deleted so far."""
        return self.counts[Kind.EXPIRED]

    @property
    def verdict(self) -> Verdict:
        """The answer. One proven difference settles it, whatever else is undecided."""
        if self.different:
            return Verdict.DIFFERENT
        return Verdict.EQUAL if self.is_complete and not self.undecided else Verdict.UNDECIDED

    def has_room_for(self, kind: Kind) -> bool:
        """Return whether another key of this kind is named."""
        alike = sum((each.kind in UNDECIDED) == (kind in UNDECIDED) for each in self.findings)
        return alike < FINDINGS_MAX


def verdict_of(results: Iterable[Result], *, has_failed: bool = False) -> Verdict:
    """Return the answer for several tables. `has_failed` says that some could not be compared."""
    verdicts = {each.verdict for each in results}
    if Verdict.DIFFERENT in verdicts:
        return Verdict.DIFFERENT
    return Verdict.UNDECIDED if has_failed or Verdict.UNDECIDED in verdicts else Verdict.EQUAL


def lines(result: Result) -> list[str]:
    """Return the result as text for a terminal. The last line has the verdict."""
    texts = [*result.notes, *map(_finding_text, result.findings)]
    unnamed = result.different + result.undecided + result.repaired - len(result.findings)
    if unnamed > 0:
        texts.append(f"{unnamed} more keys are not named")
    if result.is_sample and result.verdict is Verdict.EQUAL:
        texts.append(_sample_text(result))
    if not result.is_complete:
        texts.append("not compared to the end")
    return [printable(f"{result.names[1]}: {each}") for each in (*texts, _summary(result))]


def _finding_text(finding: Finding) -> str:
    key = json.dumps(finding.key, ensure_ascii=False, separators=(",", ":"))
    text = f"{key} {_TEXTS[finding.kind]}"
    if finding.attributes:
        text += " in " + ", ".join(json.dumps(p, ensure_ascii=False) for p in finding.attributes)
        text += " and more" if finding.has_more_attributes else ""
    if finding.refusal:
        return f"{text}; the repair is refused: {finding.refusal}"
    return f"{text}; repaired" if finding.is_repaired else text


def _sample_text(result: Result) -> str:
    text = "a sample proves nothing about the other items"
    if result.repaired or not result.compared:
        return text
    # If a share p of all items differs, n items at random miss them all with a chance of (1 - p) ** n.
    share = 1 - math.pow(1 - SAMPLE_CONFIDENCE, 1 / result.compared)
    return (
        f"{text}. It would probably have found differences that are scattered over more than"
        f" {100 * share:.2g} % of them"
    )


def _summary(result: Result) -> str:
    word = {
        Verdict.EQUAL: "the sample is equal" if result.is_sample else "equal",
        Verdict.DIFFERENT: "DIFFERENT",
        Verdict.UNDECIDED: "UNDECIDED",
    }[result.verdict]
    parts = {
        "missing at the target": result.counts[Kind.MISSING],
        "only at the target": result.counts[Kind.EXTRA],
        "with other content": result.counts[Kind.DIFFERS],
        "undecided": result.undecided,
        "repaired": result.repaired,
        "expired and not yet deleted on one side": result.expired,
    }
    told = "".join(f", {count} {text}" for text, count in parts.items() if count)
    return f"{word}: {result.compared} item{'s' * (result.compared != 1)} compared{told}"


def as_json(verdict: Verdict, results: Iterable[Result], failure: str) -> str:
    """Return the results as one JSON document, in ASCII. `failure` is what has ended the whole command."""
    tables = [
        {
            "source": each.names[0],
            "target": each.names[1],
            "verdict": each.verdict.name.lower(),
            "sample": each.is_sample,
            "compared": each.compared,
            "counts": {kind.value: each.counts[kind] for kind in Kind},
            "repaired": each.repaired,
            "findings": [_finding_members(finding) for finding in each.findings],
            "notes": each.notes,
            "complete": each.is_complete,
        }
        for each in results
    ]
    document = {"verdict": verdict.name.lower(), "failure": failure or None, "tables": tables}
    return json.dumps(document, indent=2)


def _finding_members(finding: Finding) -> dict[str, Any]:
    return {
        "key": finding.key,
        "kind": finding.kind.value,
        "attributes": finding.attributes,
        "more_attributes": finding.has_more_attributes,
        "repaired": finding.is_repaired,
        "refusal": finding.refusal or None,
    }
