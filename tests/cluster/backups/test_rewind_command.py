"""What `quorate rewind` does and says, case by case, on one storage node that checks permissions."""

import io
import json
import re
import subprocess
import sys
import time
from contextlib import closing
from itertools import count
from typing import NamedTuple

import pytest

from cli.base.times import TypedTime
from cli.client.endpoints import Endpoint
from cli.main import build_parser
from cli.rewinding.deciding import Rules
from cli.rewinding.running import run_rewind
from tests.cluster.backups.mistakes import TIMEOUT_S, now
from tests.cluster.harness import ROOT, running_cluster
from tests.docs.examples import blocks_of, commands_of
from tests.support import enforcing
from tests.support.keyed_tables import INACCESSIBLE, definition, keep_history, settled, under
from tests.support.waiting import wait_until

PARSER = build_parser()
ON_CLUSTER = {
    "Effect": "Allow",
    "Action": ["quorate:ChooseMoment", "quorate:ReadChanges"],
    "Resource": "*",
}


class Ran(NamedTuple):
    code: int
    out: str
    err: str

    @property
    def counts(self):
        return {name: number for name, number in json.loads(self.out)["counts"].items() if number}

    def keys(self, kind):
        return sorted(each["key"]["pk"]["S"] for each in json.loads(self.out)[kind])


class Watched(io.StringIO):
    """Calls a function when the command has named the time for undoing it."""

    def __init__(self, on_start):
        super().__init__()
        self._on_start = on_start

    def write(self, text):
        if "To undo it" in text:
            self._on_start()
        return super().write(text)


class Table:
    """A table with point-in-time recovery, whose items have a text `v`."""

    def __init__(self, cluster, name, folder, **members):
        self.cluster, self.name, self.folder = cluster, name, folder
        self.server = enforcing.Server(cluster.http, cluster.grpc)
        self.client = self.server.client("dynamodb")
        self.client.create_table(**definition(name, **members))
        settled(self.client, name)
        keep_history(self.client, name)
        self.wait_for_archive()

    def wait_for_archive(self):
        def has_window():
            described = self.client.describe_continuous_backups(TableName=self.name)
            recovery = described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            latest, earliest = (
                recovery.get(f"{end}RestorableDateTime") for end in ("Latest", "Earliest")
            )
            return latest and earliest < latest and earliest.timestamp() < time.time()

        wait_until(has_window, TIMEOUT_S, "the archive has begun")

    def write(self, more=None, **texts):
        for key, text in texts.items():
            if text is None:
                self.client.delete_item(TableName=self.name, Key={"pk": {"S": key}})
            else:
                item = {"pk": {"S": key}, "v": {"S": text}, **(more or {})}
                self.client.put_item(TableName=self.name, Item=item)

    def texts(self):
        items = self.client.scan(TableName=self.name, ConsistentRead=True)["Items"]
        return {item["pk"]["S"]: item["v"]["S"] for item in items}

    def spoiled(self):
        """Make one mistake of each kind, and return a time before them."""
        self.write(changed="old", deleted="old", same="old", idle="old")
        before = now()
        self.write(changed="bad", deleted=None, added="bad", same="bad", fleeting="bad")
        self.write(same="old", fleeting=None)
        return before

    def rewind(self, *arguments, key=enforcing.ROOT_KEY, on_start=lambda: None):
        flags = PARSER.parse_args(
            ["rewind", self.name, "--data-dir", str(self.cluster.data_dir), *arguments]
        )
        environment = {
            "AWS_ACCESS_KEY_ID": key.access_key,
            "AWS_SECRET_ACCESS_KEY": key.secret_key,
            "XDG_STATE_HOME": str(self.folder / "state"),
        }
        out, err = io.StringIO(), Watched(on_start)
        return Ran(run_rewind(flags, environment, out, err), out.getvalue(), err.getvalue())


BEFORE = {"changed": "old", "deleted": "old", "same": "old", "idle": "old"}
SPOILED = {"changed": "bad", "added": "bad", "same": "old", "idle": "old"}
EACH_KIND = {"changed": 1, "brought_back": 1, "deleted": 1}


@pytest.fixture(scope="module")
def enforcing_cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("rewind")
    key = enforcing.ROOT_KEY
    (folder / "root.key").write_text(
        f"[default]\naws_access_key_id = {key.access_key}\naws_secret_access_key = {key.secret_key}\n"
    )
    flags = (
        "--storage-nodes=1",
        "--archive-interval=0.1",
        "--auth=enforce",
        f"--root-key-file={folder}/root.key",
    )
    with running_cluster(folder / "data", *flags, "--audit-items=t-*:write") as cluster:
        yield cluster


@pytest.fixture
def table(enforcing_cluster, name, tmp_path):
    table = Table(enforcing_cluster, name, tmp_path)
    with closing(table.client):
        yield table


def test_a_dry_run_counts_shows_examples_and_names_the_flags_that_do_just_that(table):
    before = table.spoiled()
    table.write(**{"\x1b[2J": "bad"})
    dry = table.rewind("--to", before)
    assert dry.code == 0
    assert re.search(
        r'1 would be changed\n +\{"pk":\{"S":"changed"\}\}\n +~ v: "bad" -> "old"', dry.out
    )
    assert "1 would be brought back" in dry.out
    assert "2 would be deleted" in dry.out
    assert "\x1b" not in dry.out
    (example,) = json.loads(table.rewind("--to", before, "--json").out)["examples"]["changed"]
    assert (example["now"]["v"], example["then"]["v"]) == ({"S": "bad"}, {"S": "old"})
    assert table.texts() == SPOILED | {"\x1b[2J": "bad"}
    assert not (table.folder / "state").exists()

    table.write(idle="good", added="good")
    ran = table.rewind("--to", before, *re.search(r"add: (.*)", dry.out)[1].split(), "--json")
    assert (ran.code, ran.counts) == (3, EACH_KIND | {"left_alone": 1})
    assert table.texts() == BEFORE | {"idle": "good", "added": "good"}


def test_the_examples_of_the_manual(table):
    before = table.spoiled()
    blocks = blocks_of(ROOT / "docs/run/rewinding.md")
    commands = [command for block in blocks for command in commands_of(block)]
    rewinds = [each for each in commands if each.startswith("quorate rewind")]
    rewinds = [
        each for each in rewinds if "--attribute" not in each
    ]  # test_attributes.py runs that
    for command, texts in zip(rewinds, (SPOILED, BEFORE), strict=True):
        arguments = command.removeprefix("quorate rewind orders").replace(
            "2026-12-24T18:00:00Z", before
        )
        assert (table.rewind(*arguments.split()).code, table.texts()) == (0, texts)


def test_an_item_that_is_written_while_it_runs_is_left_alone_and_reported(table):
    before = table.spoiled()

    def write():
        table.write({"more": {"NULL": True}}, changed="bad", added="bad")
        table.write(deleted="good")

    ran = table.rewind("--to", before, "--yes", "--json", on_start=write)
    assert (ran.code, ran.keys("left_alone")) == (3, ["added", "changed", "deleted"])
    assert table.texts() == SPOILED | {"deleted": "good"}
    again = table.rewind("--to", before, "--yes")
    assert (again.code, table.texts()) == (3, SPOILED | {"deleted": "good"})
    assert f"To undo it, rewind --to {json.loads(ran.out)['undo_to']}" in again.out
    assert table.rewind("--to", before, "--yes", "--restart").code == 0
    assert table.texts() == BEFORE


def test_a_second_run_keeps_the_times_of_the_first_and_what_was_written_since(table, monkeypatch):
    before, send, writes = table.spoiled(), Endpoint._send, count(1)
    age = "1m ago"  # which means another time in the second run
    typed = TypedTime(round(float(before) * 1000))
    monkeypatch.setattr("cli.rewinding.running.read_time", lambda *_: typed)

    def interrupted(endpoint, operation, *rest):
        answer = send(endpoint, operation, *rest)
        if operation in ("PutItem", "DeleteItem") and next(writes) == 3:
            raise KeyboardInterrupt
        return answer

    monkeypatch.setattr(Endpoint, "_send", interrupted)
    first = table.rewind("--to", age, "--yes", "--json", "--parallel", "1")
    assert (first.code, first.counts["remaining"], table.texts()) == (130, 1, BEFORE)
    monkeypatch.undo()
    # These two are again what the first run expected, so a condition alone would not save them.
    table.write(changed="bad", deleted=None, idle="good")
    second = table.rewind("--to", age, "--yes", "--json")
    assert (second.code, second.counts) == (3, {"back_already": 1, "left_alone": 2})
    assert table.texts() == {"changed": "bad", "same": "old", "idle": "good"}
    for time_name in ("to", "until", "undo_to"):
        assert json.loads(second.out)[time_name] == json.loads(first.out)[time_name]


def test_a_finished_rewind_is_not_done_again_by_mistake(table):
    before = table.spoiled()
    assert table.rewind("--to", before, "--yes").code == 0
    table.write(changed="good")
    again = table.rewind("--to", before, "--yes")
    assert (again.code, table.texts()) == (1, BEFORE | {"changed": "good"})
    assert "is finished" in again.err


def test_writes_that_are_throttled_or_lose_their_answer_count_once(table, monkeypatch):
    before, send, attempts = table.spoiled(), Endpoint._send, count()

    def unreliable(endpoint, operation, *rest):
        attempt = next(attempts) % 3 if operation in ("PutItem", "DeleteItem") else 2
        if attempt == 0:
            return 400, b'{"__type": "ProvisionedThroughputExceededException"}'
        answer = send(endpoint, operation, *rest)
        if attempt == 1:
            raise ConnectionResetError
        return answer

    monkeypatch.setattr(Endpoint, "_send", unreliable)
    ran = table.rewind("--to", before, "--yes", "--json", "--parallel", "1")
    assert (ran.code, ran.counts, table.texts()) == (0, EACH_KIND, BEFORE)
    assert next(attempts) == 9


def test_only_the_chosen_partition_keys_are_rewound(table):
    before, file = table.spoiled(), table.folder / "keys.txt"
    file.write_bytes(
        b"\xef\xbb\xbf" + b"".join(b"other %d\n" % n for n in range(10_000)) + b"\r\nchanged\r\n"
    )
    chosen = ("--partition-keys-from", str(file), "--partition-key", "added")
    ran = table.rewind("--to", before, "--yes", *chosen)
    assert (ran.code, table.texts()) == (0, {"changed": "old", "same": "old", "idle": "old"})
    assert "No item differs under 10,000 of the partition keys" in ran.out
    assert ran.out.endswith(" with the same partition keys\n")


def test_an_item_whose_time_to_live_has_passed_is_not_brought_back(table):
    table.write({"ttl": {"N": str(int(time.time()) - 60)}}, expired="old", prolonged="old")
    before = now()
    table.write(expired=None, prolonged="bad")
    specification = {"Enabled": True, "AttributeName": "ttl"}
    table.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification=specification)
    for flags in ((), ("--yes",)):
        ran = table.rewind("--to", before, "--json", *flags)
        assert (ran.code, ran.counts) == (3, {"changed": 1, "expiring": 1, "expired": 1})
        assert ran.keys("expired") == ["expired"]
    wait_until(lambda: table.texts() == {}, TIMEOUT_S, "the old item expires")


def test_what_a_wrong_attribute_has_expired_comes_back_once_time_to_live_is_off(table, monkeypatch):
    table.write({"made": {"N": str(int(time.time()) - 60)}}, a="old")
    before = now()
    specification = {"Enabled": True, "AttributeName": "made"}
    table.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification=specification)
    wait_until(lambda: table.texts() == {}, TIMEOUT_S, "the item expires")
    ran = table.rewind("--to", before, "--yes")
    assert (ran.code, "switch time to live off" in ran.out) == (3, True)
    # Time to live can be changed only once in an hour, so the command is told that it is off.
    monkeypatch.setattr("cli.rewinding.running.rules_of", lambda *_: Rules({"pk": "S"}, "", 0))
    assert table.rewind("--to", before, "--yes", "--json").counts == {"brought_back": 1}


def test_an_item_that_a_newer_index_refuses_is_reported_and_can_follow_later(table):
    table.write({"g": {"N": "1"}}, odd="old")
    before = table.spoiled()
    table.write(odd="bad")
    index = {"IndexName": "by-g", "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}]}
    table.client.update_table(
        TableName=table.name,
        AttributeDefinitions=[{"AttributeName": "g", "AttributeType": "S"}],
        GlobalSecondaryIndexUpdates=[{"Create": index | {"Projection": {"ProjectionType": "ALL"}}}],
    )

    def indexes():
        described = settled(table.client, table.name)
        return [each["IndexStatus"] for each in described.get("GlobalSecondaryIndexes", ())]

    wait_until(lambda: indexes() == ["ACTIVE"], TIMEOUT_S, "the index")
    for flags in ((), ("--yes",)):
        ran = table.rewind("--to", before, "--json", *flags)
        assert (ran.code, ran.counts, ran.keys("refused")) == (
            3,
            EACH_KIND | {"refused": 1},
            ["odd"],
        )
    table.client.update_table(
        TableName=table.name, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-g"}}]
    )
    wait_until(lambda: not indexes(), TIMEOUT_S, "the index is gone")
    assert table.rewind("--to", before, "--yes").code == 0
    assert table.texts() == BEFORE | {"odd": "old"}


def test_bad_input_is_explained_and_changes_nothing(table):
    before, empty = table.spoiled(), table.folder / "empty.txt"
    empty.write_text("\n")
    for arguments, reason in [
        (("--to", "yesterday"), "--to: 'yesterday' is not a time"),
        (("--to", "2099-01-01T00:00Z"), "in the future"),
        (("--to", before, "--until", "2099-01-01T00:00Z"), "in the future"),
        (("--to", before, "--until", "1h ago"), "--until must be later"),
        (("--to", "2020-01-01T00:00Z"), "2020-01-01"),
        (("--to", before, "--partition-keys-from", str(empty)), "has no keys"),
        (("--to", before, "--partition-keys-from", str(table.folder)), "directory"),
        (("--to", before, "--partition-key", ""), "cannot be empty"),
    ]:
        ran = table.rewind(*arguments, "--yes")
        assert (ran.code, ran.out) == (1, ""), arguments
        assert reason in ran.err.splitlines()[-1]
    assert not list(table.folder.rglob("*.json"))
    table.folder = empty
    assert "Set XDG_STATE_HOME" in table.rewind("--to", before, "--yes").err
    assert table.texts() == SPOILED


def test_it_needs_the_permissions_of_what_it_reads_and_writes_and_is_in_the_audit_trail(table):
    before, users = table.spoiled(), (f"{table.name}-{number}" for number in count())

    def rewind(actions, *arguments, more=(), **condition):
        actions = [f"dynamodb:{action}" for action in actions.split()]
        describing = {"Effect": "Allow", "Action": "dynamodb:Describe*", "Resource": "*"}
        on_items = {"Effect": "Allow", "Action": actions, "Resource": "*"} | condition
        key = table.server.new_user(next(users), ON_CLUSTER, describing, on_items, *more)
        return table.rewind("--to", before, "--restart", *arguments, key=key)

    def refused(action, *arguments, **members):
        ran = rewind(*arguments, "--yes", **members)
        return (ran.code, table.texts()) == (1, SPOILED) and f"dynamodb:{action}" in ran.err

    own = {"Condition": {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["changed"]}}}
    denied = {"Effect": "Deny", "Action": "dynamodb:PutItem", "Resource": "*"}
    blind = denied | {"Condition": {"StringEquals": {"dynamodb:ReturnValues": "ALL_OLD"}}}
    changed, added = ("--partition-key", "changed"), ("--partition-key", "added")
    assert refused("Scan", "PutItem DeleteItem")
    assert refused("DeleteItem", "Query PutItem", *added)
    assert refused("Query", "Query PutItem DeleteItem", *added, **own)
    assert refused("PutItem", "*", *changed, more=[denied])
    assert refused("PutItem", "*", *changed, more=[blind])
    assert rewind("Scan").code == 0
    assert rewind("Query PutItem", *changed, "--yes", **own).code == 0
    assert table.texts() == SPOILED | {"changed": "old"}

    def events():
        lines = (table.cluster.data_dir / "audit.jsonl").read_text().splitlines(keepends=True)
        found = (json.loads(line) for line in lines if line.endswith("\n") and table.name in line)
        return {
            (each["userIdentity"].get("userName", "")[-1:], each["eventName"], "errorCode" in each)
            for each in found
        }

    wanted = {("6", "ReadChanges", False), ("6", "PutItem", False), ("3", "PutItem", True)}
    wait_until(lambda: wanted <= events(), TIMEOUT_S, "the events are in the trail")


def test_a_locked_key_stops_it(enforcing_cluster, name, tmp_path, monkeypatch):
    kms = enforcing.Server(enforcing_cluster.http, enforcing_cluster.grpc).client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    table = Table(
        enforcing_cluster, name, tmp_path, SSESpecification=under(key) | {"Enabled": True}
    )
    before, send = table.spoiled(), Endpoint._send

    def locking(endpoint, operation, *rest):
        if operation in ("PutItem", "DeleteItem"):
            kms.disable_key(KeyId=key)
            settled(table.client, name, INACCESSIBLE)
        return send(endpoint, operation, *rest)

    monkeypatch.setattr(Endpoint, "_send", locking)
    for flags in (
        ("--yes", "--parallel", "1"),
        (),
    ):  # locked at the first write, and from the start
        ran = table.rewind("--to", before, *flags)
        assert (ran.code, key in ran.err, "old" in ran.out) == (1, True, False), ran
    monkeypatch.undo()
    kms.enable_key(KeyId=key)
    settled(table.client, name)
    assert table.texts() == SPOILED
    assert (table.rewind("--to", before, "--yes").code, table.texts()) == (0, BEFORE)


def test_what_a_wrong_expiry_has_deleted_after_until_comes_back(table):
    table.write(expired="old", deleted="old")
    before = now()
    table.write({"ttl": {"N": str(int(time.time()) - 60)}}, expired="bad")
    table.write({"ttl": {"N": str(int(time.time()) + 3600)}}, deleted="bad")
    until = now()
    table.write(deleted=None)
    specification = {"Enabled": True, "AttributeName": "ttl"}
    table.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification=specification)
    wait_until(lambda: table.texts() == {}, TIMEOUT_S, "the item expires")
    words = "--time", before, "--until", until, "--yes", "--json"
    assert (table.rewind(*words, "--dry-run").counts, table.texts()) == (
        {"brought_back": 1, "left_alone": 1},
        {},
    )
    assert (table.rewind(*words).keys("left_alone"), table.texts()) == (
        ["deleted"],
        {"expired": "old"},
    )
    table.write(expired=None)
    assert (table.rewind(*words).code, table.texts()) == (3, {})


def test_the_same_age_for_a_later_mistake_does_not_resume_a_rewind_that_has_ended(
    table, monkeypatch
):
    before = table.spoiled()
    monkeypatch.setattr(
        "cli.rewinding.running.read_time", lambda *_: TypedTime(round(float(before) * 1000))
    )
    assert (
        table.rewind("--to", "1m ago", "--yes", on_start=lambda: table.write(changed="good")).code
        == 3
    )
    before = now()
    table.write(idle="bad")
    refused = table.rewind("--to", "1m ago", "--yes")
    assert (refused.code, "--restart" in refused.err) == (1, False)
    monkeypatch.undo()
    assert table.rewind("--to", re.search(r"is now --to (\S+Z)", refused.err)[1], "--yes").code == 0
    assert table.texts() == BEFORE | {"changed": "good"}


def test_a_key_is_rewound_in_an_ascii_locale(table):
    table.write(**{"é": "old"})
    before = now()
    table.write(**{"é": "bad"})
    command = [sys.executable, "-m", "quorate", "rewind", table.name, "--to", before]
    command += ["--partition-key=é", f"--data-dir={table.cluster.data_dir}", "--yes"]
    environment = {
        "AWS_ACCESS_KEY_ID": enforcing.ROOT_KEY.access_key,
        "AWS_SECRET_ACCESS_KEY": enforcing.ROOT_KEY.secret_key,
        "HOME": str(table.folder),
        "LC_ALL": "C",
    }
    ran = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, check=False)
    assert (ran.returncode, table.texts()) == (0, {"é": "old"}), ran
