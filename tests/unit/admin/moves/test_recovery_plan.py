"""What a recovery plans and writes to the catalog, for surveys that simulations seldom reach."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from admin.control.moves import replica_jobs
from admin.control.placing import split_state
from admin.control.placing.lost_disks import LostReplica
from catalog.access_rows import KeyringRow
from catalog.rows import (
    CATALOG_RANGE,
    NEXT_GROUP_ID,
    NEXT_TABLE_ID,
    PartitionRow,
    ReplicaRow,
    SettingRow,
)
from catalog.stored_rows import row_item
from catalog.stretch import Quarantine
from catalog.strong_tables.regions import stretch_setting
from catalog.tables.system_tables import TRIGGERS_TABLE, history_table
from catalog.triggers.rows import DestinationRow
from cli.main import main
from cli.recovery.catalog_repair import NUMBERS_SKIPPED, catalog_writes
from cli.recovery.plan import plan_recovery
from cli.recovery.quarantine import OtherClusters, check_waived
from cli.recovery.survey import CannotRecover, Survey
from cli.recovery.wording import describe, describe_quarantines
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import encode_key, partition_bounds, table_range
from datamodel.items.shown_keys import position_of
from proto import control_pb2
from proto.wire.feed_messages import EMPTIED, FENCED
from runtime.cluster.catalog_items import readable_rows
from runtime.cluster.table_rules import decode_rules
from tests.support.modelled_cluster import table_row

TABLE_ID = 256
TABLE = table_row("orders", TABLE_ID)
KEYRING = KeyringRow("0123456789ab", b"wrapped")
LOW, QUARTER, HALF, _, HIGH = partition_bounds(TABLE_ID, 4)


def held(group, start, end, nodes, index=20, fault=""):
    members = [control_pb2.Replica(replica_id=ord(node), node_id=node) for node in nodes]
    partition = control_pb2.Partition(
        group=group,
        table_id=TABLE_ID if group else 0,
        start=start,
        end=end,
        epoch=1,
        replicas=members,
    )
    return control_pb2.HeldReplica(
        partition=partition, applied_index=index, fault=fault, complete_us=1_800_000_000_000_000
    )


def row(group, start, end, nodes):
    return PartitionRow(group, TABLE_ID, start, end, 1, tuple(ReplicaRow(ord(n), n) for n in nodes))


def survey(rows, catalog_nodes="ADE", **disks):
    """Disks by their one-letter names, each with its replicas. Those of `catalog_nodes` have the catalog too."""
    items = [
        encode_item(row_item(each))
        for each in (TABLE, SettingRow(NEXT_GROUP_ID, {"value": 9}), *rows)
    ]
    reports = []
    for name, replicas in disks.items():
        report = control_pb2.SurveyChunk(node_id=name, cluster_id="c", replicas=replicas)
        if name in catalog_nodes:
            report.replicas.append(held(0, *CATALOG_RANGE, catalog_nodes))
            report.rows.extend(items)
        for each in report.replicas:
            each.replica_id = ord(name)
        reports.append(report)
    return Survey(reports)


def layout(found):
    """The table's partitions after the recovery's writes."""
    view = found.catalog
    for write in catalog_writes(found, plan_recovery(found), 1):
        view.apply(write.action.key, write.row)
    assert view.has_whole(TABLE_ID)
    return [
        (p.group, p.end, "".join(r.node_id for r in p.replicas)) for p in view.partitions(TABLE_ID)
    ]


def test_a_partition_with_a_majority_is_left_alone_although_a_former_member_knows_only_lost_ones():
    moved = held(1, LOW, HIGH, "BDE", index=30)
    plan = plan_recovery(
        survey([row(1, LOW, HIGH, "BDE")], A=[held(1, LOW, HIGH, "ABC")], D=[moved], E=[moved])
    )
    assert (plan.has_work, plan.given_up) == (False, set())


def test_the_most_advanced_copy_survives_and_the_others_are_closed():
    learner = held(1, LOW, HIGH, "ABC", index=30)
    found = survey([row(1, LOW, HIGH, "ABC")], A=[held(1, LOW, HIGH, "ABC")], D=[learner])
    plan = plan_recovery(found)
    assert (plan.given_up, [copy.node_id for copy in plan.closed]) == ({"B", "C"}, ["A"])
    assert layout(found) == [(1, HIGH, "D")]


def test_a_survivor_that_missed_splits_keeps_what_has_no_copy_up_to_a_child_that_has_one():
    rows = [row(1, LOW, QUARTER, "ABC"), row(3, QUARTER, HALF, "ABC"), row(2, HALF, HIGH, "BDE")]
    child = held(2, HALF, HIGH, "BDE")
    found = survey(rows, A=[held(1, LOW, HIGH, "ABC")], D=[child], E=[child])
    assert not plan_recovery(found).holes
    assert layout(found) == [(1, HALF, "A"), (2, HIGH, "BDE")]


def test_a_partition_without_any_copy_is_named_and_begins_empty_under_a_new_number():
    kept = held(1, LOW, HALF, "ADE")
    found = survey([row(1, LOW, HALF, "ADE"), row(2, HALF, HIGH, "BCF")], A=[kept], D=[kept], G=[])
    lines = list(describe(found, plan_recovery(found)))
    assert f"  group 2 of {TABLE.name}, keys from 50 % to 100 %: ALL its items are lost" in lines
    assert any(line.startswith("A transaction that touched these keys") for line in lines)
    assert layout(found) == [(1, HALF, "ADE"), (9, HIGH, "G")]


def test_a_lost_catalog_learns_of_splits_and_moves_and_gives_no_number_twice():
    both = [held(1, LOW, HALF, "ADE"), held(5_000, HALF, HIGH, "ADE")]
    found = survey([row(1, LOW, HIGH, "ABC")], "ABC", A=both, D=both, E=both)
    assert layout(found) == [(1, HALF, "ADE"), (5_000, HIGH, "ADE")]
    assert found.catalog.settings[NEXT_GROUP_ID].values["value"] > 5_000


def test_a_damaged_last_copy_is_named_and_kept():
    found = survey(
        [row(1, LOW, HIGH, "ABC")], A=[held(1, LOW, HIGH, "ABC", fault="checksum")], D=[]
    )
    plan = plan_recovery(found)
    assert not plan.has_work
    assert f"  group 1 of {TABLE.name} on A: checksum" in describe(found, plan)


@pytest.mark.parametrize(
    ("flags", "code", "said"),
    [([], 1, "with --discard-damaged"), (["--discard-damaged"], 3, "A has of it is DELETED")],
)
def test_a_damaged_last_copy_is_discarded_only_on_request(flags, code, said, monkeypatch, capsys):
    found = survey([row(1, LOW, HIGH, "ABC")], "A", A=[held(1, LOW, HIGH, "ABC", fault="checksum")])
    monkeypatch.setattr("cli.recovery.survey.Disks.survey", AsyncMock(return_value=found))
    assert main(["recover", *flags, "--", "--catalog", "127.0.0.1:1"]) == code
    assert said in capsys.readouterr().out


@pytest.mark.parametrize(("lost", "code"), [("", 1), ("B", 1), ("BD", 1), ("BC", 0), ("BCD", 0)])
def test_yes_gives_up_only_disks_that_are_named(lost, code, monkeypatch, capsys):
    found = survey([row(1, LOW, HIGH, "ABC")], "A", A=[held(1, LOW, HIGH, "ABC")])
    monkeypatch.setattr("cli.recovery.survey.Disks.survey", AsyncMock(return_value=found))
    carry_out = AsyncMock(return_value=plan_recovery(found))
    monkeypatch.setattr("cli.recovery.main.carry_out", carry_out)
    named = [f"--lost={name}" for name in lost]
    assert main(["recover", "--yes", *named, "--", "--catalog", "127.0.0.1:1"]) == code
    assert (carry_out.called, "give --lost B --lost C" in capsys.readouterr().err) == (
        not code,
        code,
    )


def with_unknown(table_id, index=0, **fields):
    """A lost catalog whose next table gets the id 300, and a partition that it does not know."""
    unknown = held(7, *table_range(table_id, index), "ABC")
    unknown.partition.table_id = table_id
    unknown.MergeFrom(control_pb2.HeldReplica(**fields))
    rows = [row(1, LOW, HIGH, "ABC"), SettingRow(NEXT_TABLE_ID, {"value": 300})]
    return survey(rows, "ABC", A=[held(1, LOW, HIGH, "ABC"), unknown])


@pytest.mark.parametrize(
    ("found", "flags", "code"),
    [
        (with_unknown(300), [], 1),
        (with_unknown(300, fault="checksum"), ["--discard-damaged"], 1),
        (with_unknown(300), ["--discard-damaged"], 1),
        (with_unknown(300), ["--discard-unknown"], 0),
        (with_unknown(299), [], 0),
        (with_unknown(300, index=1), [], 0),
        (with_unknown(300, fence=EMPTIED), [], 0),
    ],
    ids=["newer", "damaged", "other consent", "consent", "deleted", "index", "emptied"],
)
def test_yes_alone_deletes_no_last_copy_of_an_unknown_table(
    found, flags, code, monkeypatch, capsys
):
    monkeypatch.setattr("cli.recovery.survey.Disks.survey", AsyncMock(return_value=found))
    carry_out = AsyncMock(return_value=plan_recovery(found))
    monkeypatch.setattr("cli.recovery.main.carry_out", carry_out)
    argv = ["recover", "--yes", "--lost=B", "--lost=C", *flags, "--", "--catalog", "127.0.0.1:1"]
    assert (main(argv), carry_out.called) == (code, not code)
    assert ("group 7 of table 300 would be deleted" in capsys.readouterr().err) == bool(code)


def test_a_last_copy_that_turns_up_after_the_plan_stops_the_recovery(monkeypatch, capsys):
    surveys = AsyncMock(side_effect=[with_unknown(299), with_unknown(300)])
    monkeypatch.setattr("cli.recovery.survey.Disks.survey", surveys)
    monkeypatch.setattr("cli.recovery.survey.Disks.order", order := AsyncMock())
    assert main(["recover", "--yes", "--lost=B", "--lost=C", "--", "--catalog", "127.0.0.1:1"]) == 1
    assert "does not know would be deleted" in capsys.readouterr().err
    assert [each.args[1] for each in order.call_args_list] == ["GiveUp"]


def test_a_damaged_copy_is_not_discarded_while_its_partition_has_a_majority():
    damaged = [held(1, LOW, HIGH, "ABD", fault="checksum")]
    found = survey([row(1, LOW, HIGH, "ABD")], A=damaged, D=damaged)
    assert not plan_recovery(found, may_discard=[1]).has_work


def move_to_d():
    return replica_jobs.new_job(LostReplica(1, ord("C"), "C"), TABLE_ID, ord("D"), "D")


@pytest.mark.parametrize("is_split", [False, True])
def test_wherever_the_command_stops_a_job_or_a_row_keeps_the_admin_from_closing_a_survivor(
    is_split,
):
    parent = row(1, LOW, HIGH, "ABC")
    if is_split:
        job, group, node = split_state.new_job(parent, TABLE.name, 2, 0, reason="size"), 2, "A"
        found = survey(
            [parent, job], A=[held(1, LOW, HALF, "ABC"), held(2, HALF, HIGH, "ABC")], D=[]
        )
    else:
        job, group, node = move_to_d(), 1, "D"
        found = survey([parent, job], A=[], D=[held(1, LOW, HIGH, "ABCD")])
    view = found.catalog
    for write in catalog_writes(found, plan_recovery(found), 1):
        view.apply(write.action.key, write.row)
        named = {(p.group, each.node_id) for p in view.groups() for each in p.replicas}
        assert job.job_id in view.jobs or (group, node) in named
    assert job.job_id not in view.jobs


@pytest.mark.parametrize(("members", "goes_on"), [("ACE", False), ("ADE", True)])
def test_a_lost_catalog_keeps_a_move_only_if_its_new_replica_is_a_member(members, goes_on):
    job, kept = move_to_d(), [held(1, LOW, HIGH, members)]
    found = survey([row(1, LOW, HIGH, "ACE"), job], "ABC", A=kept, E=kept, D=[])
    layout(found)
    assert (job.job_id in found.catalog.jobs) == goes_on


def test_the_commands_own_clock_counts_only_if_no_node_tells_the_time():
    found = survey([], A=[], D=[], E=[])
    assert found.time_ms(lambda: 5.0) == 5_000
    found.disks["D"].time_ms = 7
    assert found.time_ms(lambda: 5.0) == 7


def test_a_disk_that_another_node_reaches_is_not_given_up():
    found = survey([], "ABC", A=[])
    found.disks["A"].peers.add(node_id="B", address="b:1", is_reachable=True)
    with pytest.raises(CannotRecover, match="A reaches it at b:1"):
        plan_recovery(found)


def test_nothing_is_planned_without_a_copy_of_the_catalog():
    with pytest.raises(CannotRecover, match="no sound copy of the catalog"):
        plan_recovery(survey([], "ABC", D=[held(1, LOW, HIGH, "BCD")]))


def test_the_plan_says_what_becomes_of_keys_backups_and_triggers():
    positions = replace(history_table("uuid", 0, TRIGGERS_TABLE), table_id=TABLE_ID + 1)
    start, end = table_range(positions.table_id)
    trigger = DestinationRow(
        id="id", table_id=TABLE_ID, table_name=TABLE.name, transition="", modified_ms=0, arn="arn"
    )
    rows = [
        row(1, LOW, HIGH, "ABC"),
        replace(positions, status="ACTIVE"),
        replace(row(2, start, end, "BCD"), table_id=positions.table_id),
        trigger,
        KEYRING,
    ]
    found = survey(rows, "ABC", A=[held(1, LOW, HIGH, "ABC")])
    text = "\n".join(describe(found, plan_recovery(found)))
    assert f"master keys: the catalog that is left is under {KEYRING.master_key_id}." in text
    assert "backups: newer ones stay in the store" in text
    assert text.endswith(
        f"  of {TABLE.name}: their targets may have writes that the table has lost\n"
        "  positions are lost: a trigger may send all changes again that are kept. Upload zip files again"
    )


@pytest.mark.parametrize(
    ("lost", "has_decision", "has_intent", "is_listed"),
    [
        ("primary", False, True, True),
        ("primary", True, True, False),
        ("primary", True, False, False),
        ("participant", True, False, True),
        ("participant", False, True, True),
        ("participant", True, True, False),
        ("neither", False, True, False),
    ],
)
def test_a_transaction_is_listed_if_a_loss_may_have_parted_it(
    lost, has_decision, has_intent, is_listed
):
    items = {encode_key(TABLE_ID, TABLE.key_schema, {"pk": {"S": each}}): each for each in "ab"}
    primary, other = sorted(items)
    first, second = ("ABC" if lost == each else "ADE" for each in ("primary", "participant"))
    places = [(1, LOW, other, first), (2, other, HIGH, second)]
    found = survey([row(*each) for each in places], A=[held(*each) for each in places], D=[], E=[])
    for group in [1] * has_decision + [2] * has_intent:
        found.disks["A"].transactions.add(
            group=group, id=b"\7", anchor=primary, is_decision=group == 1, keys=[other]
        ).named.add(key=other, attributes=encode_item({"pk": {"S": items[other]}}))
    unknown = f"orders (unknown, at {position_of(primary):.6%} of the hashes)"
    line = f'  07: {unknown}; orders {{"pk": {{"S": "{items[other]}"}}}}'
    plan = plan_recovery(found)
    assert bool(plan.partial) == (line in describe(found, plan)) == is_listed


@pytest.mark.parametrize(
    ("is_stretch", "catalog_nodes", "others", "expected", "said"),
    [
        (False, "ABC", OtherClusters(), None, "--stretch-catalog"),
        (False, "A", OtherClusters(True), None, ""),
        (False, "ABC", OtherClusters(True), Quarantine(("stretch",)), "serve nothing"),
        (False, "ABC", OtherClusters(True, ["stretch"]), Quarantine(), "OLD ITEMS"),
        (True, "A", OtherClusters(), Quarantine(needs_copy=True), "refuse writes"),
        (True, "A", OtherClusters(waived=["b", "b"]), Quarantine(needs_copy=True), "refuse writes"),
        (True, "A", OtherClusters(waived=["b", "c"]), Quarantine(), "ONE REGION ALONE"),
    ],
)
def test_a_quarantine_is_stored_shown_and_fences_new_partitions(
    is_stretch, catalog_nodes, others, expected, said
):
    rows = [row(1, LOW, HIGH, "BCD"), *[stretch_setting("abc")] * is_stretch]
    found = survey(rows, catalog_nodes, A=[])
    view, plan = found.catalog, plan_recovery(found)
    check_waived(view, others)
    with pytest.raises(CannotRecover, match="not mistyped"):
        check_waived(view, OtherClusters(waived=["mistyped"]))
    shown = "".join(describe_quarantines(view, plan, others))
    assert said in shown if said else not shown
    for write in catalog_writes(found, plan, 1, others):
        view.apply(write.action.key, write.row)
    item = row_item(view.tables["orders"])
    assert [each.quarantine for each in readable_rows([item])] == [expected]
    (empty,) = view.partitions(TABLE_ID)
    is_fenced = decode_rules(empty.first_rules).fence == FENCED
    has_job = any(job.kind == "release_table" for job in view.jobs.values())
    assert is_fenced == has_job == ("quarantine" in item) == (expected is not None)


def test_a_row_in_quarantine_gets_a_version_that_no_admin_of_the_lost_catalog_has():
    found = survey([row(1, LOW, HIGH, "BCD")], "ABC", A=[])
    writes = catalog_writes(found, plan_recovery(found), 1, OtherClusters(True))
    [table] = [each.row for each in writes if isinstance(each.row, type(TABLE))]
    assert table.version > TABLE.version + NUMBERS_SKIPPED
