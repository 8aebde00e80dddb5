"""What UpdateTable makes of the rows of a strong table, and how they are shown. The corpus has the texts."""

from dataclasses import replace

import msgspec
import pytest

from catalog.job_kinds import MAKE_STRONG, Step
from catalog.strong_tables.conversions import conversion_job
from catalog.strong_tables.descriptions import render_members, up_to_date
from catalog.strong_tables.member_updates import entering, giving_up, leaving
from catalog.strong_tables.settings import with_client_change, with_own_throughput
from catalog.tables.table_descriptions import TimeToLive
from datamodel.api.requests.tables import UpdateTableInput
from datamodel.errors import ResourceInUseError, ValidationError
from tests.unit.catalog.test_strong_membership import PLAIN, A, B, C, D, replica, stretch


def request(kind, replica_region=B, **more):
    members = {
        "TableName": "things",
        "ReplicaUpdates": [{kind: {"RegionName": replica_region}}],
        "GlobalTableWitnessUpdates": [{kind: {"RegionName": C}}],
    }
    return msgspec.convert(members | more, UpdateTableInput)


MAKING, ENDING = request("Create", MultiRegionConsistency="STRONG"), request("Delete")


def statuses(table):
    return [each.status for each in table.strong.members]


def test_each_attempt_to_become_strong_has_an_id_of_its_own():
    first = entering(MAKING, PLAIN, A, (A, B, C))
    assert (first.status, first.version, first.is_remote) == ("UPDATING", PLAIN.version + 1, False)
    assert statuses(first) == ["ACTIVE", "CREATING", "CREATING"]
    undone = replace(first.with_status("ACTIVE"), strong=None)
    assert entering(MAKING, undone, A, (A, B, C)).strong.global_id != first.strong.global_id


def test_the_tables_own_region_must_be_in_the_stretch_cluster():
    with pytest.raises(ValidationError, match=rf"Unsupported Region.*\[{A}\]"):
        entering(MAKING, PLAIN, A, (B, C, D))


@pytest.mark.parametrize(
    "busy",
    [{"status": status} for status in ("CREATING", "UPDATING", "DELETING")]
    + [{"time_to_live": TimeToLive("t", is_enabled=True, is_changing=True, changed_ms=1)}],
)
def test_no_conversion_begins_while_other_work_is_under_way(busy):
    with pytest.raises(ResourceInUseError):
        entering(MAKING, replace(PLAIN, **busy), A, (A, B, C))
    with pytest.raises(ResourceInUseError):
        leaving(ENDING, replica(A), replace(stretch(), **busy))


def test_a_table_can_leave_a_region_that_never_became_active():
    left = leaving(ENDING, replica(A), stretch(of_b="CREATING"))
    assert (left.strong.phase, left.strong.home) == ("LEAVING", A)
    assert statuses(left) == ["ACTIVE", "DELETING", "DELETING"]


def test_two_regions_cannot_both_keep_the_table():
    with pytest.raises(ResourceInUseError):
        leaving(request("Delete", A), replica(B), leaving(ENDING, replica(A), stretch()))


def test_a_region_that_is_being_replaced_cannot_keep_the_table():
    with pytest.raises(ResourceInUseError):
        leaving(request("Delete", A), replica(B), stretch(of_b="DELETING"))


def test_a_conversion_is_given_up_only_before_its_job_decides_to_commit():
    source = entering(MAKING, PLAIN, A, (A, B, C))
    job = conversion_job(MAKE_STRONG, source, 1)
    assert statuses(giving_up(ENDING, source, job)) == ["ACTIVE", "DELETING", "DELETING"]
    later = MAKE_STRONG.steps[MAKE_STRONG.steps.index(Step.FENCE) + 1]
    for too_late in (replace(job, step=later), None):
        with pytest.raises(ResourceInUseError):
            giving_up(ENDING, source, too_late)


def test_a_replica_is_not_shown_as_active_before_it_serves():
    assert up_to_date(replace(replica(B), status="CREATING"), stretch()).status == "CREATING"
    shown = up_to_date(replica(A), stretch(of_b="CREATING"))
    assert shown.status == "UPDATING"
    assert render_members(shown)["Replicas"][0]["ReplicaStatus"] == "CREATING"


def test_only_a_changed_throughput_overrides_what_other_regions_have_scaled():
    before = with_own_throughput(stretch(), replace(replica(A), read_units=20))
    assert before.read_units == 20
    assert (
        with_client_change(before, replace(before, table_class="STANDARD")).strong == before.strong
    )
    assert with_client_change(before, replace(before, read_units=5)).strong.throughput_version == 1
