"""When a sender holds its changes back for the sake of an older admin or region."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from datamodel.catalog.global_tables.members import Member, State, with_member
from datamodel.catalog.global_tables.watching import WATCH, Watch, next_row
from datamodel.catalog.job_kinds import RECOVER_TABLE, REPLICATE, Step
from datamodel.catalog.regions import Replication, TableReplica
from storagenode.workers.regions.older_regions import is_recovering, is_too_new

THERE = "eu-west-1"


def view_with(kind, step, beat=0):
    job = replace(kind.new((7,), "orders", 7, 0, {f"beat/{THERE}": 5}), step=step)
    watch = next_row(WATCH + THERE, None, Watch("cluster", beat))
    return SimpleNamespace(jobs={job.job_id: job}, settings={watch.name: watch})


@pytest.mark.parametrize(
    ("step", "beat", "is_held"),
    [
        (Step.SHARE, 9, True),
        (Step.SHARE, 0, False),
        (Step.COPY, 5, True),
        (Step.COPY, 6, True),
        (Step.COPY, 7, False),
    ],
)
def test_an_older_admins_new_replica_gets_nothing_before_two_heartbeats(step, beat, is_held):
    view = view_with(REPLICATE, step, beat)
    known = Replication("g", "us-east-1", (TableReplica(THERE, "CREATING"),))
    assert is_too_new(view, 7, known, THERE) == is_held
    assert not is_too_new(view, 8, known, THERE)
    assert not is_too_new(view, 7, with_member(known, THERE, Member(1, State.FILLING)), THERE)


def test_a_recovered_partition_sends_nothing_until_its_job_has_judged_the_replica():
    held = [s for s in RECOVER_TABLE.steps if is_recovering(view_with(RECOVER_TABLE, s), 7)]
    assert held == [Step.BEGIN, Step.CONFIGURE, Step.SHARE]
    assert not is_recovering(view_with(RECOVER_TABLE, Step.BEGIN), 8)
