"""What a process makes of an access key while the identities change, or cannot be read."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from catalog.identities.permissions import trust_policy_of
from catalog.identities.rows import ROOT_ID, AccessKey, Group, KeyUse, ManagedPolicy, Role, User
from catalog.rows import SettingRow
from datamodel.errors import ServiceUnavailableError, UnrecognizedClientError
from datamodel.policies.evaluation import evaluate
from proto.wire.feed_messages import ReadFeed
from runtime.access import key_usage
from runtime.access.identities import UnknownAccessKey
from tests.unit.router.iam.harness import (
    ACCOUNT,
    ARN,
    NOW,
    READ,
    allow,
    document,
)


def may_read(iam, key_id: str) -> bool:
    table = f"arn:aws:dynamodb:us-east-1:{ACCOUNT}:table/t"
    return evaluate(iam.find(key_id).principal, "dynamodb:GetItem", table, {}.get).is_allowed


def stored(iam, kind):
    (row,) = iam.routers[0].identities.directory.all(kind)
    return row


def test_a_secret_is_shown_once_and_never_stored_in_the_clear(iam):
    key = iam("CreateAccessKey")["AccessKey"]
    secret, key_id = key.pop("SecretAccessKey"), key["AccessKeyId"]
    assert re.fullmatch(r"AKIA[A-Z0-9]{16} \S{40}", f"{key_id} {secret}")
    assert iam.find(key_id).secret == secret
    assert iam("ListAccessKeys")["AccessKeyMetadata"] == [key]
    assert secret not in repr([iam.cluster.requests, stored(iam, AccessKey), iam.find(key_id)])
    assert iam.find(key_id) is iam.find(key_id)
    with pytest.raises(UnrecognizedClientError, match=r"is invalid$"):
        iam.find(key_id, token="")


@pytest.mark.parametrize(
    ("action", "more"), [("UpdateAccessKey", {"Status": "Inactive"}), ("DeleteAccessKey", {})]
)
def test_a_revoked_key_leaves_every_cache(iam, action, more):
    key_id = iam.user("ada").access_key_id
    iam.routers[0].identities.find(key_id, None, NOW)
    iam(action, UserName="ada", AccessKeyId=key_id, **more)
    for _ in range(2):
        iam.routers.reverse()
        with pytest.raises(UnknownAccessKey):
            iam.find(key_id)


def test_a_stalled_feed_neither_delays_a_revocation_nor_undoes_it(iam):
    request, released, seen = iam.cluster.request, asyncio.Event(), []

    async def stalling(asked, timeout_s, leader=True):
        answer = await request(asked, timeout_s, leader)
        if isinstance(asked, ReadFeed) and asked.wait_ms:
            await released.wait()
        return answer

    iam.run(iam.routers[0].secret_cipher.prepare())
    iam.cluster.request = stalling
    iam.create("User", "ada")  # ends the reads that were waiting already
    key_id = iam("CreateAccessKey")["AccessKey"]["AccessKeyId"]
    iam("DeleteAccessKey", AccessKeyId=key_id)
    with pytest.raises(UnknownAccessKey):
        iam.find(key_id)
    for router in iam.routers:
        router.catalog.watch(AccessKey, lambda _, new: seen.append(new))
    released.set()
    iam.create("User", "eve")
    assert seen == []


def test_a_key_has_the_present_rights_of_its_user(iam):
    key_id, arn = iam.user("ada").access_key_id, iam.create("Policy", "p")["Arn"]
    iam.create("Group", "g")
    ada, policy, group = {"UserName": "ada"}, {"PolicyArn": arn}, {"GroupName": "g"}
    for action, parameters, expected in (
        ("AddUserToGroup", ada | group, False),
        ("AttachGroupPolicy", group | policy, True),
        ("CreatePolicyVersion", policy | {"PolicyDocument": document(allow("iam:*"))}, True),
        ("SetDefaultPolicyVersion", policy | {"VersionId": "v2"}, False),
        ("PutGroupPolicy", group | {"PolicyName": "p", "PolicyDocument": READ}, True),
        ("PutUserPermissionsBoundary", ada | {"PermissionsBoundary": arn}, False),
        ("DeleteUserPermissionsBoundary", ada, True),
        ("RemoveUserFromGroup", ada | group, False),
        (
            "AttachUserPolicy",
            ada | {"PolicyArn": "arn:aws:iam::aws:policy/AmazonDynamoDBReadOnlyAccess"},
            True,
        ),
    ):
        iam.routers.reverse()  # the same router is asked each time
        iam(action, **parameters)
        assert may_read(iam, key_id) == expected, action


@pytest.mark.parametrize("damage", [{"format": {"N": "99"}}, {"body": {"S": "{"}}])
@pytest.mark.parametrize("kind", [AccessKey, User, Group, ManagedPolicy])
def test_a_row_that_becomes_unreadable_ends_access(iam, kind, damage):
    key_id = iam.user("ada", allow("*")).access_key_id
    iam.create("Group", "g")
    iam("AddUserToGroup", UserName="ada", GroupName="g")
    iam("AttachGroupPolicy", GroupName="g", PolicyArn=iam.create("Policy", "p")["Arn"])
    assert may_read(iam, key_id)
    iam.cluster.put(stored(iam, kind), **damage)
    if kind in (AccessKey, User):
        with pytest.raises(UnknownAccessKey):
            iam.find(key_id)
    else:
        assert not may_read(iam, key_id)


def test_the_deletion_of_any_unreadable_row_is_noticed(iam):
    row, catalog = SettingRow("a", {}), iam.routers[0].catalog
    iam.run(catalog.ready())
    iam.cluster.put(row)
    iam.cluster.put(row, format={"N": "99"})
    iam.run(catalog.catch_up(60))
    assert catalog.view.settings == {"a": row}
    iam.cluster.remove(row)
    iam.run(catalog.catch_up(60))
    assert catalog.view.settings == {}


def test_a_document_of_a_newer_release_denies_everything(iam):
    caller = iam.user("ada", allow("*"))
    iam.cluster.put(replace(stored(iam, User), inline_policies={"a": READ, "b": "{}"}))
    assert not may_read(iam, caller.access_key_id)
    trust = trust_policy_of(Role(id="AROA", name="r", trust_policy="{}"))
    assert not evaluate(caller, "sts:AssumeRole", f"{ARN}role/r", {}.get, trust).is_allowed


def test_a_secret_does_not_open_for_another_owner(iam):
    key_id = iam.user("ada").access_key_id
    iam.cluster.put(replace(stored(iam, AccessKey), user_id=ROOT_ID))
    with pytest.raises(UnknownAccessKey):
        iam.find(key_id)


def test_a_router_without_the_master_key_is_unavailable(iam):
    iam.routers[0].master_keys.clear()
    key_id = iam("CreateAccessKey")["AccessKey"]["AccessKeyId"]
    with pytest.raises(ServiceUnavailableError):
        iam.find(key_id)
    assert iam.refusal("CreateAccessKey").startswith("503 ServiceUnavailable")


def test_the_last_use_is_recorded_once_in_15_minutes_and_goes_with_its_key(iam, monkeypatch):
    monkeypatch.setattr(key_usage, "WRITE_INTERVAL_S", 0)
    key_id, identities = iam.user("ada").access_key_id, iam.routers[0].identities
    usage, generation = key_usage.KeyUsage(identities), identities.generation

    async def use(service, after_s):
        usage.note("ASIATEMPORARY", service, NOW + after_s)
        usage.note(key_id, service, NOW + after_s)
        await usage._writer

    def last_used():
        return iam("GetAccessKeyLastUsed", AccessKeyId=key_id)["AccessKeyLastUsed"]

    assert last_used() == {"ServiceName": "N/A", "Region": "N/A"}
    for service, after_s, expected in (("iam", 0, "iam"), ("sts", 899, "iam"), ("sts", 900, "sts")):
        iam.run(use(service, after_s))
        assert last_used()["ServiceName"] == expected
    assert last_used()["LastUsedDate"].timestamp() == NOW + 900
    assert identities.generation == generation
    iam("DeleteAccessKey", UserName="ada", AccessKeyId=key_id)
    assert not iam.routers[0].identities.directory.all(KeyUse)
