"""The clients of the simulator `clusters`, in three regions that do not always have the table."""

import itertools
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from tests.simulation.clusters.clients import COUNTERS, REGISTERS, Clients
from tests.simulation.clusters.processes import RouterProcess
from tests.simulation.clusters.sessions import Sessions
from tests.simulation.clusters.transactions import LISTS, REPEATS_S
from tests.simulation.clusters.walks import STILL
from tests.simulation.strong.installation import Installation
from tests.support.clients.environment import Json, OnAnswer, error_code
from tests.support.clients.transactions import Bank, Items, Lists, Transactor

NOT_EXECUTED = (503, {"__type": "ServiceUnavailable"})
SLOW_RATE = 1.5
FAST_RATE = 6.0
"""Requests of a client in a second, if answers took no time. Clients are fast only around a fence."""
ACCOUNTS = ("aa", "ab", "ac", "ad")


class Whereabouts:
    """Which regions must serve the tables, and since when.

    Attributes:
        routers: Where clients send requests: the regions that must serve, and those that are invited.
        readers: Routers that get only strong reads for now. A refused write would make them look at the catalogs.
        state: What the tables are or become, as counts name it.
        requested_at: Since when all tables have been asked for that state. Until then, only some may be strong.
        served: The regions in which a request has succeeded in this state.
    """

    def __init__(self, regions: Installation) -> None:
        self._regions = regions
        self._since: dict[str, float] = {}
        self.routers: list[RouterProcess] = []
        self.readers: list[RouterProcess] = []
        self.state = "regional"
        self.requested_at = 0.0
        self.served: set[str] = set()

    @property
    def serving(self) -> list[str]:
        """The regions that must serve now."""
        return list(self._since)

    def expect(self, state: str, serving: Iterable[str]) -> None:
        """Note a new state, in which these regions must serve. Clients try the others only as `invite` says."""
        now = self._regions.world.now
        self.state, self.served = state, set()
        self._since = {region: self._since.get(region, now) for region in serving}
        self.invite(())

    def invite(self, others: Iterable[str]) -> None:
        """Let clients try these regions too, which may or may not have the tables."""
        self.readers.clear()
        self.routers[:] = [
            router
            for region in dict.fromkeys((*self._since, *others))
            for router in self._regions.clusters[region].routers
        ]

    def keep_for_reads(self, router: RouterProcess) -> None:
        """Send a router only strong reads, until the next invitation or state."""
        self.routers.remove(router)
        self.readers.append(router)

    def must_serve(self, region: str, since: float) -> bool:
        """Return whether a region has had to serve the tables all the time since then."""
        return self._since.get(region, math.inf) <= since


class _Sessions(Sessions):
    """A router waives its session guarantee towards each cluster by itself."""

    def __init__(self, regions: Installation) -> None:
        super().__init__(regions.world)
        self._region_of = regions.network.regions
        self._disturbed_at: dict[str, float] = {}

    def note_faults(self, regions: Iterable[str], since: float) -> None:
        """Note from when on the run's faults may have cut these regions off."""
        for region in regions:
            self._disturbed_at.setdefault(region, since)

    def waived(self, router: RouterProcess) -> int:
        return super().waived(router) + router.product.stretch.client.waived_reads

    def may_waive(self, router: str, since: float, until: float) -> bool:
        """Return whether a read has waited, or the router may have been cut off, in which case it does not wait."""
        is_disturbed = self._disturbed_at.get(self._region_of[router], math.inf) <= until
        return is_disturbed or super().may_waive(router, since, until)


class RegionClients(Clients):
    """Takes the refusals that a conversion explains for "not executed", which the histories must then bear out."""

    def __init__(self, regions: Installation, where: Whereabouts, *, has_indexes: bool) -> None:
        super().__init__(regions.world, where.routers, has_indexes=has_indexes)
        self._where = where
        self.sessions = _Sessions(regions)
        self.rate = SLOW_RATE

    def rush(self, count: int, within_s: float) -> None:
        """Send further writes, each followed by a strong read anywhere. The usual clients soon wait at a fence."""
        rng = self.world.rng

        def write() -> None:
            if self.is_on:
                key = rng.choice(REGISTERS + COUNTERS)
                kind = "add" if key in COUNTERS else rng.choice(("exchange", "take"))
                self.perform(rng.choice(self._routers), kind, key, partial(read, key))

        def read(key: str, is_done: bool) -> None:
            if self.is_on and is_done:
                self._read_anywhere(key, lambda _: None)

        for _ in range(count):
            self.world.after(within_s * rng.random() ** 2, write)

    def _read_anywhere(self, key: str, then: Callable[[bool], None]) -> None:
        router = self.world.rng.choice(self._routers + 3 * self._where.readers)
        self.perform(router, "read", key, then)

    def _look_or_think(self, router: RouterProcess, key: str, done: bool) -> None:
        """Often read what was just answered at once, strongly and through any region: an old item shows then."""
        if self.is_on and done and self.world.rng.random() < 0.5:
            self._read_anywhere(key, lambda _: self._think())
        else:
            super()._look_or_think(router, key, done)

    def walk(self, router: RouterProcess, key: str, then: Callable[[bool], None]) -> None:
        """Walk half as often as in one cluster, since many pages between regions keep a client for seconds."""
        if self.world.rng.random() < 0.5:
            super().walk(router, key, then)
        else:
            then(False)

    def ask(
        self,
        router: RouterProcess,
        kind: str,
        operation: str,
        members: Json,
        judge: Callable[[int, Json], bool],
        then: Callable[[bool], None],
        *what: object,
    ) -> None:
        world, where, invoked = self.world, self._where, self.world.now

        def excusing(status: int, body: Json) -> bool:
            code = error_code(body)
            is_absent = code == "ResourceNotFoundException"
            is_mixed = code == "ValidationException" and "strong" in body["message"].lower()
            if is_absent and not where.must_serve(router.options.region, invoked):
                status, body = NOT_EXECUTED
            elif is_mixed and invoked < where.requested_at:
                world.stats["mixed transactions refused"] += 1
                status, body = NOT_EXECUTED
            elif status == 200:
                world.stats[f"served while {where.state}"] += 1
                where.served.add(router.options.region)
                if where.state == "strong":
                    world.stats[f"{operation} served while strong"] += 1
            return judge(status, body)

        super().ask(router, kind, operation, members, excusing, then, *what)


class _BesideRegisters(Items):
    """Items in tables with a sort key, which the walks of `Clients` pass over."""

    def place(self, key: str) -> Json:
        return {"TableName": self._table_of(key), "Key": still_key(key)}

    def puts(self) -> list[Json]:
        return [
            {"Put": {"TableName": self._table_of(key), "Item": still_key(key) | self._first}}
            for key in self.keys
        ]


class _Lists(Lists, _BesideRegisters):
    pass


class _Bank(Bank, _BesideRegisters):
    pass


def still_key(name: str) -> Json:
    """Return the key of an item that is neither a register nor a counter."""
    return {"pk": {"S": f"{STILL}-{name}"}, "sk": {"S": name}}


class Transactors:
    """Clients of lists and of a bank, whose items lie in the given tables in turn."""

    def __init__(self, clients: RegionClients, where: Whereabouts, tables: Sequence[str]) -> None:
        self._world = clients.world
        self._clients = clients
        self._where = where
        table_of = dict(zip(LISTS + ACCOUNTS, itertools.cycle(tables))).__getitem__
        self._lists = _Lists(LISTS, table_of)
        self._bank = _Bank(ACCOUNTS, table_of)
        self._numbers = itertools.count(1)
        self._sent: dict[str, tuple[float, Json]] = {}  # by token, with the first attempt's time
        self._done: dict[str, None] = {}

    def puts(self) -> list[Json]:
        """Return the actions of the transaction that must come before `begin`."""
        return self._lists.puts() + self._bank.puts()

    def begin(self) -> None:
        """Work as long as the other clients do."""
        for items in (self._lists, self._lists, self._bank):
            self._think(items)

    def rush(self, count: int, within_s: float) -> None:
        """Take further steps in the next moments."""
        rng = self._world.rng
        for _ in range(count):
            self._world.after(within_s * rng.random(), self._step, self._lists, lambda: None)

    def repeat_recent(self) -> None:
        """Send the appends of the last seconds that were done once more, under their tokens."""
        for token in list(self._done):
            began, members = self._sent[token]
            if self._may_repeat(began, 0):
                self._world.stats["tokens repeated after a conversion"] += 1
                self._ask("TransactWriteItems", members, lambda *_: None, "repeat")

    def _think(self, items: Lists | Bank) -> None:
        pause_s = self._world.rng.expovariate(self._clients.rate)
        self._world.after(pause_s, self._step, items, partial(self._think, items))

    def _step(self, items: Lists | Bank, then: Callable[[], None]) -> None:
        if self._clients.is_on:
            items.step(Transactor(self._world, self._ask, self._numbers, self._may_repeat, then))

    def _may_repeat(self, began: float, _attempts: int) -> bool:
        return self._world.now < began + REPEATS_S and self._clients.is_on

    def _ask(self, operation: str, members: Json, then: OnAnswer, *label: Any) -> None:
        def judge(status: int, body: Json) -> bool:
            if status == 200 and kind == "append" and token:
                self._done[token] = None
            then(status, body)
            return status == 200

        router = self._world.rng.choice(self._where.routers)
        kind, *details = label
        token = members.get("ClientRequestToken", "")
        self._sent.setdefault(token, (self._world.now, members))
        self._clients.ask(router, kind, operation, members, judge, lambda _: None, *details, token)

    def check(self, items: dict[str, Json]) -> None:
        """Judge all that the clients were told by the items in the end, which are given by sort key."""
        self._lists.check(self._world, {name: items[name] for name in LISTS})
        self._bank.check(self._world, [items[name] for name in ACCOUNTS])
