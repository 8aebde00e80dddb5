"""What `copy`, `copy --follow` and `switch` do about a table's protections, where policies are enforced."""

import json
from contextlib import ExitStack
from unittest import mock

import pytest
from botocore.exceptions import ClientError

from cli.copying.following.replicator import Replicator
from cli.main import main
from quorate.testing import local
from tests.local.backups.test_copy_command import own_environment  # noqa: F401 - a fixture

ITEM = {"pk": {"S": "a"}, "secret": {"S": "s"}}
ACCOUNT = "arn:aws:iam::000000000000"
SWITCH = "switch", "--writers-stopped", "--watch=0", "--quiet-for=0", "--empty-pages=2", "--one-way"


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def allowing(*actions):
    return policy(Effect="Allow", Action=list(actions), Resource="*")


def denying(user, arn, action="dynamodb:*"):
    principal = {"AWS": f"{ACCOUNT}:user/{user}"}
    return policy(Effect="Deny", Principal=principal, Action=action, Resource=arn)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with ExitStack() as stack:
        flags = "--auth=enforce", "--encryption=on"
        bare = ("--data-dir", tmp_path_factory.mktemp("bare"))
        yield [stack.enter_context(local(*each)) for each in (flags, flags, bare)]


class Sides:
    """The old side has `orders` with one item. Both have the user eve, whom IAM allows everything."""

    def __init__(self, servers, monkeypatch, capsys):
        self.old, self.new, self.bare = servers
        self._monkeypatch, self._capsys = monkeypatch, capsys
        for each in servers:
            each.reset()
        self.eves = [each.create_user("eve", allowing("dynamodb:*")) for each in servers[:2]]
        self.source, self.target = self.old.client(), self.new.client()
        self.sign("FROM", self.old)
        self.sign("TO", self.new)

    def create(self, database=None, name="orders", **members):
        database = database or self.old
        database.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            **members,
        )
        if database is self.old and name == "orders":
            self.source.put_item(TableName=name, Item=ITEM)
        return database.client().describe_table(TableName=name)["Table"]

    def deny(self, user="eve", **members):
        arn = self.create(**members)["TableArn"]
        self.source.put_resource_policy(ResourceArn=arn, Policy=denying(user, arn))

    def sign(self, side, database):
        self._monkeypatch.setenv(f"QUORATE_{side}_ACCESS_KEY_ID", database.credentials.access_key)
        self._monkeypatch.setenv(
            f"QUORATE_{side}_SECRET_ACCESS_KEY", database.credentials.secret_key
        )

    def run(self, *words, to=None):
        code = main([*words, "--from", self.old.endpoint, "--to", (to or self.new).endpoint])
        self.out, self.err = self._capsys.readouterr()
        return code

    def load(self, *words):
        """Run a follower up to the end of its load. Returns 0 if it came that far."""
        with mock.patch.object(Replicator, "_follow"):
            code = self.run("copy", "--follow", "--enable-stream", *words)
        return 0 if code == 130 else code

    def copy(self, way, *words):
        return self.load(*words) if way == "follow" else self.run("copy", *words)

    def items(self, name="orders"):
        """The target's items; None without a table."""
        if name not in self.target.list_tables()["TableNames"]:
            return None
        return self.target.scan(TableName=name, ConsistentRead=True)["Items"]

    def can_eve_read(self, name="orders"):
        try:
            self.eves[1].client().scan(TableName=name)
        except ClientError as error:
            if error.response["Error"]["Code"] != "AccessDeniedException":
                raise
            return False
        return True

    def table(self, name="orders"):
        return self.target.describe_table(TableName=name)["Table"]

    def recovery(self):
        shown = self.target.describe_continuous_backups(TableName="orders")
        return shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def keep_history(self, days):
        wish = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": days}
        self.source.update_continuous_backups(
            TableName="orders", PointInTimeRecoverySpecification=wish
        )


@pytest.fixture
def sides(servers, monkeypatch, capsys, own_environment):  # noqa: F811
    return Sides(servers, monkeypatch, capsys)


both_ways = pytest.mark.parametrize("way", ["once", "follow"])


def key_at(database):
    return database.kms_client().create_key()["KeyMetadata"]["Arn"]


def under(key):
    return {"SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}}


@both_ways
def test_a_denied_user_never_reads_the_copy(sides, way):
    sides.deny()
    with sides.new.record() as requests:
        assert sides.copy(way, "orders=copied") == 0, sides.err
    order = [each.operation for each in requests]
    assert order.index("PutResourcePolicy") < order.index("BatchWriteItem")
    assert (sides.items("copied"), sides.can_eve_read("copied")) == ([ITEM], False)


@both_ways
def test_a_policy_that_the_target_refuses_needs_its_flag(sides, way):
    sides.old.create_user("mallory")
    sides.deny("mallory")
    assert (sides.copy(way), bool(sides.items())) == (1, False)
    assert "Invalid principal" in sides.err
    assert sides.err.endswith("give --leave-out policies\n")
    assert (sides.copy(way), bool(sides.items())) == (1, False)
    assert (sides.copy(way, "--leave-out=policies"), sides.items()) == (0, [ITEM])


@both_ways
@pytest.mark.parametrize(
    ("action", "word"), [("GetResourcePolicy", "policies"), ("ListTagsOfResource", "tags")]
)
def test_what_the_caller_may_not_read_is_not_taken_for_absent(sides, way, action, word):
    sides.deny(Tags=[{"Key": "level", "Value": "secret"}])
    denial = policy(Effect="Deny", Action=f"dynamodb:{action}", Resource="*")
    sides.sign("FROM", sides.old.create_user("mover", allowing("dynamodb:*"), denial))
    assert (sides.copy(way), sides.items()) == (1, None)
    assert (sides.copy(way, f"--leave-out={word}"), sides.items()) == (0, [ITEM])


@pytest.mark.parametrize(
    ("has", "code"), [("nothing", 0), ("items", 1), ("another denial", 1), ("the denial", 0)]
)
def test_a_table_that_is_there_gets_the_policy_only_while_it_is_unused(sides, has, code):
    sides.deny()
    arn = sides.create(sides.new)["TableArn"]
    if has == "items":
        sides.target.put_item(TableName="orders", Item={"pk": ITEM["pk"]})
    elif has != "nothing":
        action = "dynamodb:*" if has == "the denial" else "dynamodb:DeleteItem"
        sides.target.put_resource_policy(ResourceArn=arn, Policy=denying("eve", [arn], action))
    assert sides.run("copy", "--into-existing") == code, sides.err
    assert (sides.items() == [ITEM], sides.can_eve_read()) == (not code, bool(code))


def test_the_streams_policy_and_the_later_settings_arrive(sides):
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    arn = sides.create(StreamSpecification=stream, DeletionProtectionEnabled=True)[
        "LatestStreamArn"
    ]
    sides.source.put_resource_policy(
        ResourceArn=arn, Policy=denying("eve", arn, "dynamodb:DescribeStream")
    )
    sides.keep_history(7)
    assert sides.run("copy", "orders=orders") == 0, sides.out
    assert sides.table()["DeletionProtectionEnabled"]
    assert sides.recovery()["RecoveryPeriodInDays"] == 7
    with pytest.raises(ClientError, match="AccessDenied"):
        sides.eves[1].streams_client().describe_stream(StreamArn=sides.table()["LatestStreamArn"])


@both_ways
def test_a_customers_key_needs_one_at_the_target(sides, way):
    sides.create(**under(key_at(sides.old)))
    assert (sides.copy(way, "--dry-run"), sides.copy(way), sides.items()) == (1, 1, None)
    assert "name one of its keys with --kms-key" in sides.err
    assert sides.copy(way, "--kms-key", key := key_at(sides.new)) == 0, sides.err
    assert sides.table()["SSEDescription"]["KMSMasterKeyArn"] == key
    assert (sides.items(), sides.can_eve_read()) == ([ITEM], False)


def test_a_key_that_the_target_has_goes_along_and_one_that_is_left_out_does_not(sides):
    sides.create(**under(key := key_at(sides.old)))
    sides.create(name="managed", SSESpecification={"Enabled": True})
    assert sides.run("copy", "managed") == 0
    assert sides.table("managed")["SSEDescription"]["SSEType"] == "KMS"
    assert sides.run("copy", "orders=managed", "--into-existing") == 1
    assert sides.run("copy", "orders", "--leave-out=encryption") == 0
    assert "SSEDescription" not in sides.table()
    sides.sign("TO", sides.old)
    assert sides.run("copy", "orders=beside", to=sides.old) == 0
    beside = sides.source.describe_table(TableName="beside")["Table"]
    assert beside["SSEDescription"]["KMSMasterKeyArn"] == key


def test_an_empty_table_that_is_there_gets_the_key(sides):
    sides.create(**under(key_at(sides.old)))
    sides.create(sides.new)
    assert sides.run("copy", "--into-existing", "--kms-key", key_at(sides.new)) == 0, sides.err
    assert (sides.items(), sides.can_eve_read()) == ([ITEM], False)


def test_a_server_that_checks_nobody_gets_items_only_with_its_flag(sides):
    sides.create()
    assert sides.run("copy", "--leave-out=encryption", to=sides.bare) == 1
    assert sides.err.endswith("give --leave-out authentication\n")
    assert sides.bare.client().list_tables()["TableNames"] == []
    assert sides.run("copy", "--no-items", "orders=shape", to=sides.bare) == 0
    assert (
        sides.run("copy", "--leave-out=encryption", "--leave-out=authentication", to=sides.bare)
        == 0
    )


@both_ways
def test_a_server_that_encrypts_nothing_gets_items_only_with_its_flag(sides, way):
    sides.create()
    words = ["copy", "--leave-out=authentication"] + ["--follow", "--enable-stream", "--plan"] * (
        way == "follow"
    )
    assert sides.run(*words, to=sides.bare) == 1
    assert sides.err.endswith("give --leave-out encryption\n")
    assert sides.bare.client().list_tables()["TableNames"] == []
    assert sides.run(*words, "--leave-out=encryption", to=sides.bare) == 0


def test_a_server_in_memory_leaves_nothing_plain_on_a_disk(sides):
    sides.create()
    with local() as memory:
        assert sides.run("copy", "--leave-out=authentication", to=memory) == 0, sides.err
        assert memory.client().scan(TableName="orders")["Items"] == [ITEM]


def expire_by(client, attribute):
    wish = {"Enabled": True, "AttributeName": attribute}
    client.update_time_to_live(TableName="orders", TimeToLiveSpecification=wish)


@both_ways
def test_a_target_that_would_let_the_items_expire_is_refused(sides, way):
    sides.create()
    sides.create(sides.new)
    expire_by(sides.target, "created")
    assert (sides.copy(way, "--into-existing"), sides.items()) == (1, [])
    assert "time to live deletes by created" in sides.err
    assert sides.copy(way, "--into-existing", "--leave-out=time-to-live") == 0


def test_the_sources_time_to_live_is_kept_from_items_that_only_the_target_has(sides):
    sides.create()
    expire_by(sides.source, "until")
    sides.create(sides.new)
    sides.target.put_item(TableName="orders", Item={"pk": {"S": "own"}})
    assert sides.run("copy", "--into-existing", "--overwrite", sides.table()["TableId"]) == 1
    assert "not copied: time to live by until" in sides.out
    shown = sides.target.describe_time_to_live(TableName="orders")["TimeToLiveDescription"]
    assert shown["TimeToLiveStatus"] == "DISABLED"


def test_new_items_are_not_followed_back_to_where_a_denied_user_reads_them(sides):
    arn = sides.create()["TableArn"]
    assert sides.load() == 0
    sides.target.put_resource_policy(ResourceArn=arn, Policy=denying("eve", arn))
    assert sides.run("switch", "--dry-run") == 1
    assert sides.err.endswith("Give --one-way, or accept that with --leave-out policies\n")
    assert [
        sides.run("switch", "--dry-run", each) for each in ("--one-way", "--leave-out=policies")
    ] == [0, 0]


def test_recovery_that_the_target_refuses_changes_the_exit_code_and_stops_a_switch(sides):
    sides.create(DeletionProtectionEnabled=True)
    sides.keep_history(7)
    denial = policy(Effect="Deny", Action="dynamodb:UpdateContinuousBackups", Resource="*")
    sides.sign("TO", sides.new.create_user("mover", allowing("dynamodb:*"), denial))
    assert (sides.run("copy", "orders=once"), sides.items("once")) == (4, [ITEM])
    assert "not copied: point-in-time recovery for 7 days" in sides.out
    assert sides.run("copy", "orders=twice", "--leave-out=recovery") == 0
    assert (sides.load(), sides.run(*SWITCH)) == (0, 1)
    assert ("NOT SWITCHED" in sides.out, "give --leave-out recovery" in sides.err) == (True, True)
    assert sides.run(*SWITCH, "--leave-out=recovery") == 0


def test_the_new_table_is_protected_before_the_writers_stop(sides):
    sides.create(DeletionProtectionEnabled=True)
    sides.keep_history(7)
    assert (sides.load(), sides.run(*SWITCH, "--dry-run")) == (0, 0)
    assert sides.recovery()["PointInTimeRecoveryStatus"] == "DISABLED"
    seen = []

    def stop(*_):
        seen.append(
            (sides.recovery()["RecoveryPeriodInDays"], sides.table()["DeletionProtectionEnabled"])
        )

    with mock.patch("cli.copying.switching.clients.Clients.stop", stop):
        assert (sides.run(*SWITCH), seen) == (0, [(7, True)])


def test_a_denial_that_came_after_the_load_stops_the_switch(sides):
    arn = sides.create()["TableArn"]
    assert sides.load() == 0
    sides.source.put_resource_policy(ResourceArn=arn, Policy=denying("eve", arn))
    assert sides.run(*SWITCH) == 1
    assert "put its Deny statements into the target's policy" in sides.err
    sides.target.put_resource_policy(ResourceArn=arn, Policy=denying("eve", arn))
    assert sides.run(*SWITCH) == 0
