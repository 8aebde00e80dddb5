"""Who reads moments straight from the archive, as jobs do. What they got is compared when the truth is complete."""

import zlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from typing import Any

from admin.control.backups.cuts import Cuts, Lost
from catalog.backups.rows import ArchiveRow, Moment, Window, row_name
from runtime.archive.erasures import NOTHING_ERASED
from runtime.cluster.catalog import CatalogUnavailable
from runtime.objects.store import StoreError
from tests.simulation.archives.store import SimStore
from tests.simulation.archives.truth import Items, Truth
from tests.simulation.archives.writers import balance
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.parts import spawn


@dataclass
class Reading:
    moment: Moment
    items: Items = field(default_factory=dict)
    lost: str = ""
    is_over: bool = False


class Readers:
    def __init__(self, cluster: Cluster, truth: Truth, store: SimStore) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._truth = truth
        self._store = store
        self._readings: list[Reading] = []
        self.table_id = 0

    def row(self) -> ArchiveRow | None:
        """The newest row of the archive that a running process knows."""
        views = [
            each.product.catalog.view
            for each in (*self._cluster.admins, *self._cluster.routers)
            if each.is_running
        ]
        rows = [view.rows(ArchiveRow).get(row_name(self.table_id)) for view in views]
        return max(filter(None, rows), key=lambda row: row.version, default=None)

    def windows(self) -> list[Window]:
        """The windows of that row that have times."""
        row = self.row()
        return [window for window in (row.windows if row else ()) if window.latest_us]

    def random_moment(self, window: Window) -> Moment:
        """Mostly just before or at a change, or at an end of the window."""
        rng = self._world.rng
        near = [
            at_us
            for time_us in self._truth.times(self.table_id)
            for at_us in (time_us - 1, time_us)
            if window.earliest_us <= at_us <= window.latest_us
        ]
        ends = [window.earliest_us, window.latest_us]
        at_us = rng.choice(near if near and rng.random() < 0.75 else ends)
        return Moment(self.table_id, at_us, window.folder)

    def read_offered(self) -> None:
        """A time of the newest window, often its last: changes that come later must not fall before it."""
        for window in self.windows()[-1:]:
            latest = Moment(self.table_id, window.latest_us, window.folder)
            self.read(self.random_moment(window) if self._world.rng.random() < 0.5 else latest)

    def read(self, moment: Moment) -> Reading:
        reading = Reading(moment)

        async def read(cuts: Cuts) -> None:
            after = b""
            # In two goes, as a job that is taken over.
            async for items in cuts.items(moment, NOTHING_ERASED, after, lose):
                reading.items.update((item.key, item.body) for item in items)
                after = items[-1].key
                break
            async for items in cuts.items(moment, NOTHING_ERASED, after, lose):
                if items[0].key <= after:
                    self._world.note("read-twice", (moment, items[0].key))
                reading.items.update((item.key, item.body) for item in items)
                after = items[-1].key

        def lose(loss: str) -> None:
            reading.lost = loss

        self._run(reading, read, moment)
        return reading

    def read_by_differences(self, since: Moment, until: Moment) -> Reading:
        """The later moment, as the earlier one and what an incremental export says."""
        reading = Reading(until, self._truth.items_at(self.table_id, since.at_us))

        async def read(cuts: Cuts) -> None:
            async for differences in cuts.differences(since, until, NOTHING_ERASED):
                for key, old, new, time_us, *_ in differences:
                    if (
                        reading.items.pop(key, None) != old
                        or not since.at_us < time_us <= until.at_us
                    ):
                        self._world.note("wrong-difference", (since, until, key))
                    if new is not None:
                        reading.items[key] = new

        self._run(reading, read, since)
        return reading

    def _run(
        self, reading: Reading, read: Callable[[Cuts], Coroutine[Any, Any, None]], oldest: Moment
    ) -> None:
        admin = self._world.rng.choice(self._cluster.admins)

        async def run() -> None:
            try:
                await read(admin.product.backups.cuts)
            except Lost as error:
                reading.lost = str(error)
            except (StoreError, CatalogUnavailable):
                return
            finally:
                reading.is_over = True
            # Nothing keeps its objects, as a job would: its time may have left the period meanwhile.
            if (
                not reading.lost
                or any(
                    window.folder == oldest.folder and window.earliest_us <= oldest.at_us
                    for window in self.windows()
                )
                or oldest.backup
            ):
                self._readings.append(reading)

        spawn(admin, run)

    def finish(self, readings: list[Reading]) -> None:
        world = self._world
        if not world.run(world.now + 30.0, lambda: all(each.is_over for each in readings)):
            world.violate("not-read", [each.moment for each in readings if not each.is_over])

    def check(self) -> None:
        """All that was read is what the table held."""
        readings, self._readings = self._readings, []
        for reading in readings:
            self._world.stats["moments compared"] += 1
            if reading.lost:
                self._world.violate("lost", (reading.moment, reading.lost))
            self.compare(reading.moment, reading.items)

    def compare(self, moment: Moment, items: Items) -> None:
        if balance(items):
            self._world.violate("transaction-cut", (moment, balance(items)))
        expected = self._truth.items_at(self.table_id, moment.at_us)
        if items != expected:
            wrong = sorted(set(items.items()) ^ set(expected.items()))
            self._world.violate("wrong-moment", (moment, wrong[:4]))

    def damage_one(self, moment: Moment) -> None:
        """With one object damaged or gone, a moment is read right or said to be lost."""
        rng, content = self._world.rng, self._store.content
        self._store.fetched.clear()
        self.finish([self.read(moment)])
        keys = sorted(key for key in content if key.startswith(moment.folder))
        needed = [key for key in keys if key in self._store.fetched]
        segments = [key for key in needed if "/changes/" in key]
        key = rng.choice(rng.choice((keys, needed or keys, segments or keys)))
        whole = content[key]
        draw = rng.random()
        if draw < 0.4:
            del content[key]
        elif draw < 0.6:
            kind = key.removeprefix(moment.folder).split("/")[1]
            if kind in ("changes", "parts"):
                content[key] = content[rng.choice([each for each in keys if f"/{kind}/" in each])]
        else:
            at = rng.randrange(len(whole))
            content[key] = whole[:at] + bytes([whole[at] ^ 1 << rng.randrange(8)]) + whole[at + 1 :]
        self._world.log("DAMAGE", key, zlib.crc32(content.get(key, b"")))
        self.read_beside_damage(replace(moment, accepts_loss=rng.random() < 0.5))
        content[key] = whole

    def read_beside_damage(self, moment: Moment) -> None:
        """A moment is read right, or said to be lost."""
        reading = self.read(moment)
        self.finish([reading])
        self._readings.clear()
        self._world.stats["damage told" if reading.lost else "damage without effect"] += 1
        if reading.lost:
            took_effect("a reader met a damaged or missing object")
        else:
            self.compare(moment, reading.items)
