"""One run: a regional table with items becomes strong, regional and strong again, under clients and faults.

Each conversion and each time between two has a `Storm` of its own. A conversion that is not over when its storm
ends goes on in calm, so that every run comes to an end. How far a run goes depends on its seed (`PLOTS`).
"""

import math
import random
from collections.abc import Callable, Sequence
from functools import partial
from itertools import combinations
from pathlib import Path
from types import SimpleNamespace

from admin.control.conversions import copier, handover, sides
from admin.control.strong_tables.conversion import retiring
from catalog.job_kinds import Step
from catalog.tables.table_descriptions import TableDescription
from tests.simulation.clusters import workload
from tests.simulation.clusters.changes import GLOBAL_INDEXES, TYPES, Changers, global_index
from tests.simulation.clusters.checks import check_histories
from tests.simulation.clusters.clients import COUNTERS, REGISTERS, definition
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.splits import Splits
from tests.simulation.clusters.transactions import LISTS
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, World
from tests.simulation.history.tables import TableHistory
from tests.simulation.parts import Preset, repeat
from tests.simulation.strong import checks, lost_regions
from tests.simulation.strong.clients import (
    ACCOUNTS,
    FAST_RATE,
    SLOW_RATE,
    RegionClients,
    Transactors,
    Whereabouts,
    still_key,
)
from tests.simulation.strong.faults import LOOK_S, Staleness, Storm, conversion_steps
from tests.simulation.strong.installation import (
    PATIENCE_S,
    POLL_S,
    REGIONS,
    RELAXED,
    Installation,
    Layout,
    WatchedCluster,
    regional_request,
    strong_request,
)
from tests.simulation.strong.streams import StreamChains
from tests.support.clients.environment import NO_ANSWER, Json, error_code

PLOTS = ("back", "again", "stays", "back", "killed", "back", "stays", "again", "stays", "cut off")
"""Seeds take these in turn. The table stays strong under faults, goes back to one region, or goes back and becomes
strong again. Or the run's only fault is a region that is killed, or cut off."""
SECOND_TABLE = "others"
STILLS = 8
"""Items that nobody changes, so that only the copy of a conversion carries them over. One is deleted each time
the table has become strong, and must not come back with the partitions that it has left."""
STORM_S = 4.0
"""The longest storm in a conversion, unless one long fault prolongs it."""
FAST_S = 4.0
"""How long clients are fast once the copy has begun. Without faults, the fence begins and ends within this time."""
SKEWS_S = (0.0, 0.2, 20.0, 120.0)
DAY_S = 25 * 3600.0
"""After this time an ended stream is gone, and with it the partitions that were kept for it."""
DAY_TAKES_S = 8.0
"""Within this time the admins have noticed that a day has passed."""
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
MAY_BE_REFUSED = ("ResourceInUseException", "LimitExceededException", "ValidationException")
"""How a table refuses a change while another one is under way, or an earlier attempt of the same one."""
SMALL = (
    (sides, "PAGE_ITEMS", 8),
    (sides, "WRITE_ACTIONS_MAX", 3),
    (copier, "ROUND_PAGES_MAX", 2),
    (handover, "CHECKPOINT_S", 0.3),
    (retiring, "GRACE_S", 6.0),
    (retiring, "INTERVAL_S", 1.0),
)
"""Bounds of conversions, made so small that a few items and seconds reach them: each is (module, name, value)."""


class _Changers(Changers):
    """Puts items that expire; in some runs it also changes indexes, streams and time to live."""

    def begin_with(self, *, has_changes: bool) -> None:
        repeat(self._world, self, 1.0, self._mortal)
        repeat(self._world, self, 0.4 * has_changes, self._change)


class Run(Preset):
    """One seed."""

    bounds = (*RELAXED, *SMALL)

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return plot_of(seed) not in ("killed", "cut off")

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        self.world, rng = world, world.rng
        self.regions = regions = Installation(world, directory, error_log, layout_of(world.seed))
        self._staleness = Staleness(world)
        self.parts = [regions, self._staleness]
        self._has_one_fault = plot_of(world.seed) in ("killed", "cut off")
        self._has_local_indexes = rng.random() < 0.5
        self._has_global_indexes = rng.random() < 0.4
        self._has_stream = rng.random() < 0.3
        self._has_changes = not self._has_stream and not self._has_one_fault and rng.random() < 0.3
        self._tables = [TABLE, SECOND_TABLE] if rng.random() < 0.25 else [TABLE]
        self._converting = converting_of(world.seed)
        self._witness = ""
        self._where = Whereabouts(regions)
        self._clients = RegionClients(regions, self._where, has_indexes=self._has_local_indexes)
        self._transactors = Transactors(self._clients, self._where, self._tables)
        anywhere = SimpleNamespace(world=world, routers=self._where.routers)
        self._changers = _Changers(anywhere, self._clients, lambda: None)
        self._splits = [Splits(each, Fate(each), self._clients) for each in regions.all_clusters()]
        self._day_began = 0.0
        self._splits_left = rng.choice((0, 2, 4))
        self._streams: dict[str, StreamChains] = {}
        self._stills = {
            f"k{n}": {**still_key(f"k{n}"), "v": {"N": str(n)}, "w": {"S": "still"}}
            for n in range(STILLS)
        }
        regions.network.has_hiccups = not self._has_one_fault
        checks.Votes(regions)
        for region in REGIONS:
            skew_s = rng.choice(SKEWS_S) * (2 * rng.random() - 1)
            for process in regions.processes_in(region):
                process.wall_offset_s += skew_s

    def play(self) -> None:
        """Play the run; a violation is raised."""
        rng = self.world.rng
        self._begin()
        if not self._has_one_fault:
            self._clients.sessions.note_faults(REGIONS, self.world.now)
        self._become_strong()
        plot = plot_of(self.world.seed)
        if self._has_one_fault:
            self._clients.rate = 2 * SLOW_RATE
            self.regions.run(1.0 + rng.random())
            lose = lost_regions.kill_a_region if plot == "killed" else lost_regions.cut_off_a_region
            began = self.world.now
            lost = lose(self.regions, self._where.serving)
            self._clients.sessions.note_faults([lost], began)
            self.regions.run(2.0)
        elif plot == "stays":
            self._stay(3.0 + 2.0 * rng.random())
        else:
            self._stay(1.5 * rng.random())
            self._become_regional()
            if plot == "again":
                self._become_strong()
        self._end()

    # --- the beginning ---

    def _begin(self) -> None:
        regions, converting = self.regions, self._converting
        regions.create(converting, self._definition())
        if SECOND_TABLE in self._tables:
            regions.create(converting, definition(SECOND_TABLE, 1, has_indexes=False))
        stills = [{"Put": {"TableName": TABLE, "Item": item}} for item in self._stills.values()]
        puts = stills + self._transactors.puts()
        regions.must(
            converting, "TransactWriteItems", TransactItems=puts, ClientRequestToken="first"
        )
        self._where.expect("regional", [converting])
        if self._has_stream:
            self._read_stream(converting, is_from_creation=True)
        if self.world.rng.random() < 0.5:
            expiry = {"Enabled": True, "AttributeName": "e"}
            regions.must(
                converting, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry
            )
            self._changers.begin_with(has_changes=self._has_changes)
        self._clients.rate = FAST_RATE
        self._clients.begin(4)
        self._transactors.begin()
        self._split_later()
        regions.run(0.3)
        self._clients.rate = SLOW_RATE

    def _definition(self) -> Json:
        partitions = self.world.rng.choice((1, 2, 2, 3))
        members = definition(TABLE, partitions, has_indexes=self._has_local_indexes)
        if self._has_global_indexes:
            members["GlobalSecondaryIndexes"] = [
                global_index(self.world.rng.choice(sorted(GLOBAL_INDEXES)))
            ]
            keys = {
                key["AttributeName"] for key in members["GlobalSecondaryIndexes"][0]["KeySchema"]
            }
            keys -= {each["AttributeName"] for each in members["AttributeDefinitions"]}
            members["AttributeDefinitions"] += [
                {"AttributeName": name, "AttributeType": TYPES[name]} for name in sorted(keys)
            ]
        if self._has_stream:
            members["StreamSpecification"] = STREAM
        return members

    def _read_stream(self, region: str, *, is_from_creation: bool) -> None:
        reader = StreamChains(self.regions.clusters[region], is_from_creation=is_from_creation)
        self._streams[region] = reader
        reader.begin()

    def _split_later(self) -> None:
        def split() -> None:
            if self._clients.is_on:
                converting = self._splits[1 + REGIONS.index(self._converting)]
                self.world.rng.choice((self._splits[0], converting)).split_any()
                self._split_later()

        if self._splits_left:
            self._splits_left -= 1
            self.world.after(self.world.rng.expovariate(0.3), split)

    # --- conversions ---

    def _stay(self, seconds: float) -> None:
        """Let time pass under faults, and with no conversion."""
        storm = Storm(self.regions, self._staleness)
        storm.blow(seconds)
        self._clients.rate = 3 * SLOW_RATE
        self.regions.until(lambda: not storm.is_on)
        self._clients.rate = SLOW_RATE

    def _convert(
        self,
        request: Callable[[str], Json],
        has_begun: Callable[[str], bool],
        members: Sequence[str],
    ) -> None:
        """Have the converting region convert all tables, and return when its jobs are over.

        The storm begins with the requests or, more often, with the step that it is to hit.

        Args:
            request: Returns the UpdateTable for a table's name.
            has_begun: Returns whether that request shows in a catalog.
            members: The regions that serve the tables while they are strong.
        """
        regions, world, rng = self.regions, self.world, self.world.rng
        converting, storm = regions.clusters[self._converting], Storm(regions, self._staleness)
        first = "never" if self._has_one_fault else rng.choice(("", Step.COPY, *[Step.FENCE] * 2))
        seen: set[str] = set()

        def reach(step: str) -> None:
            seen.add(step)
            if step == first:
                storm.blow(STORM_S * (0.4 + 0.6 * rng.random()))
            if step == Step.COPY:
                self._where.invite(members)
                self._clients.rate = FAST_RATE
                if not self._has_one_fault:
                    self._hinder_copy(storm)
                world.after(FAST_S, setattr, self._clients, "rate", SLOW_RATE)
            if step == Step.FENCE:
                self._clients.rush(16, 2.5)
                self._transactors.rush(6, 0.3)
                if not self._has_one_fault:
                    self._hinder_routers(storm)

        def is_over() -> bool:
            steps = conversion_steps(converting.view)
            for step in steps:
                if step not in seen:
                    reach(step)
            rows = [converting.view.tables.get(table) for table in self._tables]
            return not steps and all(map(self._is_converted, rows))

        reach("")
        self._where.invite(members if self._where.state == "becoming regional" else ())
        self._where.requested_at = math.inf
        for table in self._tables:
            self._update(self._converting, request(table), has_begun)
        self._where.requested_at = world.now
        deadline = world.now + PATIENCE_S
        while not is_over():
            if world.now > deadline:
                world.violate(
                    "not-converted", (self._where.state, list(converting.view.jobs.values()))
                )
            regions.run(LOOK_S)
        self._clients.rush(6, 0.5)
        self._transactors.repeat_recent()
        regions.run(0.3 + 0.5 * rng.random())
        for reader in self._where.readers:
            self._staleness.hold(reader, 0.0)
        storm.end()

    def _ends(self) -> tuple[WatchedCluster, WatchedCluster]:
        """Return the source and the target of the conversion."""
        ends = self.regions.clusters[self._converting], self.regions.stretch
        return ends if self._where.state == "becoming strong" else ends[::-1]

    def _hinder_routers(self, storm: Storm) -> None:
        """At a fence, keep some routers from hearing of the switch, or of the outcome of their last writes."""
        rng = self.world.rng
        source, _ = self._ends()
        for router in self._where.routers:
            if rng.random() < 0.5:
                self._staleness.hold(router, 4.0 * rng.random())
            if rng.random() < 0.25:
                storm.lose_answers(router, source)
                self._clients.perform(router, "add", rng.choice(COUNTERS), lambda _: None)
        for reader in self._where.readers:
            self._staleness.hold(reader, 2 * FAST_S)

    def _hinder_copy(self, storm: Storm) -> None:
        """When the copy begins, delay one of its rounds; and choose a router that will miss the switch."""
        rng, converting = self.world.rng, self.regions.clusters[self._converting]
        source, target = self._ends()
        if rng.random() < 0.4:
            storm.delay_a_round(converting, target)
        users = converting.routers if source is converting else self._where.routers
        spare = [router for router in users if router is not converting.routers[0]]
        if spare and rng.random() < 0.6:
            self._where.keep_for_reads(rng.choice(spare))

    def _is_converted(self, row: TableDescription | None) -> bool:
        if self._where.state == "becoming strong":
            return row is not None and row.is_remote
        return row is not None and row.strong is None

    def _become_strong(self) -> None:
        regions, rng, converting = self.regions, self.world.rng, self._converting
        others = [region for region in REGIONS if region != converting]
        self._witness = witness = rng.choice(("", "", *others))
        self._where.expect("becoming strong", [converting])

        def has_begun(table: str) -> bool:
            row = regions.clusters[converting].view.tables.get(table)
            return row is not None and row.strong is not None

        replicas = [region for region in REGIONS if region != witness]
        self._convert(lambda table: strong_request(table, converting, witness), has_begun, replicas)
        self._wait_for_all(lambda table: regions.why_not_strong(table, witness), "not-strong")
        self._where.expect("strong", replicas)
        self._await_service()
        self.world.stats["made strong with a witness" if witness else "made strong"] += 1
        deleted, _ = self._stills.popitem()
        regions.must(rng.choice(replicas), "DeleteItem", TableName=TABLE, Key=still_key(deleted))
        if len(self._streams) == 1:
            other = rng.choice([region for region in others if region != witness])
            if other not in self._streams:
                self._enable_stream(other)

    def _enable_stream(self, region: str) -> None:
        def has_begun(table: str) -> bool:
            row = self.regions.clusters[region].view.tables.get(table)
            return row is not None and row.stream is not None

        self._update(region, {"TableName": TABLE, "StreamSpecification": STREAM}, has_begun)
        self._read_stream(region, is_from_creation=False)

    def _become_regional(self) -> None:
        regions, before, replicas = self.regions, self._converting, self._where.serving
        self._converting = converting = self.world.rng.choice([before, *replicas])
        self._where.expect("becoming regional", [converting])
        for region, reader in self._streams.items():
            if region != converting:
                reader.ended_at = min(reader.ended_at, self.world.now)

        def has_begun(table: str) -> bool:
            own = regions.clusters[converting].view.tables.get(table)
            row = regions.stretch.view.tables.get(table)
            is_over = own is not None and own.strong is None
            return is_over or (row is not None and row.strong.phase != "STRONG")

        # A hasty client goes on as soon as its own region shows a plain table.
        is_hasty = self.world.rng.random() < 0.5
        why_not = regions.why_not_alone if is_hasty else regions.why_not_regional
        self._convert(
            lambda name: regional_request(name, converting, self._witness), has_begun, replicas
        )
        self._wait_for_all(lambda table: why_not(table, converting), "not-regional")
        for reader in self._streams.values():
            reader.note_tail(self._clients.sessions)
        self._where.expect("regional", [converting])
        self._await_service()
        self.world.stats[
            "made regional" if converting == before else "made regional elsewhere"
        ] += 1

    def _await_service(self) -> None:
        """Wait until each region that must serve has answered a client since the conversion."""
        where = self._where
        self._clients.rate = FAST_RATE
        self.regions.wait(lambda: ", ".join(sorted({*where.serving} - where.served)), "not-served")
        self._clients.rate = SLOW_RATE

    def _update(self, region: str, members: Json, has_begun: Callable[[str], bool]) -> None:
        """Repeat an UpdateTable until it is accepted, or until an attempt with an unknown outcome shows."""
        self.world.log("UPDATE", region, members)

        def difference() -> str:
            status, body = self.regions.call(region, "UpdateTable", **members)
            if status not in (NO_ANSWER, 200, 500, 503) and error_code(body) not in MAY_BE_REFUSED:
                self.world.violate("answer", (region, members, status, body))
            is_accepted = status == 200 or has_begun(members["TableName"])
            return "" if is_accepted else f"{region} answers {status} {body}"

        self.regions.wait(difference, "not-accepted")

    def _wait_for_all(self, why_not: Callable[[str], str], kind: str) -> None:
        self.regions.wait(lambda: next(filter(None, map(why_not, self._tables)), ""), kind)

    # --- the end ---

    def _end(self) -> None:
        regions, clients, serving = self.regions, self._clients, self._where.serving
        clients.is_on = self._changers.is_on = False
        regions.wait(lambda: "requests are open" * clients.is_waiting, "no-answer")
        for region in serving:
            self._read_all_keys(region)
        clients.give_up()
        check_histories(self.world, clients.histories)
        clients.sessions.check(clients.histories)
        if self._where.state == "strong":
            self._wait_for_all(lambda t: regions.why_not_strong(t, self._witness), "members")
        else:
            self._wait_for_all(lambda t: regions.why_not_regional(t, self._converting), "members")
        regions.wait(self._why_streams_differ, "stream")
        for reader in self._streams.values():
            reader.is_on = False
        # After a day, every item with a time to live may be missing.
        TableHistory(self.world, TABLE).check_items(self._items(TABLE), LISTS + ACCOUNTS)
        self._pass_a_day()
        regions.wait(self._what_is_left, "left-over")
        items = {name: item for table in self._tables for name, item in self._items(table).items()}
        self._transactors.check(items)
        stills = {name: item for name, item in items.items() if item.get("w") == {"S": "still"}}
        if stills != self._stills:
            self.world.violate("stills", (stills, self._stills))
        regions.wait(lambda: checks.why_settings_differ(regions, serving, TABLE), "settings")
        for region in serving:
            history, read = TableHistory(self.world, TABLE), partial(regions.must, region)
            regions.wait(partial(history.why_reads_differ, read, LISTS + ACCOUNTS), "reads")
        self._check_counts()

    def _read_all_keys(self, region: str) -> None:
        """Add a last strong read of each key to the histories. It shows a write that was lost."""
        router = self.regions.clusters[region].routers[0]
        unread = set(REGISTERS + COUNTERS)

        def read(key: str) -> None:
            def done(is_ok: bool) -> None:
                if is_ok:
                    unread.remove(key)
                else:
                    self.world.after(POLL_S, read, key)

            self._clients.perform(router, "read", key, done)

        for key in sorted(unread):
            read(key)
        self.regions.wait(lambda: f"{region}: {sorted(unread)}" * bool(unread), "not-served")

    def _items(self, table: str) -> dict[str, Json]:
        read = partial(self.regions.must, self._converting)
        return TableHistory(self.world, table).scan(read, ConsistentRead=True)

    def _why_streams_differ(self) -> str:
        items = self._items(TABLE) if self._streams else {}
        return next(filter(None, (each.difference(items) for each in self._streams.values())), "")

    def _pass_a_day(self) -> None:
        """Let the streams expire that have ended, and what was to expire of the items."""
        for process in self.regions.network.processes.values():
            process.wall_offset_s += DAY_S
        self._day_began = self.world.now

    def _what_is_left(self) -> str:
        regions = self.regions
        if self.world.now > self._day_began + DAY_TAKES_S:
            self._pass_a_day()  # a stream may have ended only after the last one had passed
        holders = [regions.clusters[region] for region in self._where.serving]
        if self._where.state == "strong":
            holders.append(regions.stretch)
        for cluster in regions.all_clusters():
            if left := checks.what_is_left(cluster, self._tables * (cluster in holders)):
                return left
        return ""

    def _check_counts(self) -> None:
        """Fail a run whose clients got nothing done, or whose histories were too hard to judge."""
        stats = self.world.stats
        for name in ("served while strong", "histories", "transactions", "sets of voters"):
            if not stats[name]:
                self.world.violate("tested-nothing", name)


def plot_of(seed: int) -> str:
    """Return what happens once a run's table is strong."""
    return PLOTS[seed % len(PLOTS)]


def converting_of(seed: int) -> str:
    """Return the region in which a run's table begins."""
    return REGIONS[seed % len(REGIONS)]


def layout_of(seed: int) -> Layout:
    """Return the size of a run's installation, and its round trips: one is 150 ms, and the others are less."""
    rng, converting = random.Random(f"layout {seed}"), converting_of(seed)
    seconds = [0.15, rng.uniform(0.01, 0.15), rng.uniform(0.01, 0.15)]
    rng.shuffle(seconds)
    return Layout(
        round_trips=dict(zip(combinations(REGIONS, 2), seconds, strict=True)),
        nodes={converting: rng.choice((1, 1, 1, 3))},
        routers={converting: rng.choice((1, 2))},
        admins={converting: rng.choice((1, 2))},
        # With a fourth node, repair has a place for the replicas of a killed region.
        stretch_nodes=4 if plot_of(seed) == "killed" else rng.choice((3, 3, 3, 4)),
    )


simulate = partial(workload.simulate, preset=Run)
