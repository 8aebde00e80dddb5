"""The time of the current turn, and the interface of the consensus core that the guard relies on."""

import random
from math import inf
from typing import Any, Protocol


class Moment:
    """The instant of the current turn, read once by the host and seen by everything below it.

    Attributes:
        disk_hangs_at: From when the sync in flight counts as hung; infinite while there is none.
        elections: How often a replica of this host has stood for election because its leader fell silent.
        passed_over: The ids of the nodes that get a leadership only by name, or if no other can take it.
    """

    __slots__ = ("disk_hangs_at", "elections", "now", "passed_over", "random")

    def __init__(self, chance: random.Random) -> None:
        self.now = 0.0
        self.random = chance
        self.disk_hangs_at = inf
        self.elections = 0
        self.passed_over: set[str] = set()


class ConsensusCore(Protocol):
    """The core as the guard sees it (`pysyncobj_group.Core` is one). Nodes are replica ids."""

    @property
    def term(self) -> int: ...  # noqa: D102
    @property
    def is_leader(self) -> bool: ...  # noqa: D102
    @property
    def leader(self) -> int | None: ...  # noqa: D102
    @property
    def commit_index(self) -> int: ...  # noqa: D102
    @property
    def applied_index(self) -> int: ...  # noqa: D102
    @property
    def own_term_index(self) -> int | None: ...  # noqa: D102
    @property
    def match_index(self) -> dict[int, int]: ...  # noqa: D102
    @property
    def next_index(self) -> dict[int, int]: ...  # noqa: D102
    @property
    def due_at(self) -> float: ...  # noqa: D102

    def deliver(self, source: int, message: dict[str, Any]) -> None: ...  # noqa: D102
    def beat(self) -> None: ...  # noqa: D102
