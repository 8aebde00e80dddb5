"""Rules, cycles and suppressors."""

import json

import pytest

from catalog.alarms.rows import Account, ActionRow, AlarmRow
from services.alarms import composites, requests
from services.alarms.rules import BadRule, parse_rule

ACCOUNT = Account("us-east-1", "0" * 12)
TOPIC = "arn:aws:sns:us-east-1:000000000000:ops"
STATES = {"a": "ALARM", "b": "OK", 'say "c"': "INSUFFICIENT_DATA"}
OPERANDS = ", must be: '(', 'NOT', AT_LEAST, TRUE or FALSE, ALARM, OK, or INSUFFICIENT_DATA"


def test_what_rules_say():
    for rule, holds in {
        "TRUE OR TRUE AND FALSE": True,
        "(TRUE OR TRUE) AND FALSE": False,
        "NOT FALSE AND FALSE": False,
        "NOT (FALSE AND FALSE)": True,
        f'ALARM({ACCOUNT.arn("a")})\nAND OK ("b") AND NOT ALARM(b)': True,
        r'INSUFFICIENT_DATA("say \"c\"")': True,
        "AT_LEAST(2, ALARM, (a, b))": False,
        "AT_LEAST(50%, NOT OK, (a, b))": True,
        "NOT " * 2001 + "TRUE": False,
        "(" * 249 + "TRUE" + ")" * 249: True,
    }.items():
        assert parse_rule(rule).holds(STATES.get) == holds, rule


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("ALARM(a) AND", f"Unsupported token '<EOF>' at char 12{OPERANDS}"),
        ("false", f"Unsupported token 'false' at char 0{OPERANDS}"),
        ("ALARM(a", "Unsupported token '<EOF>' at char 7"),
        ("ALARM(a b)", "Unsupported token 'b' at char 8, must be: ')'"),
        ("TRUE XOR TRUE", "Unsupported token 'XOR' at char 5, must be: <EOF>, 'AND', 'OR'"),
        ("TRUE)", "Unsupported token ')' at char 4, must be: <EOF>, 'AND', 'OR'"),
        ('OK("a)', "Unsupported token '\"' at char 3"),
        ("(" * 250 + "TRUE" + ")" * 250, "A rule can have 500 elements at most"),
        (" OR ".join(f"OK(a{n})" for n in range(101)), "A rule can name 100 alarms at most"),
    ],
    ids=range(9),
)
def test_what_is_no_rule(rule, message):
    with pytest.raises(BadRule) as refused:
        parse_rule(rule)
    assert str(refused.value) == f"Error in AlarmRule [{message}]"


class Bench:
    """Alarms in a dictionary; `rung` has the second and the states of each notification."""

    def __init__(self):
        self.alarms, self.rung, self.second = {}, [], 0

    def _apply(self, change):
        for row in change.added + change.updated:
            if isinstance(row, AlarmRow):
                self.alarms[row.name] = row
            elif isinstance(row, ActionRow):
                told = json.loads(row.message)
                self.rung.append((self.second, told["OldStateValue"], told["NewStateValue"]))

    def _do(self, step, *arguments):
        self._apply(step(*arguments, self.alarms, ACCOUNT, self.second * 1000))

    def put(self, name, rule, **members):
        request = {"AlarmName": name, "AlarmRule": rule, **members}
        self._do(requests.put_alarm, request, requests.composite_settings(request))
        self.wait(1)

    def set(self, name, value):
        self._do(
            requests.set_state, {"AlarmName": name, "StateValue": value, "StateReason": "test"}
        )

    def wait(self, seconds):
        for _ in range(seconds):
            for name in composites.in_order(self.alarms):
                self._do(composites.follow_rule, self.alarms[name])
                self._do(composites.follow_suppressor, self.alarms[name])
            self.second += 1

    def states(self):
        return {name: each.state.value for name, each in self.alarms.items()}


def test_a_state_that_was_set_lasts_until_a_child_changes():
    bench = Bench()
    bench.put("child", "FALSE")
    bench.put("parent", "ALARM(child) AND FALSE")
    assert bench.alarms["parent"].state.reason.endswith(
        "was created and its alarm rule evaluates to OK"
    )
    bench.set("parent", "ALARM")
    bench.wait(3)
    assert bench.states()["parent"] == "ALARM"
    bench.set("child", "ALARM")
    bench.wait(1)
    assert bench.states() == {"child": "ALARM", "parent": "OK"}
    assert bench.alarms["parent"].state.reason == (
        f"{ACCOUNT.arn('child')} transitioned to ALARM at Thursday 01 January, 1970 00:00:05 UTC"
    )


def test_a_cycle_stands_still():
    bench = Bench()
    bench.put("a", "FALSE")
    bench.put("b", "ALARM(a)")
    bench.put("a", "NOT ALARM(b)")
    bench.put("apart", "TRUE")
    assert bench.states() == {"a": "OK", "b": "OK", "apart": "ALARM"}
    bench.put("a", "TRUE")
    assert bench.states()["b"] == "ALARM"


def test_a_suppressor_holds_actions_back():
    bench = Bench()
    bench.put("cause", "FALSE")
    bench.put("deploying", "FALSE")
    periods = {"ActionsSuppressorWaitPeriod": 5, "ActionsSuppressorExtensionPeriod": 10}
    actions = {"AlarmActions": [TOPIC], "OKActions": [TOPIC]}
    bench.put("page", "ALARM(cause)", ActionsSuppressor="deploying", **periods, **actions)
    bench.wait(7)
    assert bench.rung == [(7, "INSUFFICIENT_DATA", "OK")]
    seen = []
    for name, value, seconds in (
        ("cause", "ALARM", 2),
        ("deploying", "ALARM", 28),
        ("deploying", "OK", 5),
    ):
        bench.set(name, value)
        bench.wait(seconds)
        seen.append(bench.alarms["page"].suppression.by)
    assert seen == ["WaitPeriod", "Alarm", "ExtensionPeriod"]
    bench.wait(20)
    assert bench.rung[1:] == [(50, "OK", "ALARM")]
    assert bench.alarms["page"].suppression is None
