"""Alarms on the groups of a Metrics Insights query."""

import json

import msgspec
import pytest

from catalog.alarms.rows import Account, ActionRow, AlarmRow, HistoryRow
from services.alarms import attempts, contributors
from services.alarms.changes import new_alarm
from services.alarms.contributors import look_at
from services.alarms.verdicts import Datapoint, Reading, is_new_evidence

TOPIC = "arn:aws:sns:us-east-1:000000000000:ops"
POLICY = "arn:aws:autoscaling:us-east-1:0:scalingPolicy:1:resource/dynamodb/table/t:policyName/p"


class Watched:
    """An alarm that is looked at minute by minute."""

    def __init__(self, namespace="App", **settings):
        select = f'SELECT SUM(m) FROM "{namespace}" GROUP BY host'
        defaults = {
            "Metrics": [{"Id": "q", "Expression": select, "Period": 60}],
            "EvaluationPeriods": 1,
            "Threshold": 3.0,
            "ComparisonOperator": "GreaterThanThreshold",
            "ActionsEnabled": True,
            "AlarmActions": [TOPIC, POLICY],
            "OKActions": [TOPIC],
            "InsufficientDataActions": [],
        }
        self.end_s = 1_798_000_860
        self.alarm = new_alarm("a", defaults | settings, self.end_s * 1000)

    def look(self, **values):
        """Return the actions that follow from these values by host."""
        self.end_s += 60
        at_s, self.now_ms = self.end_s - 60, (self.end_s + 10) * 1000
        groups = {(("host", k),): {at_s: Datapoint(at_s, value)} for k, value in values.items()}
        account = Account("us-east-1", "0")
        change = look_at(self.alarm, Reading({}, groups), self.end_s, account, self.now_ms).change
        assert len({(type(row), row.key) for row in change.added}) == len(change.added)
        (self.alarm,) = change.updated or (self.alarm,)
        return [row for row in change.added if isinstance(row, ActionRow)]

    @property
    def state(self):
        return self.alarm.state.value, [each.attributes["host"] for each in self.alarm.contributors]


@pytest.mark.parametrize(
    ("namespace", "settings", "state"),
    [
        ("App", {}, ("INSUFFICIENT_DATA", [])),
        ("AWS/DynamoDB", {}, ("ALARM", ["a"])),
        ("AWS/DynamoDB", {"TreatMissingData": "notBreaching"}, ("OK", [])),
        ("App", {"TreatMissingData": "breaching"}, ("ALARM", [])),
    ],
)
def test_without_any_series_the_treatment_of_missing_data_decides(namespace, settings, state):
    watched = Watched(namespace, **settings)
    watched.look(a=5)
    watched.look()
    assert watched.state == state


def test_a_contributor_that_is_gone_ends_while_others_report():
    watched = Watched("AWS/DynamoDB")
    watched.look(a=5, b=5)
    (action,) = watched.look(b=5)
    message = json.loads(action.message)
    assert message["NewStateReason"] == "No data was returned for this contributor"
    assert (message["OldStateValue"], message["NewStateValue"]) == ("ALARM", "OK")
    assert watched.state == ("ALARM", ["b"])
    assert not is_new_evidence(watched.alarm, watched.end_s - 60, watched.now_ms)
    version = watched.alarm.version
    assert not watched.look(b=5)
    assert watched.alarm.version == version


def test_a_hundred_contributors_ring_and_none_crowds_another_out():
    watched, hosts = Watched(), {f"h{n}": 5 for n in range(150)}
    actions = watched.look(**hosts)
    assert watched.alarm.state.reason == "100+ time series evaluated to ALARM"
    assert [each.contributor for each in actions if each.arn == POLICY] == [None]
    assert not watched.look(**hosts)
    actions += watched.look(**hosts | {f"h{n}": 0 for n in range(100)})
    assert watched.state == ("ALARM", [f"h{n}" for n in range(100, 150)])
    queue = max(attempts.queues(actions), key=len)
    assert len(queue) == 251
    assert not attempts.is_crowded_out(queue[1:])
    assert attempts.is_crowded_out(queue * 2)


def test_rows_and_writes_stay_small():
    watched = Watched(AlarmDescription="d" * 40_000)
    hosts = {f"{n}{'h' * 2000}": 5 for n in range(100)}
    sizes = [len(msgspec.json.encode(watched.look(**hosts))) for _ in range(5)]
    assert max(sizes) < 1.2 * contributors.WRITE_BYTES_MAX
    assert sizes[1] > sizes[-1] == len("[]")
    stored = len(msgspec.json.encode(watched.alarm.contributors))
    assert stored == pytest.approx(contributors.CONTRIBUTORS_BYTES_MAX - 1500, abs=1500)


def test_rows_from_before_contributors_are_read():
    state = '{"value":"OK","reason":"","data":"","changed_ms":1,"updated_ms":1}'
    alarm = f'{{"name":"a","settings":{{}},"configured_ms":1,"state":{state},"version":2}}'
    item = '{"key":"k","alarm":"a","kind":"","at_ms":1,"item_type":"","summary":"","data":""}'
    action = (
        f'{{"key":"k","alarm":"a","kind":"","arn":"","state":{state},"message_id":"",'
        '"subject":"","message":"","created_ms":1}'
    )
    row = msgspec.json.decode(alarm, type=AlarmRow)
    assert (row.contributors, row.evaluation_state) == ((), "")
    assert msgspec.json.decode(item, type=HistoryRow).contributor is None
    assert msgspec.json.decode(action, type=ActionRow).contributor is None
