"""One run: the seed draws the order of a story's steps, and what each acts on. Then its past is restored."""

from collections.abc import Callable
from typing import Any

from tests.simulation.clusters.world import World
from tests.simulation.erasures.history import Table
from tests.simulation.erasures.stage import KEYS, Stage, play

NAMES = ("first", "second", "third")
"""The names of regional tables. They are few, so that later tables get those of deleted ones."""
CHECKED_MOMENTS = 8


class Story:
    """Draws steps, and favours those that meet an earlier one: its key, its table or its name."""

    def __init__(self, stage: Stage) -> None:
        self._stage, self._history, self._rng = stage, stage.history, stage.world.rng
        self._key = self._rng.choice(KEYS)

    def play(self) -> None:
        stage, rng = self._stage, self._rng
        for key in KEYS:
            stage.put(stage.shared, rng.choice("ab"), key)
        stage.back_up(stage.shared, "a")
        steps = {
            self._write: 3,
            self._remember: 2,
            self._erase: 3,
            self._restore: 3,
            self._succeed: 2,
            self._copy: 1,
            self._drop: 2,
            self._part_or_meet: 2,
            self._set_back: 1,
        }
        for step in rng.sample(list(steps), sum(steps.values()), counts=list(steps.values())):
            step()
        if self._history.is_apart:
            stage.meet()
        for table in self._live:
            stage.check_table(table)
        moments = self._history.moments
        for moment in rng.sample(moments, min(len(moments), CHECKED_MOMENTS)):
            stage.check_moment(moment)

    @property
    def _live(self) -> list[Table]:
        return [each for each in self._history.tables if not each.is_deleted]

    def _place(self, tables: list[Table]) -> tuple[Table, str]:
        is_shared = self._history.is_apart and self._rng.random() < 0.6
        table = self._stage.shared if is_shared else self._rng.choice(tables)
        return table, self._rng.choice(list(table.items))

    def _next_key(self) -> str:
        if self._rng.random() < 0.3:
            self._key = self._rng.choice(KEYS)
        return self._key

    def _free_name(self) -> str | None:
        taken = {each.name for each in self._live}
        return next((name for name in NAMES if name not in taken), None)

    def _write(self) -> None:
        stage = self._stage
        # The checker could not tell whether a deletion or an erased write of a region is the one that arrives.
        kinds = [
            stage.put,
            stage.update,
            stage.update,
            *[stage.delete] * (not self._history.is_apart),
        ]
        self._rng.choice(kinds)(*self._place(self._live), self._next_key())

    def _remember(self, *place: Table | str) -> None:
        self._rng.choice((self._stage.point, self._stage.back_up))(
            *place or self._place(self._live)
        )

    def _target(self) -> str:
        key = self._next_key()
        return self._rng.choice((key, key[:3]))

    def _erase(self, *place: Table | str) -> None:
        stage, rng = self._stage, self._rng
        table, region = place or self._place(self._history.tables)
        ancestors = [each for each in table.forks if each.is_deleted and rng.random() < 0.7]
        stage.erase(table, region, self._target(), ancestors)
        if not table.is_deleted and rng.random() < 0.6:
            stage.put(table, region, self._key)
            self._remember(table, region)
        if self._history.is_apart and table is stage.shared and rng.random() < 0.6:
            stage.update(table, "b" if region == "a" else "a", self._key)

    def _restore(self) -> None:
        moments = [e for e in self._history.moments if e.region == "a" and e.alternatives is None]
        if name := self._free_name():
            self._stage.restore(self._rng.choice(moments), name)

    def _succeed(self) -> None:
        """A restored table takes the place of its source, which was used for a while longer."""
        stage, regional = self._stage, self._live[1:]
        if regional and (name := self._free_name()):
            source = self._rng.choice(regional)
            successor = stage.restore(stage.back_up(source, "a"), name)
            stage.update(source, "a", self._next_key())
            stage.drop(source)
            self._erase(successor, "a")

    def _copy(self) -> None:
        if name := self._free_name():
            self._stage.copy(self._rng.choice(self._live), name)

    def _drop(self) -> None:
        if regional := self._live[1:]:
            self._stage.drop(self._rng.choice(regional))

    def _part_or_meet(self) -> None:
        if self._history.is_apart:
            self._stage.meet()
        else:
            self._stage.part()
            self._erase(self._stage.shared, self._rng.choice("ab"))

    def _set_back(self) -> None:
        stage, rng, target = self._stage, self._rng, self._target()

        def erase() -> None:
            stage.erase(stage.shared, rng.choice("ab"), target)
            if rng.random() < 0.7:
                stage.put(stage.shared, rng.choice("ab"), self._key)

        if self._history.is_apart:
            stage.meet()
        stage.update(stage.shared, "a", self._key)
        stage.set_back(erase, self._key, restarts=rng.random() < 0.3)


def _story(stage: Stage) -> None:
    Story(stage).play()


def simulate(seed: int, *, script: Callable[[Stage], None] = _story, **options: Any) -> World:
    """Run a seed, and return its world. `script` may be one of `scenes.py`, and `options` are those of `play`."""
    return play(script, seed, **options)
