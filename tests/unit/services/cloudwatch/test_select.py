"""Queries of Metrics Insights, over metrics in memory."""

import random
from contextlib import suppress

import pytest

from catalog.quotas.rows import DEFAULTS
from datamodel.protocols.steps import at_once
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.queries.evaluation import Span, evaluate
from services.cloudwatch.queries.labels import LabelContext, label_of
from services.cloudwatch.queries.plans import plan_queries
from services.metrics.series import DAY_S, series_of
from services.metrics.summaries import merged, single

START = 1_709_208_000
# The values of each minute.
METRICS = {
    series_of("N", "m", host="a", zone="x"): [[1, 2, 3], [4]],
    series_of("N", "m", host="b", zone="x"): [[10], []],
    series_of("N", "m", host="c"): [[5], [7]],
    series_of("N", "m", host="silent"): [],
    series_of("N", "m"): [[], [100]],
    series_of("N", "other", host="a"): [[1000]],
    series_of("A/B", 'Bytes"In"', **{"limit": "it's", "a.b": "c\\d"}): [[42]],
}


class Memory:
    def __init__(self, metrics=METRICS, now_s=START + 120):
        self.metrics, self.now_s = metrics, now_s

    async def summaries(self, series, periods, end_s, *, with_buckets):
        found = {}
        for minute, values in enumerate(self.metrics[series]):
            for first_s in periods:
                if values and first_s <= START + 60 * minute < first_s + periods.step:
                    found.setdefault(first_s, []).extend(map(single, values))
        return {f"unit {len(series.dimensions)}": {t: merged(each) for t, each in found.items()}}

    async def listed(self, namespace):
        return sorted(each for each in self.metrics if each.namespace == namespace)

    def quotas(self):
        return DEFAULTS

    async def spend(self, points):
        pass


def outcome(select, math="", source=None, **more):
    queries = [{"Id": "q", "Expression": select, "Period": 60, "ReturnData": not math} | more]
    queries += [{"Id": "e", "Expression": math}] * bool(math)
    plan = at_once(plan_queries(queries, "123"))
    with pytest.raises(StopIteration) as end:
        evaluate(plan, Span(START, START + 120), source or Memory(), "123").send(None)
    return end.value.value


def results(*arguments, **more):
    return [
        (label_of(*each, LabelContext("here", "123", START)), *each.line.points.values())
        for each in outcome(*arguments, **more).results
    ]


@pytest.mark.parametrize(
    ("select", "values"),
    [
        ("SELECT SUM(m) FROM N", (21, 111)),
        ("SELECT AVG(m) FROM N", (4.2, 37)),
        ("SELECT COUNT(m) FROM N", (5, 3)),
        ("SELECT MIN(m) FROM N", (1, 4)),
        ('\n select max ( "m" )\nfrom "N";', (10, 100)),
        ("SELECT SUM(M) FROM N", ()),
        ("SELECT SUM(m) FROM n", ()),
        ("SELECT SUM(m) FROM SCHEMA(N)", (100,)),
        ("SELECT SUM(m) FROM SCHEMA(N, host)", (5, 7)),
        ("SELECT SUM(m) FROM SCHEMA(N, zone, host)", (16, 4)),
        ("SELECT SUM(m) FROM N WHERE zone = 'x' AND host != 'a'", (10,)),
        ("SELECT SUM(m) FROM N WHERE zone != 'x'", (5, 107)),
        ("SELECT SUM(m) FROM N WHERE AWS.AccountId = CURRENT_ACCOUNT_ID()", (21, 111)),
        ("SELECT SUM(m) FROM N WHERE AWS.AccountId = '456'", ()),
        ("SELECT SUM(m) FROM N ORDER BY MAX() DESC LIMIT 1", (21, 111)),
        (r"""SELECT SUM("Bytes\"In\"") FROM "A/B" WHERE "limit"='it\'s' AND "a.b"='c\d'""", (42,)),
    ],
)
def test_without_groups_a_query_gives_one_series(select, values):
    assert results(select) == [("q", *values)]


@pytest.mark.parametrize(
    ("clauses", "labels"),
    [
        ("host", ["Other", "a", "b", "c"]),
        ("zone, host", ["Other Other", "Other c", "x a", "x b"]),
        ("AWS.AccountId", ["123"]),
        ("host LIMIT 2", ["Other", "a"]),
        ("host ORDER BY MAX()", ["1 - a", "2 - c", "3 - b", "4 - Other"]),
        ("host ORDER BY SUM() DESC LIMIT 3", ["1 - Other", "2 - c", "3 - a"]),
        ("host ORDER BY COUNT() DESC LIMIT 2", ["1 - a", "2 - c"]),
        ("host ORDER BY AVG() ASC LIMIT 1", ["1 - a"]),
        ("host ORDER BY MIN() DESC LIMIT 2", ["1 - Other", "2 - b"]),
    ],
)
def test_groups_and_their_order(clauses, labels):
    assert [each[0] for each in results(f"SELECT SUM(m) FROM N GROUP BY {clauses}")] == labels


def test_math_periods_and_labels():
    select = "SELECT SUM(m) FROM SCHEMA(N, host, zone) GROUP BY host"
    assert results(select) == [("a", 6, 4), ("b", 10)]
    assert results(select, "FILL(q, 0) / 2") == [("a", 3, 2), ("b", 5, 0)]
    assert results(select, "MAX(q)") == [("e", 10, 4)]
    assert results(select, Period=120) == [("a", 10), ("b", 10)]
    assert results(select, Period=10) == results(select)
    assert results(select, Label="${PROP('Dim.host')}: ${MAX}")[0][0] == "a: 6"
    assert results("SELECT SUM(none) FROM N GROUP BY host") == []
    assert results("SELECT SUM(m) FROM N", "select * 2", Id="select") == [("e", 42, 222)]


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        ("", "Invalid syntax: it ends too early"),
        ("P99(m) FROM N", "'P99' is not a valid aggregate function"),
        ("SUM(*) FROM N", "near '*) FROM N'"),
        ("SUM(limit) FROM N", "Reserved keyword 'limit' must be surrounded by double quotes"),
        ("SUM(m) FROM AWS/DynamoDB", "near '/DynamoDB'"),
        ("SUM(m) FROM 'N'", "near ''N''"),
        ("SUM(m) FROM SCHEMA()", "near ')'"),
        ('SUM(m) FROM N WHERE a = "b"', "Values must be surrounded by single quotes"),
        ("SUM(m) FROM N WHERE a = 'b", "near ''b'"),
        ("SUM(m) FROM N WHERE a = 'b' OR a = 'c'", "near 'OR a = 'c''"),
        ("SUM(m) FROM N WHERE a LIKE 'b'", "near 'LIKE 'b''"),
        ("SUM(m) FROM N GROUP BY tag.team", "does not support resource tags"),
        ("SUM(m) FROM N ORDER BY MAX(m)", "near 'm)'"),
        ("SUM(m) FROM N LIMIT 0", "near '0'"),
        ("SUM(m) FROM N LIMIT 1 GROUP BY a", "near 'GROUP BY a'"),
    ],
)
def test_a_wrong_query_is_refused(rest, message):
    with pytest.raises(ValidationError) as refused:
        outcome(f"SELECT {rest}")
    assert refused.value.message.startswith("Error in expression 'q': ")
    assert message in refused.value.message


def test_a_request_has_one_query_at_most():
    with pytest.raises(ValidationError, match=r"Maximum number of queries \(1\) exceeded"):
        outcome("SELECT SUM(m) FROM N", "SELECT MAX(m) FROM N")


def test_what_a_limit_cuts_off_is_told():
    def told(clauses, count, **more):
        metrics = {series_of("N", "m", n=f"{n:05}"): [[n]] for n in range(count)}
        found = outcome(f"SELECT MAX(m) FROM N {clauses}", source=Memory(metrics, **more))
        first = list(found.results[0].line.points.values())
        return len(found.results), first, [each.code for each in found.messages]

    top = "GROUP BY n ORDER BY MAX() DESC"
    assert told(top, 500) == (500, [499], [])
    assert told(top, 501) == (500, [500], ["MaxQueryResultsExceeded"])
    assert told(f"{top} LIMIT 501", 501) == (500, [500], ["MaxQueryResultsExceeded"])
    assert told(f"{top} LIMIT 5", 501) == (5, [500], [])
    assert told("", 10_001) == (1, [9999], ["MaxMatchingResultsExceeded"])
    assert told("", 1, now_s=START + 14 * DAY_S + 1) == (1, [], ["MaxQueryTimeRangeExceeded"])


def test_any_damaged_query_is_answered_or_refused():
    whole = "SUM ( m ) FROM SCHEMA ( N , host ) WHERE host != 'a' AND AWS . AccountId = '123'"
    words = f"{whole} GROUP BY host , zone ORDER BY AVG ( ) DESC LIMIT 2 ;".split()
    chance, answered = random.Random(1), 0
    for _ in range(1000):
        damaged = words[: chance.randrange(1, 2 * len(words))]
        damaged[chance.randrange(len(damaged))] = chance.choice([*words, *"'\"\\é٣", ""])
        with suppress(ValidationError):
            answered += bool(outcome(f"SELECT {' '.join(damaged)}"))
    assert answered > 10
