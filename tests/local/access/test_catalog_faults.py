"""No restriction is lost when its row cannot be read, or when the catalog's feed fails to bring it."""

import asyncio
from dataclasses import replace

import pytest

from admin.control.tables.policy_reconciler import PolicyReconciler
from catalog.access_rows import AuthMode, AuthModeRow
from catalog.identities.directory import Directory
from catalog.identities.permissions import user_principal
from catalog.identities.rows import ManagedPolicy, PolicyVersion, User
from catalog.resource_policies.rows import ResourcePolicyRow
from datamodel.errors import ServiceUnavailableError
from datamodel.policies.evaluation import Decision, evaluate
from datamodel.policies.principals import root_principal
from proto.wire.feed_messages import FeedPage, ReadFeed
from router.access.resource_policies import policy_of
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.authentication import Authenticator, NeedsCatalog
from runtime.cluster.catalog import CatalogClient
from tests.local.access.test_authenticator import request_of
from tests.unit.catalog_fakes import FakeCluster
from tests.unit.router.iam.harness import ACCOUNT, ARN, READ, Router
from tests.unit.router.table_operations_harness import run
from tests.unit.router.test_resource_policies import ORDERS, create, document

NEWER = {"format": {"N": "99"}}
NO_VERSION = {"version": {"S": "?"}}


async def loaded(cluster):
    catalog = CatalogClient(cluster)
    catalog.start()
    await catalog.ready()
    return catalog


def read(principal, policy=None):
    return evaluate(principal, "dynamodb:GetItem", ORDERS["ResourceArn"], {}.get, policy)


@pytest.mark.parametrize("damage", [NEWER, NO_VERSION, {"document": {"N": "1"}}])
def test_an_unreadable_resource_policy_denies_everything_until_it_is_deleted(damage):
    async def scenario(router):
        table = await create(router, ResourcePolicy=document())
        (row,) = router.catalog.view.rows(ResourcePolicyRow).values()
        router.cluster.put(replace(row, version=2), **damage)
        await router.catalog.catch_up(60)
        looking_up = CatalogClient(router.cluster)
        await looking_up.refresh_table("orders")
        await PolicyReconciler(looking_up).reconcile()
        for catalog in (router.catalog, looking_up, await loaded(router.cluster)):
            policy = policy_of(catalog.view, table.table_id)
            assert read(root_principal(ACCOUNT), policy) is Decision.RESOURCE_DENIES
        if damage is not NO_VERSION:
            await router.ok("DeleteResourcePolicy", **ORDERS)
            assert policy_of((await loaded(router.cluster)).view, table.table_id) is None

    run(scenario)


@pytest.mark.parametrize("damage", [NEWER, NO_VERSION, {"mode": {"S": "stricter"}}])
def test_an_unreadable_mode_is_enforce(damage):
    async def scenario():
        cluster = FakeCluster([AuthModeRow(AuthMode.OPEN)])
        following = await loaded(cluster)
        cluster.put(AuthModeRow(AuthMode.OPEN, 2), **damage)
        await following.catch_up(60)
        for catalog in (following, await loaded(cluster)):
            assert AuthModeFollower(catalog, None, may_be_open=True).stored is AuthMode.ENFORCE

    asyncio.run(scenario())


def test_an_unreadable_boundary_denies_everything():
    async def decision(damage):
        cluster = FakeCluster()
        versions = (PolicyVersion("v1", READ, 0),)
        cluster.put(ManagedPolicy(id="ANPA", name="b", versions=versions), **damage)
        user = User(id="AIDA", name="ada", inline_policies={"p": READ}, boundary=f"{ARN}policy/b")
        return read(user_principal(Directory((await loaded(cluster)).view, ACCOUNT), user))

    assert asyncio.run(decision({})) is Decision.ALLOWED
    assert asyncio.run(decision(NEWER)) is Decision.BOUNDARY_DENIES


class CutOffFeed(FakeCluster):
    """A catalog with one router, whose feed comes from a replica that hears of no change."""

    async def start(self):
        self.time = 0
        self._polls = asyncio.Queue()
        router = Router(self)
        self.view = router.catalog.view
        self.authenticator = Authenticator(
            router.catalog, router.identities, "r", lambda: self.time, float, 900, 5
        )
        self._poll = await self._polls.get()
        return self

    async def request(self, request, timeout_s, leader=True):
        if not (isinstance(request, ReadFeed) and request.wait_ms):
            return await super().request(request, timeout_s)
        self._polls.put_nowait(ended := asyncio.Event())
        await ended.wait()
        return FeedPage(0, [], request.position)

    async def send_empty_page(self, at):
        self.time = at
        self._poll.set()
        self._poll = await self._polls.get()


@pytest.mark.parametrize(
    "row", [AuthModeRow(AuthMode.ENFORCE), ResourcePolicyRow(1, "orders", "", document())]
)
def test_the_first_request_after_the_refresh_time_sees_every_change(row, monkeypatch):
    monkeypatch.setattr("runtime.access.authentication.OVERDUE_WAIT_S", 60)

    async def scenario():
        cluster = await CutOffFeed().start()
        cluster.put(row)
        await cluster.send_empty_page(at=6)
        with pytest.raises(NeedsCatalog) as need:
            cluster.authenticator.authenticate_at_once(request_of("k"), "dynamodb", would_wait=True)
        assert isinstance(need.value.error, ServiceUnavailableError)
        await cluster.authenticator.check_catalog()
        assert list(cluster.view.rows(type(row)).values()) == [row]

    asyncio.run(scenario())


def test_an_idle_router_counts_the_stated_time_from_the_last_word_of_the_leader():
    async def scenario():
        cluster = await CutOffFeed().start()
        await cluster.send_empty_page(at=100)
        await cluster.authenticator._syncing
        cluster.is_away = True
        await cluster.send_empty_page(at=1000)
        await cluster.authenticator.check_catalog()
        await cluster.send_empty_page(at=1001)
        with pytest.raises(ServiceUnavailableError):
            await cluster.authenticator.check_catalog()

    asyncio.run(scenario())
