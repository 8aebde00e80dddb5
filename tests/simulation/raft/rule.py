"""A row of the table in `rules.py`."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.simulation.patching import Patch


@dataclass(frozen=True)
class Rule:
    """A safety rule and its test: a scenario, random faults (`mutations.py`), or a test of another file."""

    said: str
    scenario: Callable[[], str] | None = None
    off: tuple[Patch, ...] = ()
    by_chance: str = ""
    test: str = ""

    @property
    def shown_by(self) -> str:
        if self.scenario is not None:
            return f"`{self.scenario.__module__.rpartition('.')[2]}.{self.scenario.__name__}`"
        if self.by_chance:
            return f"`mutations`: {self.by_chance}"
        return f"`{self.test}`"
