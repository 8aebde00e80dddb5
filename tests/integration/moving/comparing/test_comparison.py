"""Whole comparisons between two services as awkward as AWS, while an application writes."""

import itertools
from dataclasses import replace
from random import Random

import pytest

from cli.base.failures import CommandFailed
from cli.client.replicator_state import Phase
from cli.copying.comparing import comparison, lags, reading, results, sampling
from cli.copying.comparing.results import Kind, Verdict, lines
from tests.integration.moving.comparing.scene import Scene, found, item, key
from tests.support.awkward_source import FRIENDLY, Quirks

PLANTED = {"lost": "missing", "stray": "extra", "wrong": "differs"}


def plant(scene):
    scene.source.put(item("lost"))
    scene.target.put(item("stray"))
    scene.source.put(item("wrong", "1" * 38))
    scene.target.put(item("wrong", "1" * 37 + "2"))


@pytest.mark.parametrize("seed", range(15))
def test_planted_differences_are_found_and_repaired_among_writes_on_their_way(seed):
    random = Random(seed)
    scene = Scene(150, seed, Quirks())
    plant(scene)
    versions = itertools.count(1)

    def write(_call):
        name = random.randrange(200)
        tags = {"SS": ["a", "b", "c"]}
        scene.write(name, None if random.random() < 0.3 else item(name, next(versions), tags=tags))

    scene.before = write
    options = {"lag_s": 2.5, "parallel": random.choice((1, 3, 8))}
    result = scene.comparison(**options).of_tables()
    assert found(result) == PLANTED
    assert result.findings[-1].attributes == ["version"]
    assert result.verdict is Verdict.DIFFERENT
    assert not any(call.is_write for side in scene.sides for call in side.calls)

    result = scene.comparison(**options, repairs=True).of_tables()
    assert (result.verdict, result.repaired) == (Verdict.EQUAL, 3)
    assert not any(call.is_write for call in scene.sides[0].calls)
    scene.before = lambda call: None
    scene.clock.advance(scene.lag_s)
    assert scene.comparison(lag_s=0).of_tables().verdict is Verdict.EQUAL
    assert scene.target.items() == scene.source.items()


def test_equal_tables_cost_one_strong_scan_each_and_no_wait():
    scene = Scene(50)
    result = scene.comparison(parallel=3).of_tables()
    assert lines(result) == ["orders: equal: 50 items compared"]
    assert scene.clock.monotonic_s() == 0
    for side in (0, 1):
        scans = scene.requests(side, "Scan")
        assert sorted(it["Segment"] for it in scans if "ExclusiveStartKey" not in it) == [0, 1, 2]
        assert all(each["ConsistentRead"] for each in scans)
        assert not scene.requests(side, "BatchGetItem")


def test_a_key_that_never_shows_one_version_on_both_sides_is_undecided():
    scene = Scene(3)
    versions = itertools.count()
    scene.before = lambda _: scene.source.put(item("hot", next(versions)))
    result = scene.comparison(lag_s=0.1, repairs=True).of_tables()
    assert lines(result) == [
        'orders: {"pk":{"S":"hot"}} is undecided: it keeps changing',
        "orders: UNDECIDED: 4 items compared, 1 undecided",
    ]
    assert result.verdict is Verdict.UNDECIDED
    assert scene.target.get(key("hot")) is None


def test_a_key_that_is_written_all_the_time_is_equal_if_its_versions_arrive():
    scene = Scene()
    scene.before = lambda _: scene.write("hot", item("hot", int(10 * scene.clock.monotonic_s())))
    scene.target.put(item("hot", -1))
    assert scene.comparison(lag_s=3).of_tables().verdict is Verdict.EQUAL


def test_any_number_of_differences_is_counted_in_groups_and_few_are_named(monkeypatch):
    monkeypatch.setattr(comparison, "GROUP_BYTES", 60_000)
    scene = Scene()
    for number in range(250):
        scene.source.put(item(number))
    result = scene.comparison(lag_s=0).of_tables()
    assert len(result.findings) == results.FINDINGS_MAX
    assert lines(result)[-2:] == [
        "orders: 150 more keys are not named",
        "orders: DIFFERENT: 250 items compared, 250 missing at the target",
    ]
    sizes = [len(it["RequestItems"]["orders"]["Keys"]) for it in scene.requests(1, "BatchGetItem")]
    assert (sum(sizes), len(sizes)) == (250, 4)


def test_given_keys_are_read_once_by_value():
    scene = Scene(keys={"pk": "N"})
    scene.put_both({"pk": {"N": "1.5"}})
    scene.source.put({"pk": {"N": "2"}})
    keys = [{"pk": {"N": text}} for text in ("1.50", "15e-1", "2.0", "3")]
    result = scene.comparison(lag_s=0).of_keys(keys)
    assert result.counts == {Kind.EQUAL: 2, Kind.MISSING: 1}
    assert [each.operation for each in scene.sides[1].calls][2:] == ["BatchGetItem"]


@pytest.mark.parametrize(
    ("source", "target", "is_excused"),
    [
        ("until", "until", True),
        ("until", None, False),
        (None, "until", False),
        ("until", "x", False),
    ],
)
def test_an_expired_item_is_excused_only_if_both_sides_delete_it(source, target, is_excused):
    scene = Scene()
    scene.source.time_to_live, scene.target.time_to_live = source, target
    now = int(scene.clock.now_s())
    for name, until in (("past", now - 9), ("future", now + 900), ("ancient", 5)):
        scene.source.put(item(name, until={"N": str(until)}))
    scene.target.put(item("late", until={"N": str(now - 9)}))
    result = scene.comparison(lag_s=0, repairs=True).of_tables()
    assert set(found(result)) == {"future", "ancient", *(() if is_excused else ("past", "late"))}
    assert result.expired == 2 * is_excused
    assert (scene.target.get(key("past")) is None) == is_excused
    assert bool(result.notes) == (target not in (None, source))


def test_a_target_that_is_about_to_get_time_to_live_may_have_expired_items_but_not_lack_them():
    scene = Scene()
    scene.source.time_to_live = "until"
    now = int(scene.clock.now_s())
    scene.source.put(item("lost", until={"N": str(now - 9)}))
    scene.target.put(item("late", until={"N": str(now - 9)}))
    scene.target.put(item("stray", until={"N": str(now + 900)}))
    result = scene.comparison(lag_s=0, gets_time_to_live=True).of_tables()
    assert (found(result), result.expired) == ({"lost": "missing", "stray": "extra"}, 1)


@pytest.mark.parametrize("is_counted", [False, True])
def test_a_sample_reads_little_and_finds_items_that_only_the_target_has(is_counted):
    scene = Scene(700)
    if is_counted:
        scene.source.refresh_counts()
    result = scene.comparison(lag_s=0, parallel=1).of_sample(50)
    assert 50 <= result.compared < 250
    assert "proves nothing about the other items" in lines(result)[0]
    assert lines(result)[1].startswith("orders: the sample is equal")
    for number in range(700):
        scene.target.put(item(f"stray {number}"))
    assert set(found(scene.comparison(lag_s=0).of_sample(50)).values()) == {"extra"}


def test_a_sample_that_is_larger_than_the_tables_has_all_items():
    scene = Scene(30)
    plant(scene)
    assert found(scene.comparison(lag_s=0).of_sample(1000)) == PLANTED


def test_a_table_that_gets_another_id_during_the_scan_is_not_called_equal():
    scene = Scene(30)

    def convert(call):
        if call.operation == "Scan":
            scene.source.id = "converted"

    scene.before = convert
    with pytest.raises(CommandFailed, match="replaced or converted while it was read"):
        scene.comparison().of_tables()


def test_each_segment_is_chosen_once():
    random = Random(0)
    for count in (1, 2, 3, 10, 64, 210, 999):
        assert sorted(sampling.shuffled(count, random.uniform)) == list(range(count))


@pytest.mark.parametrize(("limit", "seconds"), [({"rate": 20}, 10), ({"read_units": 5}, 10)])
def test_reads_are_paced_in_small_pages(limit, seconds):
    scene = Scene(quirks=replace(FRIENDLY, page_items=10**6))
    for number in range(200):
        scene.source.put(item(number, text={"S": "x" * 1000}))
    scene.source.read_units = 2 * limit.get("read_units", 10)
    table = scene.comparison(**limit)._source
    assert sum(len(list(page)) for page in table.scan(0, 1, 1)) == 200
    assert scene.clock.monotonic_s() >= seconds * 0.8
    assert not scene.source.throttled_reads


def test_by_default_the_command_leaves_most_of_the_capacity_to_the_application():
    units = {"ReadCapacityUnits": 40, "WriteCapacityUnits": 1000}
    scene = Scene(5, ProvisionedThroughput=units)
    assert scene.comparison(is_sparing=True).of_tables().verdict is Verdict.EQUAL
    assert scene.clock.monotonic_s() == 0  # the saved units pay for a small table
    for number in range(100):
        scene.source.put(item(number, text={"S": "x" * 4 * 4096}))
    table = scene.comparison(is_sparing=True)._source
    assert sum(len(list(page)) for page in table.scan(0, 1, 1)) == 100
    assert scene.clock.monotonic_s() >= (400 - reading.SAVED_UNITS) / 10


def test_other_keys_and_the_same_table_are_refused_before_any_scan():
    scene = Scene()
    scene.sides[1].create_table("orders", {"pk": "N"})
    with pytest.raises(CommandFailed, match=r"has the keys \{'pk': 'N'\}, not \{'pk': 'S'\}"):
        scene.comparison()
    scene.sides[1] = scene.sides[0]
    with pytest.raises(CommandFailed, match="the same table"):
        scene.comparison()


def follow(scene, **state):
    """Let a follower store its state every second, by a clock that is an hour off."""
    stored_at = [-1.0]

    def store(_call=None):
        if scene.clock.monotonic_s() >= stored_at[0] + 1:
            stored_at[0] = scene.clock.monotonic_s()
            scene.store_state(skew_s=3600, **state)

    store()
    scene.before = store


@pytest.mark.parametrize("is_reversed", [False, True])
def test_the_followers_state_tells_the_lag(is_reversed):
    scene = Scene()
    scene.lag_s = lags.DEFAULT_LAG_S + 3
    follow(scene, lag_s=scene.lag_s)
    scene.write("slow", item("slow"))
    result = scene.comparison(is_reversed=is_reversed).of_tables()
    assert lines(result) == ["orders: equal: 1 item compared"]


def test_a_follower_that_does_not_catch_up_leaves_keys_undecided_after_one_wait(monkeypatch):
    monkeypatch.setattr(lags, "REPLICATOR_WAIT_S", 4)
    monkeypatch.setattr(comparison, "GROUP_BYTES", 1)
    scene = Scene()
    follow(scene, lag_s=600)
    plant(scene)
    assert found(scene.comparison().of_tables()) == dict.fromkeys(PLANTED, "lagging")
    assert scene.clock.monotonic_s() < 6


@pytest.mark.parametrize("holder", ["", "killed"])
def test_without_a_running_follower_a_difference_stays(holder):
    scene = Scene()
    scene.store_state(holder=holder, lag_s=600)
    scene.source.put(item("lost"))
    result = scene.comparison().of_tables()
    assert found(result) == {"lost": "missing"}
    assert result.notes == ["the follower of this table is not running"]


def test_a_table_that_is_still_loaded_is_not_scanned():
    scene = Scene()
    scene.store_state(Phase.LOADING)
    with pytest.raises(CommandFailed, match="has not finished loading"):
        scene.comparison()


def test_a_caller_who_may_only_read_the_tables_can_compare():
    scene = Scene(2)
    for side, operation in itertools.product(scene.sides, ("GetItem", "DescribeTimeToLive")):
        side.refuse(operation)
    assert scene.comparison().of_tables().verdict is Verdict.EQUAL
