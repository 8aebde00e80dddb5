"""Who sees the keys and errors that the cluster and its commands note of a table, and what an erasure leaves."""

import json
import time
from base64 import b64decode
from contextlib import closing, suppress
from threading import Event

import pytest

from admin.control.console import survey
from admin.control.tables.heat_frames import VALUE_LENGTH_MAX
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import row_if_allowed
from cli.client.replicator_state import HeldBack, Identity, State, SuspectKeys, encode_state
from cli.items.jobs import JobTable
from runtime.process.key_files import KeyPair
from tests.local.database import HERE
from tests.local.permissions.harness import TABLES, allow, deny
from tests.local.rewinding.past.test_erase import erased, filled
from tests.support.keyed_tables import settled
from tests.support.triggers import BOTH_IMAGES, connect, http_function, url_function
from tests.support.waiting import wait_until

LONG = "MARKED" + "x" * VALUE_LENGTH_MAX


@pytest.fixture(autouse=True)
def _fresh_samples(monkeypatch):
    monkeypatch.setattr(survey, "FRESH_S", 0)
    monkeypatch.setattr("storagenode.replicas.load.POLL_S", 1e-6)


def heat_up(served, table, *keys):
    for _ in range(60):
        for key in keys:
            served.dynamodb.get_item(TableName=table, Key={"pk": {"S": key}}, ConsistentRead=True)


def top(served, table, **who):
    ran = served.quorate("top", table, "--once", **who)
    assert ran.code == 0, ran
    return ran.out


def readers_of(served, table):
    """Return the keys of a user who is denied the table, and of one who is not."""
    everything = allow(["dynamodb:*", "quorate:*"])
    return served.user(everything, deny("dynamodb:*", TABLES + table)), served.user(everything)


def test_top_shows_keys_only_to_those_who_may_scan_their_table(served):
    table = filled(served, "S", ["MARKED"])
    denied, allowed = readers_of(served, table)
    wait_until(
        lambda: heat_up(served, table, "MARKED") or "MARKED" in top(served, table, key=allowed),
        30,
        "a hot key",
    )
    shown = top(served, table, key=denied)
    assert ("MARKED" in shown, "dynamodb:Scan" in shown) == (False, True), shown


def test_a_functions_errors_are_shown_only_to_those_who_may_scan_its_table(served):
    table = filled(served, "S", ["MARKED"], StreamSpecification=BOTH_IMAGES)
    stream = served.dynamodb.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    denied, allowed = readers_of(served, table)

    def fail(event):
        return 200, json.dumps(
            {"errorType": "Bad", "errorMessage": str(event["Records"][0]["dynamodb"])}
        ).encode()

    with http_function(fail) as url, closing(served.server.client("lambda")) as functions:
        url_function(functions, url, table, Role=served.role_for_functions())
        mapping = connect(functions, stream, table, MaximumRetryAttempts=0)

        def shown(key):
            return served.quorate("triggers", mapping, "--json", key=key).out

        wait_until(
            lambda: (
                shown(allowed).count("MARKED") >= 2 and "RetryAttemptsExhausted" in shown(allowed)
            ),
            30,
            "the failure",
        )
        assert ("MARKED" in shown(denied), "RetryAttemptsExhausted" in shown(denied)) == (
            False,
            True,
        )
        functions.delete_event_source_mapping(UUID=mapping)


def test_no_view_of_hot_keys_has_an_erased_one_until_it_is_used_again(served):
    server, keys = served.server, ["MARKED", LONG, "neighbour"]
    table, other = filled(served, "S", keys), filled(served, "S", ["MARKED"])
    for each in (table, other):
        served.dynamodb.update_contributor_insights(
            TableName=each, ContributorInsightsAction="ENABLE"
        )

    def views(name):
        server.run(server.database.router(HERE).write_history())
        rule = served.dynamodb.describe_contributor_insights(TableName=name)[
            "ContributorInsightsRuleList"
        ][0]
        with closing(server.client("cloudwatch")) as metrics:
            span = {"StartTime": time.time() - 600, "EndTime": time.time() + 600, "Period": 60}
            report = metrics.get_insight_rule_report(RuleName=rule, **span)["Contributors"]
        heat = server.admin._views._heat.heat_map
        described = server.admin.catalog.view.tables[name]
        return (
            str(report),
            str(server.run(heat(described, 0, 15, shows_keys=True))),
            top(served, name),
        )

    def is_hot(name, *keys):
        heat_up(served, name, *keys)
        return all(key[:20] in view for view in views(name) for key in keys)

    wait_until(lambda: is_hot(other, "MARKED") and is_hot(table, *keys), 30, "hot keys")
    erased(served, table, "--partition-key=MARKED", f"--partition-key={LONG}", "--max-items=2")
    heat_up(served, table, *keys)  # the nodes hear the erased keys again, but they have no item
    assert [("MARKED" in view, "neighbour" in view) for view in views(table)] == [(False, True)] * 3
    assert is_hot(other, "MARKED")
    served.dynamodb.put_item(TableName=table, Item={"pk": {"S": "MARKED"}})
    wait_until(
        lambda: heat_up(served, table, "MARKED") or "MARKED" in top(served, table),
        30,
        "the new item",
    )


def state_tables_in(report):
    return [
        each["name"].partition(":")[0]
        for each in report["holders"]
        if each["kind"] == "state table"
    ]


class Killed(BaseException):
    """Ends a command as a signal would."""


def test_the_report_names_an_interrupted_job_while_it_has_an_erased_key(served, monkeypatch):
    table, store = filled(served, "S", [f"k#{number}" for number in range(150)]), JobTable.store

    def store_and_die(*arguments):
        if (position := store(*arguments)).after:
            raise Killed
        return position

    update = "update", table, "--all-items", "--update-expression=REMOVE a", "--job=one", "--yes"
    with monkeypatch.context() as patch, suppress(Killed):
        patch.setattr(JobTable, "store", store_and_die)
        served.quorate("items", *update)
    rows = served.dynamodb.scan(TableName="quorate-items-state")["Items"]
    contents = [json.loads(row["content"]["S"]) for row in rows if row["table_name"]["S"] == table]
    noted = [each["after"]["pk"]["S"] for each in contents if each.get("after")]
    unnoted = next(key for key in ("k#0", "k#1") if key not in noted)
    (report,) = erased(served, table, f"--partition-key={unnoted}", "--max-items=1")
    assert state_tables_in(report) == []
    (report,) = erased(served, table, f"--partition-key={noted[0]}", "--max-items=1")
    assert state_tables_in(report) == ["quorate-items-state"]
    assert served.quorate("items", "forget", table, "one", "--yes").code == 0
    assert state_tables_in(erased(served, table, "--report", report["id"])[0]) == []


@pytest.fixture(scope="module")
def followed(served):
    """A table of the numbers 1 to 3, with a follower's row that has the first two."""
    table = filled(served, "N", ["1", "2", "3"])
    served.dynamodb.create_table(
        TableName="quorate-copy-state",
        KeySchema=[{"AttributeName": "target_table", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "target_table", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    settled(served.dynamodb, "quorate-copy-state")
    state = State(
        source=Identity("", "old", "", "", 0),
        target=None,
        stream_arn="",
        held_back=HeldBack(),
        replay_from=0,
        last_keys=[{"pk": {"N": "1.0"}}],
        suspect_keys=SuspectKeys(keys=['{"pk": {"N": "2"}}']),
    )
    row = {"target_table": {"S": table}, "follower_state": {"B": b64decode(encode_state(state))}}
    row |= {name: {"N": "1"} for name in ("version", "beat", "lease_s", "stored_at")}
    served.dynamodb.put_item(TableName="quorate-copy-state", Item=row)
    return table


def test_a_guard_fails_where_it_may_not_read_a_row_that_is_there(served, followed):
    def row_for(key, table):
        pair = KeyPair(key.access_key, key.secret_key)
        with closing(Endpoint(served.server.http, HERE, pair, Event())) as endpoint:
            return row_if_allowed(endpoint, {"TableName": table})

    deployer = served.user(allow("dynamodb:GetItem", TABLES + "quorate-copy-state"))
    with pytest.raises(Refused, match="dynamodb:Scan"):
        row_for(deployer, followed)
    assert row_for(deployer, "unfollowed") is None
    assert row_for(served.user(allow("dynamodb:*", TABLES + followed)), followed) is None
    assert row_for(served.user(allow("dynamodb:*")), followed).state.last_keys


def test_the_report_names_a_followers_row_that_has_an_erased_key(served, followed):
    table = followed
    reports = [erased(served, table, f"--partition-key={key}", "--max-items=1")[0] for key in "123"]
    assert list(map(state_tables_in, reports)) == [["quorate-copy-state"]] * 2 + [[]]
