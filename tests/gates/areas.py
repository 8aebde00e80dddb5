"""Which parts of `.ci/release` a change needs, by the files that it touches. Every change also needs `.ci/run`.

A file counts for each area that it fits. Most files in `tests/` need none: `inputs.py` knows their users.
"""

from fnmatch import fnmatchcase
from typing import NamedTuple


class Area(NamedTuple):
    """Files that need the same tests.

    Attributes:
        name: What the files have in common. It is printed as the reason.
        paths: Shell patterns for the start of a path, separated by spaces.
        parts: Parts of `.ci/release`, separated likewise.
        by_hand: Commands that are printed and not run. They overlap the parts, or need more than this machine.
    """

    name: str
    paths: str
    parts: str = ""
    by_hand: tuple[str, ...] = ()

    def holds(self, file: str) -> bool:
        """Whether a path from the repository's root belongs to this area."""
        return any(fits(file, pattern) for pattern in self.paths.split())


def fits(file: str, pattern: str) -> bool:
    """Whether a path fits a pattern. One that begins with `*` follows a feature through the product alone."""
    if pattern.startswith("*") and file.startswith(("tests/", "docs/")):
        return False
    return fnmatchcase(file, f"{pattern}*")


_KUBERNETES = "make kubernetes KUBERNETES_ARGS='--context NAME{}'".format

AREAS = (
    Area(
        "replication and the way of a request",
        "raft/ storagenode/ runtime/cluster/ runtime/clocks/ runtime/bulkheads/ runtime/time_bounds.py proto/wire/ "
        "router/dispatch.py router/turns.py router/*context.py router/admission/ router/items/ router/routing/ "
        "router/tables/ router/transactions/ admin/control/moves/ admin/control/splits/",
        "scenes simulation faults timed chaos seeds",
    ),
    Area(
        "the control plane, streams, and what processes share",
        "admin/ *catalog/ runtime/ */streams/",
        "cluster faults scenes simulation",
    ),
    Area(
        "what lies on disk",
        "storagenode/engines/ storagenode/groups/ storagenode/replicas/ storagenode/snapshots/ storagenode/repair/ "
        "storagenode/data_directory.py storagenode/encryption/ raft/*log runtime/durable.py datamodel/items/ "
        "*/migrations/ tests/damage/__main__.py",
        "damage faults upgrade",
        ("make damage",),
    ),
    Area(
        "formats, messages between processes, TLS",
        "proto/ raft/ *catalog/ runtime/archive/ runtime/cluster/ storagenode/joining/ storagenode/network/ "
        "storagenode/serving/ datamodel/stored_times.py datamodel/compression.py *tls *certificates "
        "tests/upgrade/__main__.py tests/upgrade/tls.py",
        "upgrade",
    ),
    Area(
        "global and strong tables",
        "*/regions */global_tables/ */strong_tables/ */conversions/ *stretch storagenode/feed/",
        "scenes simulation cluster local chaos",
    ),
    Area(
        "keys, backups, exports, imports, recovery, triggers",
        "*/encryption/ */kms *backups/ */archive/ */recovery/ */triggers/ */new_identity/ runtime/objects/ "
        "router/services/functions/ datamodel/files/",
        "backups simulation cluster local programs chaos long",
        ("make backups", "python -m tests.simulation operator --seeds 0:200"),
    ),
    Area(
        "what a client sends or gets",
        "router/ services/ catalog/ datamodel/ proto/dynamodb.proto",
        "cluster local programs",
        (
            "python -m tests.model --minutes 10",
            "make fuzz",
            "make clients",
            "make conformance ENDPOINT=http://host:port",
        ),
    ),
    Area("commands", "cli/ datamodel/files/", "cluster commands"),
    Area(
        "authentication, permissions, the audit trail",
        "*/access */audit/ *policies/ */signatures/ */identities/ */iam/ */sts/ runtime/trust.py",
        "cluster upgrade",
        ("make switch-on", "make permissions", "make audit"),
    ),
    Area(
        "metrics, alarms, advice, traces",
        "*metrics */measuring/ */monitoring/ */alarms/ */cloudwatch/ */advice/ */tracing/ "
        "*/usage/ runtime/history/ deploy/grafana/ deploy/prometheus/",
        "cluster programs long",
        ("make watching",),
    ),
    Area("the console", "*/console tests/browser/lint/", "programs", ("make console",)),
    Area(
        "DAX, the Python client, the manual's examples",
        "*/dax quorate/ README.md docs/run/ docs/examples/ tests/support/dax_client.cjs",
        "local programs",
    ),
    Area(
        "`quorate local` and the fixtures for users",
        "quorate/testing/ quorate/_local/ quorate/pytest_plugin.py cli/up/ *composition.py "
        "tests/local/testing/repeat.py",
        "local programs",
        ("make sample", "make conformance-local"),
    ),
    Area(
        "deployments, and how processes start and stop",
        "deploy/ .dockerignore */main.py runtime/process/ runtime/http/ runtime/settings/ cli/launching/ "
        "storagenode/launch.py docs/examples/containers/ tests/containers/ tests/kubernetes/",
        "deploy cluster",
        ("make containers", "make examples", _KUBERNETES("")),
    ),
    Area(
        "how functions are isolated",
        "admin/triggers/sandbox/",
        "deploy",
        (
            "make containers CONTAINERS_ARGS='--only functions'",
            _KUBERNETES(" --helm --only features"),
        ),
    ),
    Area(
        "the Helm chart",
        "deploy/helm/",
        "deploy",
        ("deploy/helm/render-manifests", _KUBERNETES(" --helm")),
    ),
    Area(
        "packages and dependencies",
        "pyproject.toml setup.py quorate/ proto/generate deploy/install.py deploy/choose_python.py "
        "tests/packaging/",
        "deploy packages",
    ),
    Area("workflows and their scripts", ".github/ .ci/ Makefile", "deploy"),
    Area("the programs that tests need", ".ci/install-tools", "programs"),
    Area("faults for real clusters", "tests/chaos/ deploy/chaos/", "chaos"),
    Area("the simulators' command", "tests/simulation/__main__.py", "seeds"),
    Area("the model", "tests/model/__main__.py", by_hand=("python -m tests.model --minutes 10",)),
    Area("the fuzzer", "tests/fuzz/", by_hand=("make fuzz",)),
    Area("the tools of others", "tests/clients/", by_hand=("make clients",)),
    Area("benchmarks", "tests/bench/", by_hand=("make bench",)),
    Area("what .ci/run checks", "docs/ [A-Z]*.md LICENSE .gitignore tests/file_*.py"),
)
