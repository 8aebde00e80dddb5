"""The schedule, the keys and the requests of `quorate bench`."""

import json
from collections import Counter
from random import Random

import pytest

from cli.benchmarking.distributions import SCRAMBLED_RANKS, ItemChooser, Zipfian, zeta
from cli.benchmarking.requests import Requests, WrongAnswer
from cli.benchmarking.workloads import Schedule
from tests.unit.cli.benchmarking.plans import plan_of

YCSB = {
    "a": {"read": 500, "update": 500},
    "b": {"read": 950, "update": 50},
    "c": {"read": 1000},
    "d": {"read": 950, "insert": 50},
    "e": {"scan": 950, "insert": 50},
    "f": {"read": 500, "read-modify-write": 500},
}


@pytest.mark.parametrize("workload", YCSB)
def test_mixes_are_ycsbs_and_a_span_is_counted_as_its_requests_are(workload):
    schedule = Schedule(plan_of(workload), 0)
    assert schedule.operations(17, 1017) == YCSB[workload]
    assert schedule.operations(3, 2345) == Counter(map(schedule.operation, range(3, 2345)))
    assert schedule.operations(0, 10**12).total() == 10**12
    assert not schedule.operations(5, 2)


@pytest.mark.parametrize("processes", [1, 3, 50])
def test_processes_together_send_evenly_and_exactly_the_rate(processes):
    plan = plan_of(rate=100, warm_up_s=0.1, duration_s=0.2, processes=processes)
    schedules = [Schedule(plan, each) for each in range(processes)]
    times = [each.due_s(n) for each in schedules for n in range(each.first_measured, each.end)]
    assert sorted(times) == [n / 100 for n in range(10, 30)]


def test_zeta_is_the_sum_and_the_constant_that_ycsb_has_for_its_ranks():
    for count in (1, 2, 20, 21, 5000):
        assert zeta(count) == pytest.approx(sum(n**-0.99 for n in range(1, count + 1)), abs=1e-7)
    assert zeta(SCRAMBLED_RANKS) == pytest.approx(26.46902820178302, abs=1e-6)


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
def test_ranks_follow_zipfs_law(count):
    zipfian = Zipfian(count)
    ranks = [zipfian.rank(step / 2000) for step in range(2000)]
    assert (ranks[0], zipfian.rank(1 - 2**-53)) == (0, count - 1)
    for first in (1, 2, 10, 100):
        share = sum(rank < first for rank in ranks) / 2000
        assert share == pytest.approx(zeta(min(first, count)) / zeta(count), abs=0.02)


@pytest.mark.parametrize(
    ("distribution", "hottest"), [("zipfian", 0.038), ("latest", 0.129), ("uniform", 0.003)]
)
def test_the_hottest_item_gets_its_share(distribution, hottest):
    chooser = ItemChooser(plan_of(items=1000, distribution=distribution), 0, Random(1))
    counts = Counter(chooser.existing() for _ in range(5000))
    [(item, count)] = counts.most_common(1)
    assert count / 5000 == pytest.approx(hottest, abs=0.01)
    assert set(counts) <= set(range(1000))
    assert (item == 999) == (distribution == "latest")


@pytest.mark.parametrize("seed", range(3))
def test_latest_reads_only_what_was_written_whatever_becomes_of_inserts(seed):
    random, plan = Random(seed), plan_of("d", items=5, processes=2)
    choosers = [ItemChooser(plan, each, random) for each in range(2)]
    written, under_way, read = set(range(5)), [], set()
    for _ in range(400):
        chooser = random.choice(choosers)
        under_way.append((chooser, chooser.new()))
        if len(under_way) > 4:
            owner, item = under_way.pop(random.randrange(5))
            assert item not in written
            if has_succeeded := random.random() < 0.8:
                written.add(item)
            owner.end_insert(item, has_succeeded=has_succeeded)
        read.add(item := chooser.existing())
        assert item in written
    assert max(read) > 250  # failed inserts have not held the latest item back


@pytest.mark.parametrize("workload", ["a", "e"])
@pytest.mark.parametrize("size", [100, 1003, 409_600])
def test_items_have_exactly_the_size(workload, size):
    item = json.loads(Requests(plan_of(workload, item_bytes=size), "t").item(9999))
    assert sum(len(name) + len(value["S"]) for name, value in item.items()) == size
    assert all(item[f"field{each}"]["S"] for each in range(10))


def test_a_seed_and_a_process_decide_the_requests():
    def first(seed, process):
        return next(Requests(plan_of(seed=seed, processes=2), "t", process).calls("update"))

    assert first(1, 0) == first(1, 0)
    assert len({first(1, 0), first(2, 0), first(1, 1)}) == 3


def test_a_read_modify_write_updates_the_item_that_it_has_read():
    calls = Requests(plan_of("f"), "t").calls("read-modify-write")
    (first, read), (second, update) = next(calls), calls.send(b'{"Item":{}}')
    assert (first, second) == ("GetItem", "UpdateItem")
    assert json.loads(read)["Key"] == json.loads(update)["Key"]


@pytest.mark.parametrize(
    ("reads", "ending"), [("strong", WrongAnswer), ("eventual", StopIteration)]
)
@pytest.mark.parametrize(("operation", "nothing"), [("read", b"{}"), ("scan", b'{"Count":0}')])
def test_only_an_eventual_read_may_miss_an_item(reads, ending, operation, nothing):
    calls = Requests(plan_of("e", reads=reads), "t").calls(operation)
    assert json.loads(next(calls)[1]).get("ConsistentRead", False) == (reads == "strong")
    with pytest.raises(ending):
        calls.send(nothing)


def test_a_range_goes_on_over_pages_until_it_has_its_items():
    calls = Requests(plan_of("e"), "t").calls("scan")
    length = json.loads(next(calls)[1])["Limit"]
    page = b'{"Count":%d,"LastEvaluatedKey":{"sk":{"S":"7"}}}'
    following = json.loads(calls.send(page % 1)[1])
    assert (following["Limit"], following["ExclusiveStartKey"]) == (length - 1, {"sk": {"S": "7"}})
    with pytest.raises(StopIteration):
        calls.send(page % (length - 1))
