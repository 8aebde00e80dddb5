"""Clients renew expiring items while a region is stopped, cut off or restored.

The checker knows only what clients asked and were told, and reads as a client does. It holds the regions to the
manual: no region ever lacks an item that was renewed in time, a later write survives the expiry of an earlier one,
nothing expires after time to live was switched off, and everything else that has expired goes.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any
from unittest import mock

from runtime.clocks.cluster_clock import POLL_S
from storagenode.workers.expiry.other_regions import OtherRegions
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call, images_of
from tests.simulation.clusters.world import World
from tests.simulation.regions.restores import TABLE, Scene, play

FAULTS = "stopped", "cut off", "restored", "undelivered", "late writes undelivered"
"""What happens to region b. In the last two it is cut off first, and then only the items for it are lost. The last
begins after the renewals have arrived, so that b may expire items. Their later writes come between its lookup
and its deletion."""
STOPPED, CUT_OFF, RESTORED, UNDELIVERED, LATE_UNDELIVERED = FAULTS
FATES = ("left", "renewed", "made lasting", "renewed on both sides", "written late")
LIFE_S = 300
FAR_S = 1_000_000
HOUR_S = 3600
STALE_S = 10
"""How long region b has old items after their expiry. That is long enough to stand in for another region."""

Item = dict[str, Any]


def scan(cluster: Cluster) -> dict[str, Item]:
    page = call(cluster, "Scan", TableName=TABLE, ConsistentRead=True)
    return {item["pk"]["S"]: item for item in page["Items"]}


class Renewals:
    """The clients of one run. They make one request at a time, so the order of their writes is known."""

    def __init__(self, scene: Scene) -> None:
        self._scene, self._world = scene, scene.world
        self._expected: dict[str, Item] = {
            name: {"pk": {"S": name}, "v": {"N": str(value)}} for name, value in scene.items.items()
        }
        self._never_missing = set(self._expected)
        self._switch(is_on=True)
        scene.pass_time(HOUR_S)  # the least time between two changes of the setting

    def play(self, fault: str, fates: Sequence[str], *, switches_off: bool = False) -> None:
        """Write an item for each fate in both a and b, and let their first expiry pass during the fault."""
        scene = self._scene
        items = {f"{fate} {n}{at}": fate for n, fate in enumerate(fates) for at in "ab"}
        for name in items:
            self._put(getattr(scene, name[-1]), name, LIFE_S)
        self._agree()

        images = images_of(scene.b)
        if fault == STOPPED:
            self._stop()
        elif fault in (CUT_OFF, UNDELIVERED):
            scene.cut_off(scene.network.cut)
        self._world.stats[fault] += 1
        for name, fate in items.items():
            if fate in ("renewed", "renewed on both sides", "made lasting"):
                writers = scene.clusters if fault == RESTORED else (scene.a, scene.c)
                self._renew(self._world.rng.choice(writers), name, fate == "made lasting")
        if switches_off:
            self._switch(is_on=False)
            self._never_missing |= items.keys()
        if fault == RESTORED:
            self._agree()
            scene.wait(self._world.rng.choice((0.0, 5.0)))
            self._stop()
        elif fault == LATE_UNDELIVERED:
            self._agree()
            scene.wait(3.0)
            scene.cut_off(scene.network.cut)

        scene.pass_time(2 * LIFE_S)
        scene.wait(2 * POLL_S)  # until the regions' time has followed their clocks
        with self._after_lookups() if fault == LATE_UNDELIVERED else nullcontext():
            for name, fate in items.items():
                if fate == "written late":
                    self._put(scene.a, name, FAR_S)
                elif fate == "left" and not switches_off:
                    del self._expected[name]
        if fault == STOPPED:
            for process in scene.b.processes:
                process.restart()
        elif fault == RESTORED:
            scene.bring_back(images)
        elif fault == UNDELIVERED:
            scene.network.without_items = "b"
            scene.cut_off(scene.network.reconnect)
        for _ in range(STALE_S):
            scene.wait(1.0)
            self._read()
        for name, fate in items.items():
            if fate == "renewed on both sides":
                self._renew(scene.b, name)
        scene.network.without_items = ""
        scene.cut_off(scene.network.reconnect)
        self._agree()
        scene.wait(3.0)
        self._agree()

    @contextmanager
    def _after_lookups(self) -> Iterator[None]:
        """Let the regions look their due items up, and hold the answers back until the end of the context."""
        scene, look_up, is_held = self._scene, OtherRegions.unreplaced, True

        async def slowly(*arguments: Any) -> list[bytes] | None:
            keys = await look_up(*arguments)
            self._world.stats["lookups held back"] += bool(keys)
            while is_held:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            return keys

        with mock.patch.object(OtherRegions, "unreplaced", slowly):
            scene.network.without_items = "b"
            scene.cut_off(scene.network.reconnect)
            scene.wait(6.0)
            yield
            scene.wait(3.0)  # so that the deletions come later by every clock
            is_held = False

    def _stop(self) -> None:
        for process in self._scene.b.processes:
            process.end(machine=True)

    def _switch(self, *, is_on: bool) -> None:
        setting = {"Enabled": is_on, "AttributeName": "e"}
        call(self._scene.a, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=setting)

    def _after(self, seconds: int) -> dict[str, str]:
        return {"N": str(int(self._scene.a.routers[0].wall_s()) + seconds)}

    def _put(self, cluster: Cluster, name: str, life_s: int) -> None:
        item = {"pk": {"S": name}, "v": {"N": str(life_s)}, "e": self._after(life_s)}
        call(cluster, "PutItem", TableName=TABLE, Item=item)
        self._expected[name] = item

    def _renew(self, cluster: Cluster, name: str, is_for_ever: bool = False) -> None:
        """Change only the expiry. An update of a missing item would lose the other attribute."""
        item = self._expected[name]
        if is_for_ever:
            del item["e"]
            update = {"UpdateExpression": "REMOVE e"}
        else:
            item["e"] = self._after(FAR_S)
            values = {":e": item["e"]}
            update = {"UpdateExpression": "SET e = :e", "ExpressionAttributeValues": values}
        call(cluster, "UpdateItem", TableName=TABLE, Key={"pk": item["pk"]}, **update)
        self._never_missing.add(name)
        self._world.stats["renewals"] += 1

    def _read(self) -> list[dict[str, Item]]:
        found = [scan(cluster) for cluster in self._scene.clusters]
        for letter, items in zip("abc", found, strict=False):
            if missing := self._never_missing - items.keys():
                self._world.violate("live-item-expired", (letter, sorted(missing)))
        return found

    def _agree(self) -> None:
        def differences() -> list[object]:
            return [
                (name, self._expected.get(name), items.get(name))
                for items in self._read()
                for name in sorted({*items, *self._expected})
                if items.get(name) != self._expected.get(name)
            ]

        self._scene.until(lambda: not differences(), "not-as-written", differences)


def _at_random(fault: str, scene: Scene) -> None:
    rng = scene.world.rng
    fates = rng.choices(FATES, k=rng.choice((2, 6, 10)))
    Renewals(scene).play(fault, fates, switches_off=rng.random() < 0.25)


def simulate(
    seed: int, *, fault: str = "", fates: Sequence[str] = FATES, is_tracing: bool = False
) -> World:
    """Run a seed, and return its world. Seeds take the faults in turn, and every third has three regions.

    With `fault`, items of these fates meet that one, in two regions.
    """
    if fault:
        return play(
            lambda scene: Renewals(scene).play(fault, fates),
            seed,
            letters="ab",
            is_tracing=is_tracing,
        )
    script = partial(_at_random, FAULTS[seed % len(FAULTS)])
    return play(script, seed, letters="abc" if seed % 3 == 2 else "ab", is_tracing=is_tracing)
