"""Draws how a seed's cluster is set up."""

from dataclasses import dataclass, field
from random import Random
from typing import Any

from tests.support import thresholds

THRESHOLD_CHOICES = {
    "default": lambda _: {},
    "lowest": lambda _: thresholds.lowest(),
    "highest": lambda _: thresholds.highest(),
    "mixed": thresholds.drawn,
}


@dataclass(frozen=True)
class Setup:
    """A cluster's setup, by default the cheapest. Real processes always have three replicas on LevelDB.

    Attributes:
        thresholds: A key of `THRESHOLD_CHOICES`.
        values: The thresholds that differ from their defaults.
        is_on_disk: Whether storage nodes use LevelDB and files, not memory.
    """

    has_processes: bool = False
    thresholds: str = "default"
    values: dict[str, Any] = field(default_factory=dict)
    replicas: int = 1
    is_on_disk: bool = False

    def __str__(self) -> str:
        replicas = "one replica" if self.replicas == 1 else f"{self.replicas} replicas"
        return f"{replicas} {'on disk' if self.is_on_disk else 'in memory'}, {self.thresholds} thresholds"


def draw_setup(seed: int, *, has_processes: bool = False, choice: str | None = None) -> Setup:
    """Draw a setup, with this choice of thresholds if one is given."""
    rng = Random(f"setup {seed}")
    replicas, is_on_disk = rng.choice((1, 3)), rng.random() < 0.5
    drawn = rng.choice(("default", *THRESHOLD_CHOICES))
    choice = choice or drawn
    return Setup(
        has_processes,
        choice,
        THRESHOLD_CHOICES[choice](rng),
        3 if has_processes else replicas,
        is_on_disk or has_processes,
    )
