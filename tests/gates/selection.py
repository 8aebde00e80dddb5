"""Gives each test to exactly one part of the gates.

The first rule that fits a test decides, and the last rule fits all. So a new test runs in `.ci/run` unless its
folder, name or marker sends it elsewhere.
"""

from collections.abc import Callable, Collection
from fnmatch import fnmatchcase

from tests.gates.parts import CAMPAIGN
from tests.support.long_tests import LONG_TESTS

QUICK = "quick"
"""The tests of `make test`."""
CHANGE = "change"
"""The other tests of `.ci/run`. They need neither root nor a program beside git and Python."""

RULES = (
    (QUICK, ("smoke/", "unit/")),
    *((name, part.tests) for name, part in CAMPAIGN.items() if part.tests),
    (
        "planted",
        (
            "simulation/*::test_a_planted_bug",
            "model/test_planted_bugs.py",
            "local/permissions/test_planted_bugs.py",
        ),
    ),
    ("deploy", ("deploy/systemd/",)),
    ("chaos", ("chaos/",)),
    ("long", tuple(name.removeprefix("tests/") for name in LONG_TESTS)),
    ("timed", ("@timed",)),
    ("damage", ("damage/test_leveldb_assertions.py", "damage/test_failing_disks.py")),
    ("damage", ("damage/test_passing_errors.py", "damage/test_manual.py")),
    ("damage", ("damage/test_held_syncs.py",)),
    ("simulation", ("simulation/regions/test_work_of_erasures.py::test_a_hundred",)),
    ("deploy", ("deploy/", "packaging/", "gates/test_release.py")),
    (
        "programs",
        (
            "@needs",
            "browser/",
            "clients/",
            "contracts/test_s3_stores.py",
            "docs/test_examples.py::test_examples_run",
            "docs/test_tutorial.py",
            "integration/router/transports/test_dax_wire.py",
            "local/backups/test_renewed_credentials.py",
            "local/backups/test_restorable_on_s3.py",
            "local/dax/",
            "local/moving/test_from_moto.py",
            "local/strong_tables/test_requests.py",
            "local/triggers/runtimes/",
            "local/triggers/test_destinations.py",
        ),
    ),
    (
        CHANGE,
        (
            # Real clusters that are killed, restarted, split and restored.
            "cluster/faults/test_faults.py",
            "cluster/faults/test_killed_routers.py",
            "cluster/faults/test_lost_disks.py::test_an_emptied_disk",
            "cluster/faults/test_recovery.py::test_a_stopped_local_cluster",
            "cluster/operating/test_partition_commands.py",
            "cluster/backups/test_copied_directory.py",
            # What earlier releases offered and stored.
            "damage/test_old_data.py",
            "upgrade/backups/",
            "upgrade/test_first_",
            "upgrade/test_second_",
            "upgrade/test_offers.py",
            "upgrade/test_last_release.py",
            # A seed of each simulator, Raft's rules, and the scenes of the faults that can lose data.
            "simulation/test_every_simulator.py",
            "simulation/raft/test_rules.py",
            "simulation/scenes/clocks/test_deletion_pause.py",
            "simulation/scenes/clocks/test_spoiled_stamps.py",
            "simulation/scenes/costs/test_jobs_give_way.py",
            "simulation/scenes/disks/test_held_syncs.py",
            "simulation/scenes/disks/test_restart.py",
            "simulation/scenes/disks/test_rollbacks.py",
            "simulation/scenes/late_copies/test_late_writes.py",
            "simulation/scenes/late_copies/test_token",
            # The conversion of a disk, erasure, and the guard of a switch.
            "simulation/encryption/test_hidden_keys.py::test_a_conversion",
            "simulation/encryption/test_hidden_keys.py::test_no_key",
            "simulation/erasures/",
            "simulation/regions/test_*eras",
            "local/backups/test_erased_past.py",
            "local/rewinding/past/test_erase",
            "local/rewinding/past/test_slips.py",
            "local/strong_tables/test_erasure.py",
            "local/triggers/test_erased_items.py",
            "integration/moving/switching/",
        ),
    ),
    ("scenes", ("simulation/scenes/",)),
    ("simulation", ("simulation/", "model/", "integration/test_regions_together.py")),
    ("damage", ("damage/",)),
    ("faults", ("cluster/faults/",)),
    ("backups", ("cluster/backups/", "cluster/encryption/")),
    (
        "commands",
        (
            "integration/moving/",
            "local/applying/",
            "local/benchmarking/",
            "local/history/test_usage.py",
            "local/items/",
            "local/moving/",
            "local/quotas/",
            "local/rewinding/",
            "local/seeding/",
        ),
    ),
    (
        "local",
        (
            "local/backups/test_copy_command.py",
            "local/backups/test_evidence.py",
            "local/backups/test_export",
            "local/backups/test_imports.py",
            "local/backups/test_longest_item.py",
            "local/backups/test_restored_",
            "local/backups/test_schedule.py",
            "local/backups/test_verification",
            "local/encryption/locked_tables/",
            "local/grpc_api/",
            "local/strong_tables/",
            "local/testing/",
            "local/triggers/",
            "local/vectors/",
        ),
    ),
    ("upgrade", ("upgrade/",)),
    (
        "cluster",
        (
            "cluster/",
            "fuzz/",
            "conformance/test_corpus.py::*-client]",
            "local/permissions/test_whole_corpus.py",
        ),
    ),
    (CHANGE, ("",)),
)
"""Parts with their patterns: a marker behind `@`, or a shell pattern for the start of a node ID below `tests/`."""


def part_of(node_id: str, markers: Collection[str]) -> str:
    """Name the part that runs a test."""
    names = (node_id.removeprefix("tests/"), *(f"@{marker}" for marker in markers))
    return next(
        part
        for part, patterns in RULES
        if any(fnmatchcase(name, f"{pattern}*") for pattern in patterns for name in names)
    )


def parts_of_file(file: str, may_have: Callable[[str], bool] = lambda _: True) -> set[str]:
    """Name the parts that can have tests of a file.

    Args:
        file: Its path from the repository's root.
        may_have: Says whether the file can hold a text: a marker as `mark.NAME`, or the start of a test's name.
    """
    parts = set()
    for part, patterns in RULES:
        for pattern in patterns:
            of_file, _, of_test = pattern.replace("@", "::mark.").partition("::")
            if fnmatchcase(file, f"tests/{of_file}*"):
                if not of_test:
                    return parts | {part}
                if may_have(of_test.partition("*")[0]):
                    parts.add(part)
    return parts
