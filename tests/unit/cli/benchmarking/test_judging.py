"""What `quorate bench` makes of its counts: percentiles, the verdict, the cluster's CPU and AWS's charges."""

from random import Random

import pytest

from cli.benchmarking import report
from cli.benchmarking.charges import charges_of, is_aws
from cli.benchmarking.cluster_cpu import NotMeasured, Reading, usage_between
from cli.benchmarking.tally import CAUSES_MAX, Histogram, Outcomes, Tally
from cli.benchmarking.verdict import judge
from services.advice.prices import read_prices, shipped_text
from tests.unit.cli.benchmarking.plans import plan_of


def histogram_of(seconds) -> Histogram:
    histogram = Histogram()
    for each in seconds:
        histogram.record(each)
    return histogram


def tally_of(seconds=0.002, own_s=0.0001, throttled=0, failed=0, never_sent=0, **others) -> Tally:
    times = histogram_of([seconds] * 100)
    outcomes = Outcomes(times, times, throttled, failed, never_sent)
    return Tally({"read": outcomes}, own_delay=histogram_of([own_s]), measured_s=30, **others)


def test_merged_histograms_are_within_a_percent_and_stay_small():
    random = Random(1)
    seconds = [10 ** random.uniform(-3.5, 3.5) for _ in range(10_000)]
    histogram = histogram_of(seconds[:3000])
    histogram.add(histogram_of(seconds[3000:]))
    for percent, rank in ((0, 0), (50, 4999), (99, 9899), (99.9, 9989), (100, 9999)):
        assert histogram.percentile(percent) == pytest.approx(sorted(seconds)[rank], rel=0.008)
    assert len(histogram._by_end_us) < 3300
    assert Histogram().percentile(50) is None


def test_requests_that_did_not_succeed_rank_last():
    plan, tally = plan_of("c"), tally_of(throttled=2, failed=2, never_sent=1)
    document = report.result_of(plan, tally, 0.001)
    read = document["operations"]["read"]
    assert [each is None for each in read["latency_ms"].values()] == [
        False,
        False,
        True,
        True,
        True,
    ]
    assert read["service_ms"]["max"] == pytest.approx(2, rel=0.01)
    document["sizing"] = report.sizing_of(plan, "of a reason", 100, 1000, 0.01)
    text = " ".join(" ".join(report.lines(plan, document)).split())
    assert "read 105 100 2 2 1 Latency" in text
    assert "read 2.01 2.01 - - - Service" in text
    assert "from the published figures" in text


def test_causes_are_bounded():
    tally = tally_of()
    for each in range(100):
        tally.note_cause(f"E{each}")
    assert (len(tally.causes), tally.causes.total()) == (CAUSES_MAX + 1, 100)


@pytest.mark.parametrize(
    ("counted", "lone_s", "kind", "words"),
    [
        ({}, 0.001, "held", "held 1,000 requests"),
        ({"waited": 5}, 0.001, "held", "5 requests waited for a free connection"),
        ({"throttled": 1}, 0.001, "endpoint", "1 of 101 requests were throttled"),
        ({"failed": 1}, 0.001, "endpoint", "failed"),
        ({"never_sent": 1}, 0.001, "endpoint", "never sent"),
        ({"overrun_s": 3}, 0.001, "endpoint", "3.0 s behind"),
        ({"busy": 0.97, "never_sent": 50}, 0.001, "generator", "--processes"),
        ({"busy": 0.97, "failed": 2}, 0.001, "generator", "2 of 102 requests failed"),
        ({"seconds": 0.06, "own_s": 0.05}, 0.001, "generator", "50 ms late"),
        ({"seconds": 0.5, "own_s": 0.05}, 0.001, "held", "held"),
        # The same slow answers: from a distant endpoint, and from an overloaded one.
        ({"seconds": 0.2, "never_sent": 50}, 0.2, "generator", "needs 200 connections"),
        ({"seconds": 0.2, "never_sent": 50}, 0.001, "endpoint", "never sent"),
    ],
)
def test_the_verdict_names_the_limit(counted, lone_s, kind, words):
    verdict = judge(plan_of("c"), tally_of(**counted), lone_s)
    assert verdict.kind == kind
    assert words in verdict.reason


def readings(cpu_s: float, calls: int, nodes: int = 3, started_s: float = 1) -> dict[str, Reading]:
    storage = {f"node{each}": Reading(1, cpu_s, 0, True) for each in range(nodes)}
    return storage | {"router": Reading(started_s, cpu_s, calls, False)}


def test_usage_is_what_all_processes_spent_in_between():
    assert usage_between(readings(10, 500), readings(12, 1500), 1000) == (8, 3)


@pytest.mark.parametrize(
    ("after", "words"),
    [
        (readings(12, 1500, started_s=2), "restarted"),
        (readings(12, 1000), "only 500 of 1,000"),
        (readings(12, 1500, nodes=1), "1 were read"),
        (readings(10.05, 1500), "too small"),
    ],
)
def test_a_usage_that_would_mislead_is_refused(after, words):
    with pytest.raises(NotMeasured, match=words):
        usage_between(readings(10, 500), after, 1000)


@pytest.mark.parametrize(
    ("plan", "writes", "reads"),
    [
        (plan_of("a"), "27,500", "17,500"),
        (plan_of("f", item_bytes=5000, reads="eventual"), "137,500", "35,000"),
        (plan_of("e", item_bytes=4096), "47,000", "1,679,125"),
    ],
)
def test_charges_count_units_as_dynamodb_does(plan, writes, reads):
    charges = charges_of(plan, read_prices(shipped_text()))
    assert f" {writes} write units" in charges
    assert f" {reads} read units" in charges


def test_aws_is_known_in_every_spelling():
    host = "dynamodb.eu-west-1.amazonaws.com"
    assert all(map(is_aws, ("aws", f"https://{host}", f"http://{host.upper()}.:80/x")))
    assert not any(map(is_aws, ("", "http://localhost:8000", f"https://{host}.example")))
