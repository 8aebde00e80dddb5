"""The kinds of things that a table has beside its items, and the waivers that `copy` and `switch` share."""

import argparse
from enum import StrEnum

from cli.base.consent import add_consent
from runtime.settings.flags import typed_only


class Setting(StrEnum):
    """A kind of setting. The values are the words of `--leave-out`."""

    AUTHENTICATION = "authentication"
    ENCRYPTION = "encryption"
    TAGS = "tags"
    POLICIES = "policies"
    RECOVERY = "recovery"
    DELETION_PROTECTION = "deletion-protection"
    STREAM = "stream"
    TIME_TO_LIVE = "time-to-live"
    INDEXES = "indexes"
    TABLE_CLASS = "table-class"
    REPLICAS = "replicas"
    KINESIS = "kinesis"
    CAPACITY = "capacity"


def add_leave_out(parser: argparse.ArgumentParser) -> None:
    """Add `--leave-out`. Its variable belongs to `quorate apply`, and does not count here."""
    typed_only(
        parser.add_argument(
            "--leave-out",
            action="append",
            default=[],
            choices=[each.value for each in Setting],
            metavar="SETTING",
            help=f"accept a target without this setting of the source: {', '.join(Setting)}; can be repeated",
        )
    )


def add_skip_refused(parser: argparse._ActionsContainer) -> None:
    """Add `--skip-refused`."""
    add_consent(
        parser,
        "--skip-refused",
        "follow past items that a side refuses, and list their keys; a switch is refused while any is listed",
    )


def add_ignore_late_writes(parser: argparse._ActionsContainer) -> None:
    """Add `--ignore-late-writes`."""
    add_consent(
        parser,
        "--ignore-late-writes",
        "follow back after a switch without watching the old side for writes, which the new side never gets",
    )
