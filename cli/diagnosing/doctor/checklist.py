"""Makes all checks of `quorate doctor` on the facts that were gathered, and decides the exit code. Pure."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from admin.control.diagnosis.examination import Examination
from cli.diagnosing.doctor import cluster_checks, process_checks
from cli.diagnosing.doctor.cluster_checks import Check
from cli.diagnosing.doctor.verdicts import (
    CHECKS,
    Finding,
    Passed,
    Thresholds,
    Unchecked,
    Verdict,
)
from datamodel.plurals import counted
from runtime.settings.setting import ADMIN, ROUTER, STORAGE

EXIT_FINDINGS: Final = 1
EXIT_UNCHECKED: Final = 3
"""The exit code if nothing was found, but a check could not be made. 2 is for wrong usage."""

_CHECKS: Final[Mapping[str, Check]] = {
    "health": cluster_checks.check_health,
    "processes": cluster_checks.check_processes,
    "version": cluster_checks.check_version,
    "partitions": cluster_checks.check_partitions,
    "zones": cluster_checks.check_zones,
    "machines": cluster_checks.check_machines,
    "redundancy": cluster_checks.check_redundancy,
    "sync": process_checks.check_sync,
    "file-system": process_checks.check_file_system,
    "free-space": process_checks.check_free_space,
    "open-files": process_checks.check_open_files,
    "clocks": cluster_checks.check_clocks,
    "round-trips": cluster_checks.check_round_trips,
    "access": process_checks.check_access,
    "https": process_checks.check_https,
    "certificates": process_checks.check_certificates,
    "encryption": cluster_checks.check_encryption,
    "store": cluster_checks.check_store,
    "backups": cluster_checks.check_backups,
    "recovery": cluster_checks.check_recovery,
    "deletion-protection": cluster_checks.check_deletion_protection,
    "strong-tables": cluster_checks.check_strong_tables,
    "limits": cluster_checks.check_limits,
}


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one check.

    Attributes:
        check: Its name.
        state: `found` if it has findings, or else `unchecked` if any part of it could not be made.
        summary: What a check that has passed saw, or why it was skipped.
        findings: What is wrong.
        unchecked: The parts that could not be made.
    """

    check: str
    state: Literal["passed", "found", "unchecked", "skipped"]
    summary: str = ""
    findings: tuple[Finding, ...] = ()
    unchecked: tuple[Unchecked, ...] = ()


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The results for a `subject`, which is a cluster or a machine, with a `note` on how they were gathered."""

    subject: str
    results: tuple[Result, ...]
    note: str = ""

    @property
    def exit_code(self) -> int:
        """0 only if every check that was not skipped was made for every process, and has passed."""
        states = {result.state for result in self.results}
        if "found" in states:
            return EXIT_FINDINGS
        return EXIT_UNCHECKED if "unchecked" in states or "passed" not in states else 0


def judge_cluster(
    examination: Examination, limits: Thresholds, skipped: Collection[str] = (), note: str = ""
) -> Diagnosis:
    """Make all checks but the skipped ones."""
    roles = [report.process.role for report in examination.reports]
    nouns = {STORAGE: "storage node", ROUTER: "router", ADMIN: "admin"}
    processes = ", ".join(counted(roles.count(role), noun) for role, noun in nouns.items())
    results = (_result(name, _CHECKS[name](examination, limits), skipped) for name in CHECKS)
    subject = f"cluster {examination.cluster_id or 'of unknown id'}: {processes}"
    return Diagnosis(subject, tuple(results), note)


def judge_machine(
    examination: Examination,
    is_synchronised: bool | None,
    folder: str,
    limits: Thresholds,
    skipped: Collection[str] = (),
) -> Diagnosis:
    """Make the checks that need no running process. The examination has the machine as its one storage node."""
    results = [
        _result(name, _CHECKS[name](examination, limits), skipped)
        for name in ("sync", "file-system", "free-space", "open-files")
    ]
    results.append(_result("clocks", cluster_checks.check_machine_clock(is_synchronised), skipped))
    if all(each.measurements and each.measurements.store for each in examination.reports):
        results.append(_result("store", _CHECKS["store"](examination, limits), skipped))
    else:
        results.append(Result("store", "skipped", "no --backup-store was given"))
    note = "the other checks need a running cluster"
    return Diagnosis(f"this machine, with the disk of {folder}", tuple(results), note)


def _result(name: str, verdicts: Iterable[Verdict], skipped: Collection[str]) -> Result:
    if name in skipped:
        return Result(name, "skipped", "by --skip")
    said = list(dict.fromkeys(verdicts))
    findings = tuple(each for each in said if isinstance(each, Finding))
    unchecked = tuple(each for each in said if isinstance(each, Unchecked))
    if findings or unchecked:
        return Result(name, "found" if findings else "unchecked", "", findings, unchecked)
    (passed,) = (each for each in said if isinstance(each, Passed))
    return Result(name, "passed", passed.text)
