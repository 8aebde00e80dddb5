"""What the status says of long work. Each of the table's two partitions has 5 items of 50 bytes in all."""

from dataclasses import replace

import pytest

from admin.control.moves.replica_jobs import new_job
from admin.control.placing.lost_disks import LostReplica
from admin.control.status.work_wording import show_work
from admin.control.tables.backfills import Backfill
from catalog.rows import JobRow, ReplicaRow
from cli.operating.status import render_status, status_as_dict
from proto.control_pb2 import Progress
from tests.unit.admin.fakes import NODES
from tests.unit.admin.test_cluster_status import PARTITIONS, REPORTS, ROWS, report, status

OLD = NODES[2]
NEW = replace(OLD, node_id="n3.new", started_ms=OLD.started_ms + 1)


def status_with(rows=(), node=OLD, kind="", total=50, **changes):
    said = report(node)
    if kind:
        said.progress.append(Progress(kind=kind, group=1, done=20, total=total, per_second=2))
    return status({**REPORTS, node.node_id: said}, [*ROWS, *rows], **changes)


def shown(*arguments, **changes):
    return [" | ".join(show_work(work)) for work in status_with(*arguments, **changes).work]


def replacement(target, reason=""):
    return new_job(LostReplica(1, 3, OLD.node_id), 256, 9, target.node_id, reason)


def test_a_rebuild_counts_the_partitions_that_wait_and_those_that_are_done():
    assert shown() == []
    assert shown([NEW]) == ["rebuild | n3 | 0 %, 0 Bytes of 100 Bytes | unknown"]
    rows = [NEW, replacement(NEW)]
    assert shown(rows, NEW, "copy", 0) == ["rebuild | n3 | 20 %, 20 Bytes of 100 Bytes | 40 s"]
    assert len(shown(rows, NEW, "learner", 520)) == 1
    assert shown(rows, NEW, "learner", 521) == [
        "rebuild | n3 | 50 %, 50 Bytes of 100 Bytes | unknown",
        "catch-up | group 1 orders on n3 | 3 %, 20 of 521 entries | 4 minutes",
    ]
    replicas = (*PARTITIONS[1].replicas[:2], ReplicaRow(8, NEW.node_id))
    rows.append(replace(PARTITIONS[1], replicas=replicas, epoch=2, version=2))
    assert shown(rows, NEW, "copy") == ["rebuild | n3 | 70 %, 70 Bytes of 100 Bytes | 15 s"]


def test_a_move_is_no_rebuild():
    target = replace(OLD, node_id="n4.a", name="n4")
    assert shown([target, replacement(target, "drain")], target, "copy") == [
        "move | group 1 orders to n4 | 40 %, 20 Bytes of 50 Bytes | 15 s"
    ]


@pytest.mark.parametrize(
    ("kind", "total", "line"),
    [
        ("copy", 50, "catch-up | n3 | 40 %, 20 Bytes of 50 Bytes | 15 s"),
        ("copy", 10, "catch-up | n3 | 100 %, 20 Bytes of 20 Bytes | 1 s"),
        ("log", 2020, "catch-up | n3 | 0 %, 20 of 2,020 entries | 16 minutes"),
        ("base_copy", 50, "backup | orders | 70 %, 70 Bytes of 100 Bytes | 15 s"),
        ("scrub", 50, "scrub | group 1 orders on n3 | 40 %, 20 Bytes of 50 Bytes | 15 s"),
    ],
)
def test_a_nodes_work_has_the_speed_that_the_node_measures(kind, total, line):
    assert shown(kind=kind, total=total) == [line]


@pytest.mark.parametrize(
    ("kind", "line"),
    [
        ("create_index", "backfill | orders | 20 %, 2 of 10 items | 40 s"),
        ("restore_table", "restore | orders | 25 %, 100 Bytes of 400 Bytes | 30 s"),
        ("import_table", "import | orders | 25 %, 100 Bytes of 400 Bytes | 30 s"),
    ],
)
def test_a_job_has_the_speed_since_it_began(kind, line):
    job = JobRow("k", kind, "fill", "orders", 256, 1000, {"number": 1, "size_bytes": 400})
    assert shown([job], now_ms=11_000, backfills={(256, 1): Backfill(2, 0)}) == [line]


def test_an_unknown_time_is_not_shown_as_zero():
    answer = status_with([NEW])
    assert render_status(answer).split()[-1] == "unknown"
    (work,) = status_as_dict(answer, None)["work"]
    assert (work["group"], work["seconds_left"]) == (None, None)
