"""The pure parts of a follower: writes, lineage, the choice of exports, the plan and the display."""

import io
from datetime import UTC, datetime

import msgspec
import pytest

from cli.base.failures import CommandFailed
from cli.base.progress import ProgressLine
from cli.client.exports import Summary
from cli.client.replicator_state import Identity, Phase, Progress
from cli.copying.following import plans
from cli.copying.following.changes import Record, writes_of
from cli.copying.following.display import Display
from cli.copying.following.export_loading import choose
from cli.copying.following.lineage import OLDEST, Lineage, Listed
from cli.copying.following.options import Options
from services.advice.prices import read_prices, shipped_text


def record(event="MODIFY", key="1", sequence=1, view="NEW_IMAGE", at=1000):
    keys = {"n": {"N": key}}
    change = {"Keys": keys, "SequenceNumber": str(sequence), "StreamViewType": view}
    change["ApproximateCreationDateTime"] = at
    if event != "REMOVE" and view.startswith("NEW"):
        change["NewImage"] = keys | {"v": {"N": str(sequence)}}
    data = msgspec.json.encode({"eventName": event, "dynamodb": change})
    return msgspec.json.decode(data, type=Record)


def test_the_last_record_of_a_key_counts_however_the_key_is_spelled():
    writes = writes_of([record(key="1"), record("REMOVE", "1.0"), record(key="2", sequence=3)])
    assert [msgspec.json.decode(each) for each in writes.requests] == [
        {"DeleteRequest": {"Key": {"n": {"N": "1.0"}}}},
        {"PutRequest": {"Item": {"n": {"N": "2"}, "v": {"N": "3"}}}},
    ]
    assert len(writes_of([record(key="1" * 37 + digit) for digit in "12"]).requests) == 2


@pytest.mark.parametrize("view", ["KEYS_ONLY", "OLD_IMAGE"])
def test_without_new_images_even_a_deletion_is_read_from_the_source(view):
    assert writes_of([record("REMOVE", view=view)]) == ([], [{"n": {"N": "1"}}])


FAMILY = [Listed("a", "", "1", True), Listed("b", "a", "5", True), Listed("c", "b", "9", False)]


def test_a_child_is_entered_by_time_only_while_no_ancestor_had_a_record():
    lineage = Lineage({}, replay_from=500)
    lineage.add(FAMILY, created_at=0)
    lineage.finish("a")
    assert (lineage.readable(), lineage["b"].first) == (["b"], "")
    lineage.advance("b", record(sequence=6), now=2000)
    lineage.finish("b")
    assert (lineage.readable(), lineage["c"].first, lineage.current_at()) == (["c"], OLDEST, 1000)


def test_sequence_numbers_are_compared_as_numbers():
    lineage = Lineage({}, replay_from=0)
    lineage.add(FAMILY, created_at=0)
    lineage.advance("a", record(sequence=9), now=2000)
    unseen = lineage.unseen("a", [record(sequence=each) for each in (8, 9, 10)])
    assert [each.dynamodb.sequence_number for each in unseen] == ["10"]


def test_the_positions_stay_few_through_a_month_of_rollovers():
    hour_s, shards = 3600, [Listed("0", "", "1", False)]
    lineage = Lineage({}, replay_from=0)
    for number in range(1, 180):
        shards.append(Listed(str(number), str(number - 1), "1", False))
        now, listed = number * 4 * hour_s, shards[-7:]
        assert not lineage.missing_parents(listed)
        lineage.add(listed, created_at=0)
        lineage.reach(str(number - 1), now)
        lineage.finish(str(number - 1))
        lineage.prune((each.shard_id for each in listed), now - 30 * hour_s)
        lineage = Lineage(lineage.positions(), replay_from=0)
        assert (lineage.readable(), lineage.childless()) == ([str(number)], [])
        assert len(lineage) <= 10


def summary(*hours, table_id="now"):
    times = [datetime(2026, 12, 1, hour, tzinfo=UTC) for hour in hours]
    names = ("export_from_time", "export_to_time") if len(hours) == 2 else ("export_time",)
    members = dict(zip(names, times, strict=True))
    return Summary("arn:table/orders", "ION", 10, table_id=table_id, **members)


def test_the_latest_full_export_is_loaded_and_the_incremental_ones_after_it():
    source = Identity("", "orders", "arn:table/orders", "now", 0)
    found = {"old": summary(1), "early": summary(1, 3), "full": summary(3)}
    found |= {"last": summary(4, 5), "next": summary(3, 4), "other": summary(9, table_id="then")}
    chosen = choose(found, source)
    assert (chosen.export_ids, chosen.lines) == (["full", "next", "last"], 30)
    assert chosen.moment == summary(5).export_time.timestamp()
    del found["next"]
    with pytest.raises(CommandFailed, match="do not follow on the full export"):
        choose(found, source)
    with pytest.raises(CommandFailed, match="no finished full export"):
        choose({"other": found["other"]}, source)


@pytest.mark.parametrize(
    ("table", "units"),
    [
        ({"ProvisionedThroughput": {"ReadCapacityUnits": 400}}, 100),
        ({"ProvisionedThroughput": {"ReadCapacityUnits": 1}}, 1),
        ({"OnDemandThroughput": {"MaxReadRequestUnits": 200}}, 50),
        ({"OnDemandThroughput": {"MaxReadRequestUnits": -1}}, 1500),
    ],
)
def test_a_scan_leaves_most_of_the_capacity_to_the_application(table, units):
    assert plans.scan_pace(table, Options()) == units


def test_the_plan_has_the_prices_of_a_tebibyte():
    table, prices = {"ItemCount": 1 << 30, "TableSizeBytes": 1 << 40}, read_prices(shipped_text())
    work = plans.Work(table, "scan", 1 << 30, 100, True, is_from_aws=True, is_to_aws=False)
    text = "\n".join(plans.plan_lines(work, Options(read_units=10_000), prices))
    assert "(1.0 TiB) at up to 10,000 read units a second, which takes 7 hours or more" in text
    assert "$33.55 for the scan\n  $92.16 (unsure price) for the load's traffic" in text
    assert "$51.84 (unsure price) a month for reading an idle stream" in text
    back = work._replace(is_from_aws=False, is_to_aws=True)
    text = "\n".join(plans.plan_lines(back, Options(), prices))
    assert "$671.09 for writing the load" in text
    assert "for the scan" not in text


FOLLOWING = Progress(phase=Phase.FOLLOWING, lag_s=0.7)


def test_a_log_gets_a_line_when_something_changes_and_every_ten_seconds():
    out = io.StringIO()
    display = Display(ProgressLine(out, float, is_terminal=False))
    display.show({"t": Progress(loaded=0, expected=5000)}, 0)
    for second in range(1, 15):
        progress = msgspec.structs.replace(FOLLOWING, changes=1000 * second, is_ready=second > 1)
        display.show({"t": progress}, second)
    assert out.getvalue().splitlines() == [
        "t: loading, 0 of about 5,000 items, 0 a second, not ready",
        "t: following, 1,000 changes, 0 a second, lag 700 ms, not ready",
        "t: following, 2,000 changes, 1,000 a second, lag 700 ms, ready for the switch",
        "t: following, 12,000 changes, 1,000 a second, lag 700 ms, ready for the switch",
    ]


def test_a_terminal_is_redrawn_within_its_size_and_obeys_no_text(monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setenv("LINES", "4")
    out = io.StringIO()
    display = Display(ProgressLine(out, float, is_terminal=True))
    display.show(dict.fromkeys("abcde", FOLLOWING), 0)
    display.say("a", "\x1b[2J\n")
    assert out.getvalue() == (
        "a: following, 0 cha\nb: following, 0 cha\nand 3 more\x1b[2F\x1b[Ja: \\u001b[2J\\n\n"
    )
