"""The output of `quorate doctor`, for people and for programs. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import asdict
from typing import Any, Final

from cli.base.escaping import printable
from cli.diagnosing.doctor.checklist import Diagnosis, Result
from cli.diagnosing.doctor.verdicts import CHECKS, some
from datamodel.plurals import counted

_LABELS: Final = {
    "passed": "ok",
    "found": "FOUND",
    "unchecked": "NOT CHECKED",
    "skipped": "skipped",
}
_LABEL_WIDTH: Final = max(map(len, _LABELS.values()))
_CHECK_WIDTH: Final = max(map(len, CHECKS))


def as_json(diagnosis: Diagnosis) -> dict[str, Any]:
    """Return a diagnosis as `--json` prints it. Only the `detail` of a finding may hold users' text."""
    return {
        "subject": diagnosis.subject,
        "note": diagnosis.note,
        "exit_code": diagnosis.exit_code,
        "checks": [asdict(result) for result in diagnosis.results],
    }


def as_text(diagnosis: Diagnosis) -> str:
    """Return a line for each check, with its findings and what to do below it."""
    lines = [diagnosis.subject, *filter(None, [diagnosis.note]), ""]
    for result in diagnosis.results:
        for label, text in _lines(result):
            check = result.check if label else ""
            lines.append(f"{label:<{_LABEL_WIDTH}}  {check:<{_CHECK_WIDTH}}  {text}")
    states = Counter(result.state for result in diagnosis.results)
    totals = (
        f"{counted(states['passed'], 'check')} passed, {states['found']} found something, "
        f"{states['unchecked']} could not be made, {states['skipped']} skipped"
    )
    return "".join(f"{printable(line)}\n" for line in [*lines, "", totals])


def _lines(result: Result) -> Iterator[tuple[str, str]]:
    """Yield labels and texts. Processes of which the same is said share a line."""
    if result.summary:
        yield _LABELS[result.state], result.summary
    found, unchecked = defaultdict(list), defaultdict(list)
    for finding in result.findings:
        found[finding.text, finding.detail, finding.advice].append(finding.process)
    for (text, detail, advice), processes in found.items():
        yield _LABELS["found"], _about(processes, f"{text}: {detail}" if detail else text)
        yield "", advice
    for each in result.unchecked:
        unchecked[each.reason].append(each.process)
    for reason, processes in unchecked.items():
        yield _LABELS["unchecked"], _about(processes, reason)


def _about(processes: list[str], text: str) -> str:
    names = some([name for name in processes if name])
    return f"{names}: {text}" if names else text
