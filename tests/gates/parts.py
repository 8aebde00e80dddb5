"""The parts of `.ci/release`. Each must end within half an hour on two cores; split one that grows past that."""

from typing import NamedTuple


class Part(NamedTuple):
    """One part.

    Attributes:
        commands: Shell commands, which run in the repository's root. `$RESULTS` is a folder for the commit.
        needs_tools: Whether `.ci/install-tools` must run first.
    """

    commands: tuple[str, ...]
    needs_tools: bool = True


def _tests(name: str, *further: str, flags: str = "") -> dict[str, Part]:
    """Make a part that runs the tests which `selection.py` gives it, and then further commands."""
    return {name: Part((f"make test-part PART={name} {flags}".strip(), *further))}


CAMPAIGN_PARTS = 5
CAMPAIGN_PART_MINUTES = 24
_CAMPAIGN = (
    f"make simulate MINUTES={CAMPAIGN_PART_MINUTES} SIMULATE_ARGS="
    f'"--tally $RESULTS/campaign.json --total-minutes {CAMPAIGN_PARTS * CAMPAIGN_PART_MINUTES}"'
)

PARTS = {
    **_tests("cluster"),
    **_tests("timed", flags="TEST_JOBS=0"),
    **_tests("faults"),
    **_tests("damage"),
    **_tests("backups"),
    **_tests("commands"),
    **_tests("programs"),
    **_tests("deploy"),
    **_tests("upgrade", "make upgrade", "make tls"),
    **_tests("scenes", flags="TEST_JOBS=2"),
    **_tests("simulation", flags="TEST_JOBS=2"),
    **_tests("planted", flags="TEST_JOBS=2"),
    **_tests("planted-operator", flags="TEST_JOBS=2"),
    **_tests("planted-regions", flags="TEST_JOBS=2"),
    **_tests("many-tables", flags="TEST_JOBS=0"),
    # A gate leaves the manual's pictures alone.
    **_tests("long", flags="CONSOLE_PICTURES=$RESULTS"),
    "pythons": Part(("make pythons",), needs_tools=False),
    "packages": Part(
        ("make venv", ".venv/bin/python -m tests.packaging.lowest", "make packages"),
        needs_tools=False,
    ),
    "chaos": Part(("make chaos CHAOS_ARGS=--all-features", "make chaos-stretch")),
    **{
        f"seeds-{number + 1}": Part((_CAMPAIGN,), needs_tools=False)
        for number in range(CAMPAIGN_PARTS)
    },
}
