"""The samples of `/metrics`, as far as a bundle may have them.

A sample's value is a number, so only its labels could hold a user's text. A sample with a label that is not named
here is left out.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

LABELS: Final = frozenset({
    "certificate", "code", "content", "generation", "group", "implementation", "index", "issuer", "kind", "le",
    "limit", "major", "minor", "mode", "node", "operation", "outcome", "pass", "patchlevel", "reason", "region",
    "role", "shared_group", "status", "table", "target", "trigger", "use", "version", "zone",
})  # fmt: skip
SAMPLES_MAX: Final = 2000
"""Samples that are kept of one name. Only those by partition or table can be more."""

_LABEL: Final = re.compile(r'(\w+)="(?:[^"\\]|\\.)*"')


def allowed_samples(pieces: Iterable[str], omissions: list[str]) -> Iterator[str]:
    """Filter the pieces of `exposition`. One that is left out becomes empty, and `omissions` says so in the end."""
    counts: Counter[str] = Counter()
    unnamed: set[str] = set()
    for piece in pieces:
        name, has_labels, labels = piece.partition("{")
        if piece.startswith("#") or not has_labels:
            yield piece
        elif not LABELS.issuperset(_LABEL.findall(labels)):
            unnamed.add(name)
            yield ""
        else:
            counts[name] += 1
            yield piece if counts[name] <= SAMPLES_MAX else ""
    omissions += [f"{name} has a label that is not on the allow list" for name in sorted(unnamed)]
    omissions += [
        f"{name} has only {SAMPLES_MAX} of its {count} samples"
        for name, count in counts.items()
        if count > SAMPLES_MAX
    ]
