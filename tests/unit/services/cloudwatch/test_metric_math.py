"""Metric math, searches, statistics and pages, over metrics in memory."""

import math
import random

import pytest

from catalog.quotas.rows import DEFAULTS
from datamodel.limits import TABLES_MAX
from datamodel.protocols.steps import at_once
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.queries import evaluation, pages
from services.cloudwatch.queries.evaluation import Span, check_alarm, evaluate
from services.cloudwatch.queries.functions import FUNCTIONS
from services.cloudwatch.queries.labels import LabelContext, label_of, labels_of_metrics
from services.cloudwatch.queries.lines import DROPPED
from services.cloudwatch.queries.pages import Scan
from services.cloudwatch.queries.plans import plan_queries
from services.cloudwatch.queries.search import parse_search
from services.cloudwatch.statistics import parse_statistic, rounded_by_age
from services.metrics.series import Series, series_of
from services.metrics.summaries import Summary, merged, single

START = 1_709_208_000  # Thursday, 29 February 2024, 12:00 UTC
SPAN = Span(START, START + 300)
_ = None
# c, t and f are the guide's example of IF.
METRICS = {
    "m1": [1, 3, 6, 10, 15],
    "m2": [_, 4, _, _, 10],
    "c": [1, 1, 0, 0, _],
    "t": [30, _, 0, 0, 30],
    "f": [0, 0, 20, _, 20],
    "empty": [_, _, _, _, _],
}


class Memory:
    async def summaries(self, series, periods, end_s, *, with_buckets):
        values = dict(
            zip(range(START, START + 300, 60), METRICS.get(series.name, ()), strict=False)
        )
        found = {}
        for first_s in periods:
            end = min(first_s + periods.step, end_s)
            if inside := [v for t, v in values.items() if first_s <= t < end and v is not None]:
                found[first_s] = merged(map(single, inside))
        return {"Count": found}

    async def listed(self, namespace):
        return [Series("N", name) for name in METRICS]

    def quotas(self):
        return DEFAULTS

    async def spend(self, points):
        pass


def metric(name, statistic="Sum", period=60, **more):
    named = {"Namespace": "N", "MetricName": name}
    return {
        "Id": name,
        "MetricStat": {"Metric": named, "Stat": statistic, "Period": period},
        **more,
    }


def planned(expression, *others, **more):
    hidden = [metric(name, ReturnData=False) for name in METRICS]
    queries = [*hidden, *others, {"Id": "e", "Expression": expression, **more}]
    return at_once(plan_queries(queries, "123"))


def outcome(plan, span=SPAN):
    with pytest.raises(StopIteration) as end:
        evaluate(plan, span, Memory(), "123").send(None)
    return end.value.value


def computed(expression, *others, **more):
    lines = [each.line for each in outcome(planned(expression, *others, **more)).results]
    assert all(list(line.points) == sorted(line.points) for line in lines)
    return [[line.points.get(t) for t in range(START, START + 300, 60)] for line in lines]


M1, M2 = METRICS["m1"], METRICS["m2"]
EXPECTED = {
    "100*m2/m1 - 0": [[0, 400 / 3, 0, 0, 1000 / 15]],
    "m1/m2": [[_, 0.75, _, _, 1.5]],
    "-m2^2 + 2^3^2 - 8/4/2": [[_, 495, _, _, 411]],
    "(0-m2)^0.5 + 10^400": [[_, _, _, _, _]],
    "m1 > 2 AND m1 <= 10 || m1 == 15 && m2 != 10": [[0, 1, 1, 1, 0]],
    "12/[m2, m1]": [[_, 3, _, _, 1.2], [12, 4, 2, 1.2, 0.8]],
    "m1 - [m2]": [[1, -1, 6, 10, 5]],
    "m2/PERIOD(m2)*60": [M2],
    "m1 - AVG(m1) + MIN(m1) * MAX(m1) - SUM(m2) + DATAPOINT_COUNT(m2)": [[-3, -1, 2, 6, 11]],
    "m2/STDDEV(m2)": [[_, 4 / 3, _, _, 10 / 3]],
    "SUM(METRICS('m'))": [[1, 7, 6, 10, 25]],
    "AVG([m1, m2])": [[0.5, 3.5, 3, 5, 12.5]],
    "[MIN([m1, m2]), MAX([m1, m2])]": [[1, 3, 6, 10, 10], [1, 4, 6, 10, 15]],
    "[STDDEV([m1, m2]), DATAPOINT_COUNT([m1, m2])]": [[0, 0.5, 0, 0, 2.5], [1, 2, 1, 1, 2]],
    "TIME_SERIES(METRIC_COUNT(METRICS()))": [[6] * 5],
    "FILL([m2, empty], -1)": [[-1, 4, -1, -1, 10], [-1] * 5],
    "FILL(m2, m1)": [[1, 4, 6, 10, 10]],
    "FILL([m2, c, empty], REPEAT)": [[_, 4, 4, 4, 10], [1, 1, 0, 0, 0], [_] * 5],
    "FILL([m2, c], LINEAR)": [[_, 4, 6, 8, 10], [1, 1, 0, 0, _]],
    "[IF(c, t, f), IF(c, 5, f)]": [[30, 0, 20, _, _], [5, 5, 20, _, _]],
    "[IF(c, t, 5), IF(m1 < 5, m1), IF(0, m1, m2)]": [[30, 0, 5, 5, _], [1, 3, _, _, _], M2],
    "[DIFF(m1), DIFF_TIME(m2), RATE(m2)]": [[_, 2, 3, 4, 5], [_, _, _, _, 180], [_, _, _, _, 6 / 180]],
    "RUNNING_SUM(m2)": [[_, 4, _, _, 14]],
    "[CEIL(m2/3), FLOOR(m2/3), ABS(-m2)]": [[_, 2, _, _, 4], [_, 1, _, _, 3], M2],
    "[LOG(c), LOG10(m2)]": [[0, 0, _, _, _], [_, math.log10(4), _, _, 1]],
    "SORT([empty, m2, m1], SUM, DESC, 2)": [M1, M2],
    "SLICE(SORT([m2, empty, m1], MIN, ASC), 1)": [M2, [_] * 5],
    "[FIRST([m1, m2]), LAST([m1, m2]), SLICE([m1, m2, c], 1, 2), FIRST([])]": [M1, M2, M2, [_] * 5],
    "REMOVE_EMPTY([empty, m2])": [M2],
    "[MINUTE(m2), HOUR(m2), DAY(m2)]": [[0, 1, 2, 3, 4], [12] * 5, [4] * 5],
    "[DATE(m2), MONTH(m2), YEAR(m2)]": [[29] * 5, [2] * 5, [2024] * 5],
    f"EPOCH(empty) - {START}": [[0, 60, 120, 180, 240]],
    """SUM(SEARCH('{N} MetricName=m', 'Maximum', 60))""": [[1, 7, 6, 10, 25]],
    "+".join(["m2"] * 600): [[_, 2400, _, _, 6000]],
}  # fmt: skip


def test_every_operator_and_function():
    for expression, expected in EXPECTED.items():
        assert computed(expression) == expected, expression
    usage = metric("usage", ReturnData=False)
    resource = [{"Name": "Resource", "Value": "TableCount"}]
    usage["MetricStat"]["Metric"] |= {"Namespace": "AWS/Usage", "Dimensions": resource}
    assert computed("SERVICE_QUOTA(usage)", usage) == [[TABLES_MAX] * 5]
    untested = [name for name in FUNCTIONS if f"{name}(" not in " ".join(EXPECTED)]
    assert untested == ["[]", "SERVICE_QUOTA"]


def test_an_expression_reads_its_metrics_at_its_own_period():
    assert computed("m1/PERIOD(m1)*120", Period=120) == [[4, _, 16, _, 15]]
    slow = metric("m2", "Maximum", 300, ReturnData=False) | {"Id": "slow"}
    assert computed("m1 + slow", slow) == [[45, _, _, _, _]]


def test_dropped_points_are_told_through_later_steps():
    (result,) = outcome(planned("SUM([FILL(m1/m2, 0), m1])")).results
    assert result.line.messages == {DROPPED}


def test_wrong_expressions_are_refused_with_the_reason():
    for expression, reason in {
        "m1 +": "ends too early",
        "m1 m2": "Invalid syntax at 'm2'",
        "__import__('os')": "Function '__import__' not found",
        "sum(m1)": "Function 'sum' not found",
        "m9": "Unrecognized metric id 'm9'",
        "e + 1": "refers to itself",
        "AVG(m1)": "not a scalar",
        "'text' + m1": "only be arguments",
        "METRICS() + METRICS()": r"Array\[TimeSeries\], Array",
        "FILL(m1)": r"for FILL: '\[TimeSeries\]'",
        "SORT(METRICS(), STDDEV, ASC)": "for SORT",
        "(" * 40 + "m1" + ")" * 40: "nested",
        "SEARCH('(a', 'Sum')": "search syntax",
        "SEARCH('a', 'Sum', 61)": "multiple of 60",
        "SERVICE_QUOTA(m1)": "no service quota",
        "ANOMALY_DETECTION_BAND(m1)": "does not support the function ANOMALY_DETECTION_BAND",
        "LAMBDA('a')": "does not support the function LAMBDA",
        "INSIGHT_RULE_METRIC('a', 'Median')": "takes the name of a rule and one of",
        "INSIGHT_RULE_METRIC(m1, 'Sum')": "takes the name of a rule and one of",
    }.items():
        with pytest.raises(ValidationError, match=f"^Error in expression 'e': .*{reason}"):
            computed(expression)
    with pytest.raises(ValidationError, match="more than 100800 datapoints"):
        outcome(planned("TIME_SERIES(1)"), Span(-2e11, 2e11))


def test_expressions_that_build_on_each_other_are_bounded():
    def chain(count, pattern):
        links = [{"Id": f"x{n}", "Expression": pattern.format(f"x{n + 1}")} for n in range(count)]
        return [each | {"ReturnData": False} for each in [*links, metric(f"x{count}")]]

    for links in (chain(400, "{}"), chain(400, "{}")[::-1]):
        with pytest.raises(ValidationError, match="More than 20 expressions"):
            planned("x0", *links)
    with pytest.raises(ValidationError, match="nested too deeply"):
        computed("x0", *chain(15, "ABS(" * 30 + "{}" + ")" * 30))
    with pytest.raises(ValidationError, match="more than 2500 time series"):
        computed("x0", *chain(12, "[{0}, {0}]"))


def test_random_expressions_are_computed_or_refused():
    chance = random.Random(2)
    atoms = ["m1", "m2", "empty", "0", "-1", "1e308", "1e999", "METRICS()", "[]", "REPEAT", "'a'"]

    def expression(depth):
        if not depth or chance.random() < 0.2:
            return chance.choice(atoms)
        parts = [expression(depth - 1) for _ in range(chance.choice([1, 1, 2, 3]))]
        if chance.random() < 0.3:
            return f"({chance.choice([*'+-*/^<', '&&']).join(parts)})"
        return f"{chance.choice([*FUNCTIONS][1:])}({', '.join(parts)})"

    values = []
    for _try in range(400):
        try:
            values += [value for line in computed(expression(2)) for value in line]
        except ValidationError:
            continue
    assert len(values) > 300
    assert all(value is None or math.isfinite(value) for value in values)


def test_an_alarm_needs_one_series_without_a_search():
    check_alarm(planned("IF(FILL(m1, 0) > AVG(m2), 1, 0)"))
    for expression in (
        "METRICS()",
        "REMOVE_EMPTY(METRICS())",
        "SUM(SEARCH('a', 'Sum'))",
        "MAX(m1)",
        "RATE(1)",
    ):
        with pytest.raises(ValidationError):
            check_alarm(planned(expression))


def test_searches():
    series = {
        "table": series_of("AWS/DynamoDB", "ConsumedReadCapacityUnits", TableName="shop-orders2"),
        "index": series_of("AWS/DynamoDB", "ReadThrottleEvents", TableName="shop", Index="a (b)"),
        "own": series_of("My App", "SDBFailure"),
    }
    for text, expected in {
        "{AWS/DynamoDB,TableName}": "table",
        '{"AWS/DynamoDB", TableName, "Index"}, MetricName="ReadThrottleEvents"': "index",
        '{"My App"} failure': "own",
        "read": "table index",
        "rEAD OR ReadCap OR sdbfailure": "own",
        "ReadCapacity AND orders": "table",
        '"TableName"=("shop" OR "other") :aws.AccountId = "123"': "index",
        ':aws.AccountId = "456"': "",
        "TableName=shop NOT 2": "index",
        "NOT Namespace=AWS": "own",
        r'"a \(b\)" OR (Consumed "Index")': "index",
    }.items():
        search = parse_search(text, "123")
        found = [
            name for name, each in series.items() if search.fits(each) and search.matches(each)
        ]
        assert found == expected.split(), text


def test_a_search_that_finds_too_much_says_so(monkeypatch):
    monkeypatch.setattr(evaluation, "FOUND_MAX", 2)
    results, messages, _ = outcome(planned("SEARCH('{N}', 'Sum')"))
    assert (len(results), [each.code for each in messages]) == (2, ["MaxMetricsExceeded"])


def test_labels():
    def labels(expression, label):
        around = LabelContext("here", "123", START + 3600, offset_s=-5400)
        results = outcome(planned(expression, Label=label)).results
        return [label_of(*each, around) for each in results]

    assert labels("[m1, m2]*2", "Twice") == ["Twice m1", "Twice m2"]
    assert labels("[m2, empty]", "${LABEL} ${MIN} ${AVG} ${LAST} ${X}") == [
        "m2 4 7 10 ${X}",
        "empty -- -- -- ${X}",
    ]
    assert labels("m2", "${PROP('Region')} ${PROP('Stat')} ${MAX_TIME} ${FIRST_TIME_RELATIVE}") == [
        "here Sum 2024-02-29 10:34:00 0:59:00"
    ]
    queries = [metric("a"), metric("a", "p99", 300) | {"Id": "b"}, metric("c")]
    by_id = labels_of_metrics(at_once(plan_queries(queries, "")))
    assert by_id == {"a": "a Sum 60", "b": "a p99 300", "c": "c"}


def test_extended_statistics_are_within_the_buckets_error():
    summary = Summary.of([*range(1, 100), 10_000])
    for name, expected in {
        "p0": 1, "P90": 90, "p99.9": 10_000, "tm99": 50, "IQM": 50.5, "TM(10:20)": 15.5, "tc90": 90,
        "TC(:0.5)": 0, "ts10": 55, "TS(99%:)": 10_000, "wm99": 50.49, "WM(:10)": 9.55, "PR(200:)": 1,
    }.items():  # fmt: skip
        assert parse_statistic(name)(summary) == pytest.approx(expected, rel=0.03), name
    assert parse_statistic("p50")(Summary.of([-1, 1])) is None
    for name in ("p101", "p", "tm0", "TM(5%:3)", "TM(9:1)", "TM(:)", "PR(1%:2%)", "average", "p١"):
        assert parse_statistic(name) is None, name


def test_old_starts_are_rounded_more():
    starts = [rounded_by_age(START + 754, START + days * 86_400) for days in (14, 16, 64)]
    assert starts == [START + 754, START + 600, START]


@pytest.mark.parametrize("scan_by", ["TimestampAscending", "TimestampDescending"])
def test_pages_of_any_size_give_every_point_once(scan_by, monkeypatch):
    plain = [metric("m1"), metric("m2"), metric("t", period=120), metric("f")]
    span = Span(START + 20, START + 290)
    for queries in (plain, [*plain, {"Id": "e", "Expression": "RUNNING_SUM(m1)"}]):
        plan = at_once(plan_queries(queries, ""))
        whole = [list(each.line.points.items()) for each in outcome(plan, span).results]
        for size, minutes in [(1, 99), (2, 4), (3, 99), (7, 12), (99, 4), (99, 99)]:
            monkeypatch.setattr(pages, "PAGE_MINUTES_MAX", minutes)
            got, token = [[] for _query in queries], ""
            while token is not None:
                scan = Scan.of(scan_by, token)
                part, unread = scan.narrowed(plan, span, (START, START + 600))
                results = outcome(plan, part).results
                times, rest = at_once(scan.page(results, size))
                assert sum(map(len, times)) <= size
                for points, result, own in zip(got, results, times, strict=True):
                    points += [(t, result.line.points[t]) for t in own]
                token = (rest or unread) and scan.token(rest or unread)
            assert [each if scan.is_ascending else each[::-1] for each in got] == whole
