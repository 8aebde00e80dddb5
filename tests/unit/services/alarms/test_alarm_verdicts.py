"""The state that follows from datapoints, and the words for it."""

import json

import pytest

from services.alarms.changes import new_alarm
from services.alarms.verdicts import (
    Datapoint,
    is_new_evidence,
    metric_evaluator,
    step_of,
    window_end,
)
from services.alarms.wording import number_text

END_S = 1_798_000_860  # 23 December 2026, 04:41
SETTINGS = {
    "Statistic": "Average",
    "Period": 60,
    "EvaluationPeriods": 3,
    "Threshold": 3.0,
    "ComparisonOperator": "GreaterThanThreshold",
}
VALUES = {"0": 1.0, "X": 5.0}


def verdict(row, samples=1.0, **settings):
    """`row` has the oldest minute first: 0 is good, X breaches, - is missing."""
    times = range(END_S - 60 * len(row), END_S, 60)
    points = {
        t: Datapoint(t, VALUES[c], samples) for t, c in zip(times, row, strict=True) if c != "-"
    }
    return metric_evaluator(SETTINGS | settings, points, END_S, END_S * 1000 + 10_000)


@pytest.mark.parametrize(
    ("needed", "row", "states"),
    [
        (3, "0-X-X", "OOOO"),
        (3, "0----", "OOOO"),
        (3, "-----", "I=AO"),
        (3, "0XX-X", "AAAA"),
        (3, "--X--", "A=AO"),
        (3, "----X", "==AO"),
        (3, "XXX-----", "I=AO"),
        (2, "0-X-X", "AAAA"),
        (2, "00X0X", "AAAA"),
        (2, "0-X--", "OOAO"),
        (2, "----0", "OOAO"),
        (2, "---X-", "A=AO"),
    ],
)
def test_missing_data_as_in_the_user_guide(needed, row, states):
    found = (
        verdict(row, DatapointsToAlarm=needed, TreatMissingData=treatment)
        for treatment in ("missing", "ignore", "breaching", "notBreaching")
    )
    assert "".join("=" if each is None else each.value[0] for each in found) == states


@pytest.mark.parametrize(
    ("row", "settings", "reason"),
    [
        (
            "X",
            {"EvaluationPeriods": 1},
            "1 datapoint [5.0 (23/12/26 04:40:00)] was greater than the threshold (3.0).",
        ),
        (
            "X0X",
            {"DatapointsToAlarm": 2},
            (
                "2 out of the last 3 datapoints [5.0 (23/12/26 04:40:00), 5.0 (23/12/26 04:38:00)] were "
                "greater than the threshold (3.0) (minimum 2 datapoints for OK -> ALARM transition)."
            ),
        ),
        (
            "0",
            {"DatapointsToAlarm": 3, "TreatMissingData": "breaching"},
            (
                "1 out of the last 3 datapoints [1.0 (23/12/26 04:40:00)] was not greater than the threshold "
                "(3.0) and 2 missing datapoints were treated as [Breaching] (minimum 1 datapoint for ALARM -> OK "
                "transition)."
            ),
        ),
        (
            "",
            {"EvaluationPeriods": 2, "TreatMissingData": "breaching"},
            "no datapoints were received for 2 periods and 2 missing datapoints were treated as [Breaching].",
        ),
        (
            "XX",
            {"TreatMissingData": "notBreaching"},
            "2 datapoints were received for 3 periods and 1 missing datapoint was treated as [NonBreaching].",
        ),
    ],
)
def test_reasons(row, settings, reason):
    assert verdict(row, **settings).reason == f"Threshold Crossed: {reason}"


def test_the_data_of_a_reason():
    assert verdict("", EvaluationPeriods=1).reason == "Insufficient Data: 1 datapoint was unknown."
    assert json.loads(verdict("0-X-X", DatapointsToAlarm=2).data) == {
        "version": "1.0",
        "queryDate": "2026-12-23T04:41:10.000+0000",
        "startDate": "2026-12-23T04:36:00.000+0000",
        "statistic": "Average",
        "period": 60,
        "recentDatapoints": [1.0, None, 5.0, None, 5.0],
        "threshold": 3.0,
        "evaluatedDatapoints": [
            {"timestamp": f"2026-12-23T04:{minute}:00.000+0000", "sampleCount": 1.0, "value": 5.0}
            for minute in (40, 38)
        ],
    }
    long = verdict("X" * 1440, samples=1 / 3, EvaluationPeriods=1440)
    assert len(long.reason) <= 1023
    assert len(long.data) <= 4000
    assert [number_text(each) for each in (0, 5e9, -1.25e-4)] == ["0.0", "5.0E9", "-1.25E-4"]


def test_a_percentile_of_few_samples_can_be_ignored():
    p99 = {"ExtendedStatistic": "p99", "EvaluateLowSampleCountPercentile": "ignore"}
    assert verdict("XXX", 999, **p99) is None
    assert verdict("XXX", 1000, **p99).value == "ALARM"
    assert verdict("XXX", 1, ExtendedStatistic="p99").value == "ALARM"


def test_when_an_alarm_is_looked_at():
    def alarm(period_s, at_s=END_S):
        return new_alarm("a", SETTINGS | {"Period": period_s}, at_s * 1000)

    assert [step_of(alarm(each)) for each in (30, 300, 86_400)] == [10, 60, 3600]
    assert [window_end(60, END_S + each) for each in (9.9, 10)] == [END_S - 60, END_S]
    now_ms = (END_S + 30) * 1000
    assert is_new_evidence(alarm(60), END_S, now_ms)
    assert not is_new_evidence(alarm(60, END_S + 20), END_S, now_ms)
    # Put by a clock that was wrong.
    assert is_new_evidence(alarm(60, END_S + 86_400), END_S, now_ms)


def of_namespace(namespace):
    stat = {"Metric": {"Namespace": namespace, "MetricName": "m"}, "Period": 60, "Stat": "Sum"}
    math = [{"Id": "m", "MetricStat": stat}, {"Id": "e", "Expression": "m * 2"}]
    select = {"Id": "q", "Expression": f'SELECT SUM(m) FROM "{namespace}"', "Period": 60}
    return {"Namespace": namespace}, {"Metrics": math}, {"Metrics": [select]}


def test_missing_data_of_dynamodb_is_ignored_by_default():
    for settings in of_namespace("AWS/DynamoDB"):
        assert verdict("-----", **settings) is None
        assert verdict("-----", TreatMissingData="missing", **settings).value == "INSUFFICIENT_DATA"
        assert verdict("-----", TreatMissingData="notBreaching", **settings).value == "OK"
    for settings in of_namespace("App"):
        assert verdict("-----", **settings).value == "INSUFFICIENT_DATA"
