"""The flags of `quorate doctor`."""

import argparse
from pathlib import Path
from typing import Final

from cli.connecting.flags import add_asked
from cli.diagnosing.doctor.verdicts import CHECKS, Thresholds
from cli.operating.parser import Commands
from runtime.settings.backups import store_place
from runtime.settings.flags import typed_only, whole_number, whole_seconds, with_units
from runtime.settings.units import is_unit

TIMEOUT_S: Final = 10
TIMEOUT_S_MAX: Final = 100
"""The default and the maximum of an admin's own timeout. Its modules are too slow to import here."""


def add_doctor(commands: Commands) -> None:
    """Add `quorate doctor` to the subcommands."""
    doctor = commands.add_parser(
        "doctor",
        help="check a cluster or a machine against the checklist for production",
        description="Check a running cluster, or this machine, against the checklist for production, and say what"
        " to do. It works without a majority. Exit code 0: every check that was not skipped has passed; 1: there"
        " are findings, or nothing could be asked; 3: there are none, but a check could not be made.",
    )
    doctor.set_defaults(run=_doctor)
    add_asked(doctor)
    doctor.add_argument("--json", action="store_true", help="print JSON, for programs")
    doctor.add_argument(
        "--bundle",
        type=Path,
        metavar="FILE",
        help="write findings, status, settings, metrics, stacks and recent log lines to a new zip file (-: standard"
        " output), without secrets, keys or items; the exit code is then 0, or 3 if something is missing from it",
    )
    missing = doctor.add_argument(
        "--missing-key-permissions",
        action="store_true",
        help="instead, list who may use a table but lacks kms:Decrypt on its key; run it where an admin runs",
    )
    typed_only(missing)
    doctor.add_argument(
        "--skip",
        type=_checks,
        default=(),
        metavar="CHECK,...",
        help=f"leave out some of these checks: {', '.join(CHECKS)}",
    )
    doctor.add_argument(
        "--timeout",
        type=whole_seconds(1, TIMEOUT_S_MAX),
        default=TIMEOUT_S,
        metavar="SECONDS",
        help="how long to wait for each answer of a process, a disk or the store (default: %(default)s)",
    )
    doctor.add_argument(
        "admin_flags",
        metavar="-- FLAG",
        nargs="*",
        help="the flags of an admin process, unless they are set as variables; with them, the processes are asked"
        " directly if no admin can do it",
    )
    machine = doctor.add_argument_group("before anything runs")
    machine.add_argument(
        "--machine",
        type=Path,
        metavar="DIR",
        help="check this machine instead of a cluster, with DIR as a storage node's data directory",
    )
    machine.add_argument(
        "--backup-store",
        type=store_place,
        default="",
        metavar="PLACE",
        help="with --machine, also try this directory or s3://BUCKET/PREFIX",
    )
    _add_thresholds(doctor.add_argument_group("thresholds"))


def _add_thresholds(group: argparse._ArgumentGroup) -> None:
    usual = Thresholds()
    for name, kind, unit, text in (
        ("sync_max_ms", _positive, "MS", "the longest that nine in ten syncs may take"),
        ("free_min_percent", whole_number(0, 100), "PERCENT", "the least free space of a disk"),
        ("open_files_min", whole_number(0, 1 << 30), "N", "the lowest limit on open files"),
        ("clock_offset_max_ms", _positive, "MS", "how far a clock may be from the median one"),
        (
            "round_trip_slack_ms",
            _positive,
            "MS",
            "what a round trip may take beyond --round-trip-ms",
        ),
        (
            "backup_age_max_hours",
            _positive,
            "HOURS",
            "the greatest age of the last verified backup",
        ),
    ):
        default = getattr(usual, name)
        flag = "--" + name.replace("_", "-")
        group.add_argument(
            flag,
            type=with_units(unit, kind) if is_unit(unit) else kind,
            default=default,
            metavar=unit,
            help=f"{text} (default: {default:g})",
        )
    group.add_argument(
        "--file-systems",
        type=lambda text: tuple(text.lower().split(",")),
        default=usual.file_systems,
        metavar="TYPE,...",
        help=f"the file systems that a data directory may be on (default: {','.join(usual.file_systems)})",
    )


def _positive(text: str) -> float:
    try:
        if 0 < float(text) < 1e9:
            return float(text)
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"expected a number above 0, not {text!r}")


def _checks(text: str) -> tuple[str, ...]:
    names = tuple(filter(None, text.split(",")))
    for name in names:
        if name not in CHECKS:
            raise argparse.ArgumentTypeError(f"{name!r} is none of {', '.join(CHECKS)}")
    return names


def _doctor(flags: argparse.Namespace) -> int:
    if flags.missing_key_permissions:
        from cli.diagnosing.doctor.key_permissions import list_missing

        return list_missing(flags)
    if flags.bundle is not None:
        from cli.diagnosing.bundle.running import run_bundle

        return run_bundle(flags)
    from cli.diagnosing.doctor.running import run_doctor  # imports gRPC, which is slow

    return run_doctor(flags)
