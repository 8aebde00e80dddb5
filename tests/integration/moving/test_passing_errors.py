"""AWS's errors that pass are waited out, and those that last are not, also where both have one code."""

import io
import json
from contextlib import closing
from dataclasses import replace

import pytest

from cli.client.endpoints import Refused
from cli.client.passing_errors import Cause, cause_of
from cli.copying.protections import Protections
from cli.copying.running import run_copy
from cli.copying.settings import Setting
from cli.main import build_parser
from datamodel import errors
from tests.support.awkward_source import AwkwardSource, Clock, Quirks

QUIRKS = replace(Quirks(), throttle_chance=0, error_chance=0)
EXCEEDED = "Subscriber limit exceeded: "
IN_USE = "Attempt to change a resource which is still in use: "
TOO_SOON = "Time to live has been modified multiple times within a fixed interval"


class Sides:
    """Two regions of one account at AWS, on a clock that only sleepers move. The first has `orders`."""

    def __init__(self):
        self.clock = Clock(speed=0)
        self.old = AwkwardSource(1, QUIRKS, self.clock)
        self.new = AwkwardSource(2, QUIRKS, self.clock, region="eu-west-1")
        self.table = self.old.create_table("orders", view=None)
        self.table.put({"pk": {"S": "a"}})

    def open(self, side, _flags=None, _environment=None, stop=None, _err=None):
        endpoint = (self.old if side == "from" else self.new).endpoint(stop)
        endpoint.is_aws = True
        return closing(endpoint)

    def copy(self, *words):
        flags = build_parser().parse_args(["copy", "--from=aws", "--to=aws", "orders", *words])
        said = io.StringIO()
        return run_copy(flags, {}, said, said), said.getvalue()

    def errors(self, operation):
        return [call.error for call in self.new.calls if call.operation == operation]


@pytest.fixture
def sides(monkeypatch):
    sides = Sides()
    monkeypatch.setattr("cli.copying.running.open_side", sides.open)
    monkeypatch.setattr("cli.client.endpoints.proxy_for", lambda _url: "")
    return sides


def test_a_small_table_gets_its_recovery_although_backups_are_still_being_enabled(sides):
    sides.table.recovery_days = 7
    code, said = sides.copy()
    assert (code, sides.new.tables["orders"].recovery_days) == (0, 7), said
    *refused, last = sides.errors("UpdateContinuousBackups")
    assert (set(refused), last) == ({"ContinuousBackupsUnavailableException"}, "")


def test_the_same_code_for_a_lasting_cause_is_not_waited_for(sides):
    sides.table.recovery_days = 7
    error = errors.ContinuousBackupsUnavailableError("This cluster has no backup store")
    refusal = sides.new.refuse("UpdateContinuousBackups", error)
    code, said = sides.copy()
    assert (code, refusal.hits) == (4, 1)
    assert "--leave-out recovery" in said


def test_a_copy_waits_for_another_change_of_its_target(sides):
    sides.table.is_protected = True
    error = errors.ResourceInUseError(f"{IN_USE}Server-Side Encryption is still being updated")
    refusal = sides.new.refuse("UpdateTable", error, times=3)
    code, said = sides.copy()
    assert (code, refusal.hits, sides.new.tables["orders"].is_protected) == (0, 3, True), said


def test_a_copy_names_the_hour_for_which_time_to_live_is_refused(sides):
    sides.table.time_to_live = "until"
    refusal = sides.new.refuse("UpdateTimeToLive", errors.ValidationError(TOO_SOON))
    code, said = sides.copy()
    assert (code, refusal.hits) == (4, 1)
    assert "refused for up to an hour" in said


def test_a_policy_that_aws_shows_in_other_words_is_copied(sides):
    deny = {"Effect": "Deny", "Principal": {"AWS": "444455556666"}, "Action": ["dynamodb:Scan"]}
    sides.table.policy = json.dumps({"Statement": deny | {"Resource": sides.table.arn}})
    code, said = sides.copy()
    there = sides.new.tables["orders"]
    assert (code, there.items()) == (0, sides.table.items()), said
    assert "arn:aws:iam::444455556666:root" in there.policy


def test_the_advice_to_switch_off_time_to_live_names_the_hour(sides):
    sides.new.create_table("orders").time_to_live = "own"
    protections = Protections(sides.old.endpoint(), sides.new.endpoint(), ("orders",) * 2, ())
    (gap,) = protections.gaps([Setting.TIME_TO_LIVE])
    assert "switch it off" in gap.obstacle
    assert "up to an hour" in gap.obstacle


@pytest.mark.parametrize(
    ("operation", "members", "codes", "window_s"),
    [
        ("TagResource", {"Tags": []}, {"LimitExceededException"}, QUIRKS.tags_lock_s),
        ("UpdateTable", {"DeletionProtectionEnabled": True}, {"ThrottlingException"}, 15),
        (
            "PutResourcePolicy",
            {"Policy": '{"Statement": []}'},
            {"ResourceInUseException", "ThrottlingException"},
            15,
        ),
    ],
)
def test_a_second_change_waits_out_the_window_of_the_first(
    sides, operation, members, codes, window_s
):
    arn, endpoint = sides.new.create_table("orders").arn, sides.new.endpoint()
    named = {"TableName": "orders"} if operation == "UpdateTable" else {"ResourceArn": arn}
    for _ in range(2):
        endpoint.call(operation, named | members)
    assert set(sides.errors(operation)) == {"", *codes}
    assert sides.clock.monotonic_s() >= window_s


def test_a_busy_table_is_waited_for_only_by_a_caller_who_asks_for_that(sides):
    sides.new.create_table("orders")
    error = errors.ResourceInUseError(f"{IN_USE}Table is being created: orders")
    refusal, endpoint = sides.new.refuse("DeleteTable", error, times=2), sides.new.endpoint()
    with pytest.raises(Refused):
        endpoint.call("DeleteTable", {"TableName": "orders"})
    endpoint.call("DeleteTable", {"TableName": "orders"}, awaits_table=True)
    assert (refusal.hits, sides.new.tables) == (2, {})


@pytest.mark.parametrize(
    ("operation", "code", "message", "cause"),
    [
        ("UpdateTable", "LimitExceeded", f"{EXCEEDED}Only 1 online index can be", "TABLE_BUSY"),
        ("UpdateTable", "LimitExceeded", f"{EXCEEDED}Provisioned throughput decreases", "LASTING"),
        ("UpdateTable", "LimitExceeded", "The requested ReadCapacityUnits, 50000, is", "LASTING"),
        ("UpdateTable", "LimitExceeded", f"{EXCEEDED}Only 500 tables can be", "MOMENTARY"),
        ("CreateTable", "LimitExceeded", "... that can be created simultaneously", "MOMENTARY"),
        ("CreateBackup", "LimitExceeded", f"{EXCEEDED}There is a limit of 20 backups", "LASTING"),
        ("GetRecords", "LimitExceeded", "any text", "MOMENTARY"),
        ("CreateTable", "ResourceInUse", f"{IN_USE}Table is being created: a", "LASTING"),
        ("UpdateTable", "ResourceInUse", f"{IN_USE}Table is being created: a", "TABLE_BUSY"),
        ("UpdateTable", "ResourceInUse", "Global table with name: 'a' already exists", "LASTING"),
        ("DeleteTable", "ResourceInUse", f"{IN_USE}Table tags are being updated: a", "MOMENTARY"),
        ("UpdateTimeToLive", "Validation", TOO_SOON, "TIME_TO_LIVE_PAUSE"),
        ("UpdateTimeToLive", "Validation", "TimeToLive is already disabled", "LASTING"),
        ("PutItem", "Validation", TOO_SOON, "LASTING"),
    ],
)
def test_operation_code_and_message_decide_together(operation, code, message, cause):
    assert cause_of(operation, f"{code}Exception", message) is Cause[cause]
