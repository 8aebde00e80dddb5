"""Two routers change the same few identities over links that delay and lose messages."""

import asyncio
from collections import Counter
from random import Random

import pytest

from catalog.identities.rows import AccessKey, Group, ManagedPolicy, Revision, Role, User
from proto.wire.feed_messages import ReadFeed
from proto.wire.messages import OutcomeUnknown, Write
from runtime.access.identities import CHANGES_REMEMBERED
from runtime.cluster.catalog import CatalogUnavailable, WriteOutcomeUnknown
from tests.unit.catalog_fakes import FakeCluster
from tests.unit.router.iam.harness import (
    ARN,
    NOW,
    READ,
    TRUST,
    Refused,
    Router,
    tags,
)

NAMES = ("a", "b")


class BadLink:
    """One router's way to the catalog. Delays are turns of the loop, so a seed always gives the same run."""

    def __init__(self, cluster, random):
        self._cluster, self._random = cluster, random
        self.late = []

    def __getattr__(self, name):
        return getattr(self._cluster, name)

    async def _delay(self, turns_max):
        for _ in range(self._random.randrange(turns_max)):
            await asyncio.sleep(0)

    async def _deliver(self, request, turns_max):
        await self._delay(turns_max)
        return await self._cluster.request(request, 0)

    async def request(self, request, timeout_s, leader=True):
        if isinstance(request, Write) and self._random.random() < 0.35:
            # The writer hears nothing. The write arrives at once, much later or never.
            if turns := self._random.choice((1, 60, None)):
                self.late.append(asyncio.create_task(self._deliver(request, turns)))
            return OutcomeUnknown(0, "lost")
        answer = await self._deliver(request, 4)
        await self._delay(60 if isinstance(request, ReadFeed) and request.wait_ms else 4)
        return answer


def random_call(random: Random, number: int) -> tuple[str, dict]:
    user, group = {"UserName": random.choice(NAMES)}, {"GroupName": "g"}
    policy = {"PolicyArn": f"{ARN}policy/p"}
    return random.choice(
        [
            ("CreateUser", user),
            ("DeleteUser", user),
            ("UpdateUser", user | {"NewUserName": random.choice(NAMES).upper()}),
            ("CreateAccessKey", user),
            ("CreateGroup", group),
            ("DeleteGroup", group),
            ("AddUserToGroup", user | group),
            ("RemoveUserFromGroup", user | group),
            ("CreatePolicy", {"PolicyName": "p", "PolicyDocument": READ}),
            ("DeletePolicy", policy),
            ("AttachUserPolicy", user | policy),
            ("DetachUserPolicy", user | policy),
            ("TagRole", {"RoleName": "r", "Tags": tags(**{f"k{number}": ""})}),
        ]
    )


def check_invariants(directory) -> None:
    users = directory.all(User)
    for kind in (User, Group, ManagedPolicy):
        assert len({each.name.lower() for each in directory.all(kind)}) == len(directory.all(kind))
    assert {key.user_id for key in directory.all(AccessKey)} <= {user.id for user in users}
    for user in users:
        assert len(directory.keys_of(user.id)) <= 2
        assert len(directory.groups_of(user)) == len(user.group_ids)
        assert all(directory.by_arn(ManagedPolicy, arn) for arn in user.attached_policies)


async def race(seed: int) -> None:
    random, cluster = Random(seed), FakeCluster()
    observer, links = Router(cluster), [BadLink(cluster, random) for _ in range(2)]
    routers = [Router(link, number) for number, link in enumerate(links, 1)]
    directory, done = observer.identities.directory, Counter()
    await observer.call("CreateRole", RoleName="r", AssumeRolePolicyDocument=TRUST)
    await observer.secret_cipher.prepare()

    async def client(number):
        here, there = routers[number % 2], routers[1 - number % 2]
        for step in range(25):
            action, parameters = random_call(random, number * 100 + step)
            try:
                result = await here.call(action, **parameters)
            except Refused as error:
                assert str(error).startswith(("404", "409")), error
                continue
            done[action] += 1
            check_invariants(directory)
            if action == "TagRole":
                assert (
                    parameters["Tags"][0]
                    in (await there.call("ListRoleTags", RoleName="r"))["Tags"]
                )
            elif key := result.get("AccessKey"):
                await there.identities.sync()
                assert (
                    there.identities.find(key["AccessKeyId"], None, NOW).secret
                    == key["SecretAccessKey"]
                )

    await asyncio.gather(*map(client, range(6)))
    await asyncio.gather(*links[0].late, *links[1].late)
    assert links[0].late or links[1].late
    for router in (observer, *routers):
        await router.identities.sync()
        found = router.identities.directory
        check_invariants(found)
        # Each success took effect exactly once, and no refusal did.
        for noun, kind in (
            ("User", User),
            ("Group", Group),
            ("Policy", ManagedPolicy),
            ("AccessKey", AccessKey),
        ):
            assert found.rows(kind) == directory.rows(kind)
            assert len(found.all(kind)) == done[f"Create{noun}"] - done[f"Delete{noun}"]
        assert len(found.get(Role, "r").tags) == done["TagRole"]


@pytest.mark.parametrize("seed", range(12))
def test_invariants_hold_and_every_answer_is_true(seed):
    with asyncio.Runner() as runner:
        runner.get_loop().time = lambda: 0.0  # nothing times out on a busy machine
        runner.run(race(seed))


def test_a_lost_answer_is_unknown_while_the_catalog_stays_away(iam):
    def leave_after_the_write(_):
        iam.cluster.is_away = not iam.cluster.lose_answers

    iam.cluster.lose_answers, iam.cluster.on_request = 1, leave_after_the_write
    with pytest.raises(WriteOutcomeUnknown):
        iam.create("User", "ada")
    with pytest.raises(CatalogUnavailable, match="away"):
        iam("ListUsers")


def test_a_lost_answer_is_not_repeated_once_its_id_is_forgotten(iam):
    def overtake(_):
        if not iam.cluster.lose_answers:
            iam.cluster.on_request = lambda _: None
            iam.cluster.put(Revision(version=CHANGES_REMEMBERED + 1))

    iam.cluster.lose_answers, iam.cluster.on_request = 1, overtake
    with pytest.raises(WriteOutcomeUnknown):
        iam.create("User", "ada")
    assert len(iam("ListUsers")["Users"]) == 1


def test_changes_beyond_the_bound_are_throttled(iam, monkeypatch):
    monkeypatch.setattr("runtime.access.identities.PENDING_CHANGES_MAX", 2)

    async def create_three():
        calls = (iam.routers[1].call("CreateUser", UserName=name) for name in "abc")
        return await asyncio.gather(*calls, return_exceptions=True)

    assert str(iam.run(create_three())[2]) == "400 Throttling: Rate exceeded"
    iam.create("User", "c")
