"""The parts of `.ci/release`: those that a release must pass, and the optional campaign."""

from typing import NamedTuple

PYTHON = ".venv/bin/python"


class Command(NamedTuple):
    """A check that is no test of pytest. Its pass is kept like a test's.

    Attributes:
        line: For a shell in the repository's root.
        program: The file below `tests/` in which the check begins, from which `inputs.py` finds the others.
        installs_last_commit: Whether it installs the product from git, so that committing can change its result.
    """

    line: str
    program: str
    installs_last_commit: bool = False


class Part(NamedTuple):
    """Tests and commands that run together. `selection.py` says which tests a part has.

    Attributes:
        summary: What the part proves, for `--help`.
        jobs: How many tests run at a time. Many tests wait for clusters, so three of those fill two cores.
        needs_tools: Whether `.ci/install-tools` must run first.
        commands: They run after the tests.
        tests: Patterns as in `selection.py`, for the parts of the campaign.
    """

    summary: str
    jobs: int = 3
    needs_tools: bool = True
    commands: tuple[Command, ...] = ()
    tests: tuple[str, ...] = ()


def _seeds(flags: str) -> Command:
    return Command(f"make simulate {flags}", "tests/simulation/campaigns/__main__.py")


def _pythons(flags: str) -> Command:
    line = f"{PYTHON} -m tests.packaging.pythons {flags}".strip()
    return Command(line, "tests/packaging/pythons.py", installs_last_commit=True)


def _chaos(flags: str) -> Command:
    return Command(f"{PYTHON} -m tests.chaos {flags}", "tests/chaos/__main__.py")


GATE = {
    "damage": Part("damaged files, failing disks and power cuts"),
    "faults": Part("real clusters that lose processes, disks and networks"),
    "upgrade": Part(
        "data of earlier releases, and upgrades under load",
        commands=(
            Command("make upgrade", "tests/upgrade/__main__.py"),
            Command("make tls", "tests/upgrade/tls.py"),
        ),
    ),
    "backups": Part("backups, restores and keys on real clusters"),
    "cluster": Part("all other tests on real clusters, and broken requests"),
    "commands": Part("the commands on users' data"),
    "local": Part("the slower features on `quorate local`, such as triggers and strong tables"),
    "programs": Part("tests with a browser, other clients and other servers"),
    "deploy": Part("systemd, the chart, the workflows, the wheel, and this gate"),
    "timed": Part("tests that assert a time, one by one", jobs=1),
    "long": Part("single tests that take minutes"),
    "scenes": Part("directed scenes in simulated clusters", jobs=2, needs_tools=False),
    "simulation": Part(
        "the other tests of the simulators and the model", jobs=2, needs_tools=False
    ),
    "planted": Part("the simulators and the model find planted bugs", jobs=2, needs_tools=False),
    "seeds": Part(
        "ten minutes of new seeds, and at least one of each simulator",
        needs_tools=False,
        commands=(_seeds("MINUTES=10 SIMULATE_ARGS=--seeds-only"),),
    ),
    "chaos": Part("each kind of fault once, on a real cluster under load", jobs=1),
    "packages": Part(
        "what users install, on the oldest and the newest Python and the oldest libraries",
        needs_tools=False,
        commands=(
            Command(f"{PYTHON} -m tests.packaging.lowest", "tests/packaging/lowest.py"),
            Command("make packages", "tests/packaging/__main__.py", installs_last_commit=True),
            _pythons("--brief"),
        ),
    ),
}
"""What a release must pass. The promises about lost data come first."""

CAMPAIGN = {
    "more-seeds": Part(
        "two hours of new seeds, which must reach every probe and every effect of a fault",
        needs_tools=False,
        commands=(_seeds("MINUTES=120"),),
    ),
    "more-chaos": Part(
        "random mixes of faults, and a key service that flaps for ten minutes",
        commands=(
            _chaos("--all-features --minutes 10"),
            Command("make chaos-stretch", "tests/chaos/stretch/__main__.py"),
        ),
        tests=("cluster/encryption/test_key_services.py::test_a_key_service_that_flaps",),
    ),
    "soak": Part(
        "two hours of sick machines, which look for leaks",
        commands=(_chaos("--soak --minutes 120"),),
    ),
    "many-tables": Part(
        "the console of a cluster with 10,000 partitions",
        jobs=1,
        tests=("browser/test_real_clusters.py::test_many_tables_and_partitions",),
    ),
    "pictures": Part(
        "the manual's pictures after 15 minutes of traffic, written to build/pictures",
        jobs=1,
        tests=("browser/test_real_clusters.py::test_pictures",),
    ),
    "transports": Part(
        "the corpus over two more forms of gRPC's pipeline",
        jobs=1,
        needs_tools=False,
        tests=("conformance/test_corpus.py::test_transcript_in_a_bare_pipeline",),
    ),
    "pythons": Part(
        "the whole corpus on every Python", needs_tools=False, commands=(_pythons(""),)
    ),
    "bench": Part("all benchmarks", commands=(Command("make bench", "tests/bench/__main__.py"),)),
}
"""All that no release waits for. Each part does at length what the gate does briefly, or only measures."""

PARTS = GATE | CAMPAIGN
