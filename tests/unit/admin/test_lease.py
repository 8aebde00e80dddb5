"""The lease: one admin acts; another takes over when the first is silent, or at once when it says so."""

import asyncio

from admin.control.lease import VACANT_AFTER_LEASES, Lease
from catalog.rows import ADMIN_LEASE, setting_key
from runtime.cluster.catalog import CatalogClient
from tests.support.waiting import until
from tests.unit.admin.access.world import in_virtual_time
from tests.unit.catalog_fakes import FakeCluster

DURATION_S = 0.3


class Admin:
    def __init__(self, cluster, name, incarnation="1", **more):
        self.catalog = CatalogClient(cluster)
        self.history = []
        now = asyncio.get_running_loop().time
        self.lease = Lease(
            self.catalog, name, incarnation, now, self.history.append, DURATION_S, **more
        )
        self.task = None

    async def start(self):
        self.catalog.start()
        await self.catalog.ready()
        self.task = asyncio.get_running_loop().create_task(self.lease.run())

    async def die(self):
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)
        await self.catalog.stop()


def run(scenario):
    async def wrapped():
        async with asyncio.timeout(15):
            await scenario(FakeCluster())

    in_virtual_time(wrapped())


def test_one_of_two_acts_and_the_other_takes_over():
    async def scenario(cluster):
        first, second = Admin(cluster, "admin-0", "x"), Admin(cluster, "admin-1", "y")
        await first.start()
        await until(lambda: first.lease.is_held)
        await second.start()
        await asyncio.sleep(DURATION_S * 1.5)
        assert first.lease.is_held
        assert not second.lease.is_held
        await first.die()
        await until(lambda: second.lease.is_held)
        assert cluster.row(setting_key(ADMIN_LEASE)).values["holder"] == "admin-1"
        assert second.history == [True]
        await second.die()

    run(scenario)


def test_a_stopped_holder_ceases_to_act_before_another_takes_over():
    async def scenario(cluster):
        first, second = Admin(cluster, "admin-0", "x"), Admin(cluster, "admin-1", "y")
        await first.start()
        await until(lambda: first.lease.is_held)
        await first.die()
        await second.start()
        while not second.lease.is_held:  # noqa: ASYNC110
            await asyncio.sleep(DURATION_S / 100)
        assert not first.lease.is_held
        await second.die()

    run(scenario)


def test_two_live_admins_of_one_name_do_not_take_the_lease_in_turns():
    async def scenario(cluster):
        first, second = Admin(cluster, "admin-0", "1"), Admin(cluster, "admin-0", "2")
        await first.start()
        await until(lambda: first.lease.is_held)
        await second.start()
        await asyncio.sleep(3 * DURATION_S)
        assert (first.history, second.history) == ([True, False], [True])
        await first.die()
        await second.die()

    run(scenario)


def test_an_admin_that_may_not_act_calls_the_lease_vacant_only_when_nobody_renews_it():
    async def scenario(cluster):
        first = Admin(cluster, "admin-0", "x")
        unfit = Admin(cluster, "admin-1", "y", may_act=lambda: False)
        await first.start()
        await unfit.start()
        await asyncio.sleep(2 * VACANT_AFTER_LEASES * DURATION_S)
        assert not unfit.lease.is_vacant()
        await first.die()
        await asyncio.sleep((VACANT_AFTER_LEASES - 1) * DURATION_S)
        assert not unfit.lease.is_vacant()
        await asyncio.sleep(2 * DURATION_S)
        assert unfit.lease.is_vacant()
        await unfit.die()

    run(scenario)


def test_an_admin_that_stands_by_knows_whether_another_acts():
    async def scenario(cluster):
        first, second = Admin(cluster, "admin-0", "x"), Admin(cluster, "admin-1", "y")
        assert not first.lease.has_holder
        await first.start()
        await until(lambda: first.lease.has_holder)
        await second.start()
        await until(lambda: second.lease.has_holder)
        assert second.history == []
        cluster.is_away = True
        await until(lambda: not (first.lease.has_holder or second.lease.has_holder))
        await first.die()
        await second.die()

    run(scenario)


def test_a_restarted_admin_goes_on_at_once():
    async def scenario(cluster):
        dead = Admin(cluster, "admin-0", "1")
        await dead.start()
        await until(lambda: dead.lease.is_held)
        await dead.die()
        again = Admin(cluster, "admin-0", "2")
        await again.start()
        async with asyncio.timeout(DURATION_S / 2):
            await until(lambda: again.lease.is_held)
        await again.die()

    run(scenario)


def test_a_released_lease_is_free_at_once():
    async def scenario(cluster):
        first, second = Admin(cluster, "admin-0", "x"), Admin(cluster, "admin-1", "y")
        await first.start()
        await until(lambda: first.lease.is_held)
        first.task.cancel()
        await first.lease.release()
        assert first.history == [True, False]
        await second.start()
        async with asyncio.timeout(DURATION_S / 2):
            await until(lambda: second.lease.is_held)
        await first.die()
        await second.die()

    run(scenario)


def test_without_the_catalog_the_holder_stops_in_time_and_goes_on_later():
    async def scenario(cluster):
        admin = Admin(cluster, "admin-0")
        await admin.start()
        await until(lambda: admin.lease.is_held)
        cluster.is_away = True
        await until(lambda: not admin.lease.is_held)
        await until(lambda: admin.history == [True, False])
        cluster.is_away = False
        await until(lambda: admin.lease.is_held)
        assert admin.history == [True, False, True]
        await admin.die()

    run(scenario)
