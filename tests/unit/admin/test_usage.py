"""The daily sums against a model, with admins and routers that come and go, on a table in memory."""

import asyncio
import random
from collections import Counter
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from admin.control.monitoring.usage import service
from admin.control.monitoring.usage.keeper import UsageKeeper
from admin.control.monitoring.usage.service import UsageReader
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KeySchema
from proto.admin_pb2 import UsageRequest, UsageResponse
from runtime.history.journal import Journal
from runtime.history.table import HistoryUnavailable
from runtime.history.usage import UsageSums
from services.usage.holdings import life_of
from tests.unit.admin.access.world import in_virtual_time

JANUARY, FEBRUARY = 1_767_225_600, 1_769_904_000  # of 2026
MARCH_2027 = 1_803_859_200
HOUR, DAY = 3600, 86_400


class Refused(Exception):
    pass


class World:
    """A clock, a catalog, and the history's table, which stores a part of each write while it `fails`."""

    table_id = 1

    def __init__(self, now_s):
        self.now_s = self.created_s = now_s
        self.view = SimpleNamespace(settings={}, tables={})
        self.sizes, self.records, self.fails = {}, {}, False
        self._ids = count(1)

    async def write(self, records):
        for each in records[: len(records) // 2] if self.fails else records:
            stored = self.records.get(each[:2])
            if stored is None or stored.version <= each.version:
                self.records[each[:2]] = each
        if self.fails and records:
            raise HistoryUnavailable

    async def read(self, topic, first="", end="\xff"):
        found = (each for each in self.records.values() if each.expires_s >= self.now_s)
        return [each for each in found if each.topic == topic and first <= each.key < end]

    async def pages(self, topic):
        yield await self.read(topic)

    def process(self):
        journal = Journal(self, lambda: self.now_s, lambda: b"%d" % next(self._ids))
        usage = UsageSums(self, journal)
        return SimpleNamespace(table=self, journal=journal, usage=usage, retention_s=DAY)

    def admin(self):
        return UsageKeeper(self.view, self.process())

    def create(self, name, units, **tags):
        number, schema = next(self._ids), KeySchema("pk", "S", None, None)
        self.view.tables[name] = TableDescription(
            *(name, number, "", "ACTIVE", schema, (), "PROVISIONED", self.now_s * 1000 + number),
            *(units, 2 * units),
            tags=tuple(tags.items()),
        )
        self.sizes[number] = 0

    def change(self, name, **members):
        self.view.tables[name] = replace(self.view.tables[name], **members)

    async def observe(self, admin, after_s=0):
        self.now_s += after_s
        await admin.observe(list(self.view.tables.values()), self.sizes, self.now_s)

    async def abort(self, _code, reason):
        raise Refused(reason)

    async def usage(self, month, tag_key=""):
        catalog = SimpleNamespace(is_ready=True, view=self.view)
        reader, answer = UsageReader(catalog, self.process(), lambda: self.now_s), UsageResponse()
        async for part in reader.usage(UsageRequest(month=month, tag_key=tag_key), self):
            answer.MergeFrom(part)
        return answer


def change_something(world, chance):
    name, team = (
        chance.choice("abc"),
        chance.choice([{}, {"team": ""}, {"team": "x"}, {"team": "y"}]),
    )
    table, kind = world.view.tables.get(name), chance.randrange(7)
    if table is None or kind == 0:
        world.create(name, chance.randint(1, 9), **team)
    elif kind == 1:
        del world.view.tables[name]
    elif kind == 2:
        world.change(name, tags=(("other", str(chance.random())), *team.items()))
    elif kind == 3:
        world.change(name, billing_mode="PROVISIONED", read_units=chance.randint(1, 99))
    elif kind == 4:
        world.change(name, billing_mode="PAY_PER_REQUEST", read_units=0, write_units=0)
    elif kind == 5:  # a key conversion
        world.change(name, table_id=table.table_id + 10_000, uuid=str(chance.random()))
        world.sizes[table.table_id + 10_000] = world.sizes[table.table_id]
    else:
        world.sizes[table.table_id] = chance.randrange(10**6)


def figures(answer, tag_key):
    found = Counter()
    for row in answer.rows:
        value = row.tag_value if row.HasField("tag_value") else None
        of = value if tag_key else (row.table_name, row.created_ms)
        found[of, "reads"], found[of, "writes"] = row.consumed_read_units, row.consumed_write_units
        found[of, "read units"] = round(row.provisioned_read_unit_hours * HOUR)
        found[of, "write units"] = round(row.provisioned_write_unit_hours * HOUR)
        found[of, "bytes"] = round(row.byte_hours * HOUR)
    return +found


@pytest.mark.parametrize("seed", range(8))
def test_the_sums_on_both_sides_of_a_months_end_are_the_models(seed, monkeypatch):
    monkeypatch.setattr(service, "MESSAGE_ROWS", 3)
    chance, world = random.Random(seed), World(FEBRUARY - 2 * HOUR + seed)
    model = {(month, key): Counter() for month in ("2026-01", "2026-02") for key in ("", "team")}

    def note(month, table, amounts):
        owners = {"": (table.name, table.created_ms), "team": dict(table.tags).get("team")}
        for key, of in owners.items():
            model[month, key].update({(of, name): each for name, each in amounts.items()})

    async def scenario():
        admins, routers = [world.admin(), world.admin()], [world.process(), world.process()]
        while world.now_s < FEBRUARY + 2 * HOUR:
            if chance.random() < 0.5 or FEBRUARY <= world.now_s < FEBRUARY + 300:
                change_something(world, chance)
            event = chance.randrange(10)
            if event == 0:
                admins[0] = world.admin()  # killed, with what it had not written
            elif event == 1:
                admins.reverse()  # the lease changes hands, and nobody is told
            elif event == 2:
                await routers[0].journal.stop()
                routers = [routers[1], world.process()]
            for admin in admins[: 2 if event == 3 else 1]:
                await world.observe(admin)
            router, seconds = chance.choice(routers), chance.choice([60, 60, 60, 240])
            before = min(max(FEBRUARY - world.now_s, 0), seconds)
            for table in world.view.tables.values():
                reads, writes = chance.randrange(9) / 2, chance.randrange(9)
                router.usage.consume(life_of(table), table.tags, world.now_s, reads, writes)
                note("2026-01" if before else "2026-02", table, {"reads": reads, "writes": writes})
                held = {"read units": table.read_units, "write units": table.write_units}
                held["bytes"] = world.sizes[table.table_id]
                for month, part in (("2026-01", before), ("2026-02", seconds - before)):
                    note(month, table, {name: each * part for name, each in held.items()})
            world.fails = chance.random() < 0.3
            await asyncio.sleep(6)  # routers write, and repeat what has failed
            world.fails = False
            world.now_s += seconds
        for router in routers:
            await router.journal.stop()
        await world.observe(world.admin())
        for (month, key), expected in model.items():
            answer = await world.usage(month, key)
            assert figures(answer, key) == +expected
            assert not answer.gaps
        rows = (await world.usage("2026-02")).rows
        living = {(row.table_name, row.created_ms) for row in rows if not row.deleted_tables}
        assert living == {(each.name, each.created_ms) for each in world.view.tables.values()}
        assert len(rows) > len(living)

    in_virtual_time(scenario())


def gaps(answer):
    return [(gap.day, gap.seconds, gap.is_whole) for gap in answer.gaps]


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(
    ("away_s", "missing"),
    [
        (900, []),
        (901, [("2026-01-01", 600, False), ("2026-01-02", 301, False)]),
        (
            DAY + 660,
            [("2026-01-01", 600, False), ("2026-01-02", DAY, True), ("2026-01-03", 60, False)],
        ),
    ],
)
def test_time_without_an_admin_is_counted_or_named(away_s, missing, is_restarted):
    async def scenario():
        world = World(JANUARY + DAY - 1200)
        world.created_s -= 120
        world.create("a", HOUR)
        admin = world.admin()
        await world.observe(admin)
        await world.observe(admin, 600)
        admin = world.admin() if is_restarted else admin
        await world.observe(admin, away_s)
        await world.observe(admin, 300)
        answer = await world.usage("2026-01")
        assert gaps(answer) == missing
        counted_s = 900 + away_s * (not missing)
        assert answer.rows[0].provisioned_read_unit_hours == answer.counted_seconds == counted_s

    in_virtual_time(scenario())


def test_no_time_is_called_counted_before_its_tables_are_stored():
    async def scenario():
        world = World(JANUARY)
        world.created_s -= 120
        for name in "abcd":
            world.create(name, HOUR)
        admin = world.admin()
        await world.observe(admin)
        world.fails = True
        for _ in range(4):
            await world.observe(admin, 300)
        answer = await world.usage("2026-01")
        assert [row.provisioned_read_unit_hours for row in answer.rows] == [1200, 1200]
        assert gaps(answer) == [("2026-01-01", 1200, True)]
        world.fails = False
        await world.observe(admin, 60)
        answer = await world.usage("2026-01")
        assert [row.provisioned_read_unit_hours for row in answer.rows] == [1260] * 4
        assert gaps(answer) == []

    in_virtual_time(scenario())


def test_a_clock_that_is_behind_counts_nothing_twice():
    async def scenario():
        world = World(JANUARY)
        world.created_s -= 120
        world.create("a", HOUR)
        for after_s in (0, 600, -300, 600):
            await world.observe(world.admin(), after_s)
        assert (await world.usage("")).rows[0].provisioned_read_unit_hours == 900

    in_virtual_time(scenario())


def test_a_month_is_whole_once_it_is_closed_and_is_kept_until_13_more_have_ended():
    async def scenario():
        world = World(FEBRUARY - 30)
        world.created_s -= 120
        world.create("a", HOUR, team="x")
        admin = world.admin()
        await world.observe(admin)
        with pytest.raises(Refused, match="2026-02 has not begun"):
            await world.usage("2026-02")
        world.now_s = FEBRUARY
        assert gaps(await world.usage("2026-01")) == [("2026-01-31", 30, True)]
        del world.view.tables["a"]
        await world.observe(admin, 10)
        assert gaps(await world.usage("2026-01")) == []
        assert len((await world.usage("2025-12")).gaps) == 31

        world.now_s = MARCH_2027 - 1
        (row,) = (await world.usage("2026-01", "team")).rows
        assert (row.tag_value, row.provisioned_read_unit_hours, row.deleted_tables) == ("x", 30, 1)
        world.now_s += 1
        with pytest.raises(Refused, match="the oldest month is 2026-02"):
            await world.usage("2026-01")
        world.now_s += 1
        assert await world.read("usage 1 2026-01 held") == []
        (row,) = (await world.usage("2026-02", "team")).rows
        assert (row.tag_value, row.provisioned_read_unit_hours) == ("x", 10)

    in_virtual_time(scenario())


def test_records_of_version_1_are_read():
    stored = {
        "consumed": b"\x94\x92\xa1a\x07\xa1t\x03\x04",
        "held": b"\x95\x92\xa1a\x07\x00\x00\xc0\x81\xa1t\x94\x01\xcd\x0e\x10\xcd\x1c\x20\xcd\x2a\x30",
        "tags": b"\x91\x92\xa4team\xa1x",
    }
    world = World(JANUARY)
    for kind, data in stored.items():
        topic = f"usage 1 2026-01 {kind}"
        world.records[kind] = SimpleNamespace(topic=topic, key="t", data=data, expires_s=MARCH_2027)
    expected = {"reads": 3, "writes": 4, "read units": HOUR, "write units": 2 * HOUR}
    expected["bytes"] = 3 * HOUR
    found = figures(asyncio.run(world.usage("2026-01", "team")), "team")
    assert found == {("x", name): each for name, each in expected.items()}
