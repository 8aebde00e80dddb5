"""The source region of a conversion finds that the stretch cluster has gone on without it, or has gone back."""

import dataclasses

from catalog.job_kinds import MAKE_REGIONAL, MAKE_STRONG, Step
from runtime.cluster.catalog import update
from tests.simulation.clusters.clients import definition, item_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.scenes.strong_tables.test_lost_regions import (
    TO_D,
    D,
    item_in,
    replace,
    with_item,
)
from tests.simulation.strong.installation import REGIONS, A, regional_request, three_regions
from tests.support.clients.environment import error_code


def cut_off_at(regions, kind, step):
    """Cut A off when its job has reached a step, before that has touched the stretch cluster."""
    jobs = regions.clusters[A].admins[0].product.catalog.view.jobs.values()
    regions.until(lambda: any(kind.matches(job) and job.step == step for job in jobs))
    regions.network.cut_off(A)


def replace_a(regions):
    regions.run(5.0)
    regions.add_region(D, "d.", TO_D)
    assert replace(regions, A, D)[0] == [TABLE]


def await_removal(regions):
    regions.wait(lambda: TABLE * (TABLE in regions.stretch.view.tables), "not-removed")


def test_a_replaced_source_region_does_not_end_the_table_that_its_successor_has():
    with three_regions() as regions:
        with_item(regions)
        regions.make_regional(TABLE, A, wait=False)
        cut_off_at(regions, MAKE_REGIONAL, Step.CLOSE)
        replace_a(regions)
        successor = regions.clusters[D].admins[0]
        successor.is_removed = True
        successor.end(machine=False)
        regions.network.mend()
        regions.until(lambda: not regions.clusters[A].view.jobs)
        regions.run(3.0)
        assert regions.stretch.view.tables[TABLE].strong.home == D

        regions.restart(D)
        regions.wait(lambda: regions.why_not_alone(TABLE, D), "not-regional")
        assert item_in(regions, D) == item_in(regions, A) == item_of("a", 1)


def test_a_fenced_source_region_can_give_up_once_the_stretch_row_is_gone():
    with three_regions() as regions:
        regions.create(A, definition(TABLE, 1, has_indexes=False))
        regions.must(A, "PutItem", TableName=TABLE, Item=item_of("a", 1))
        regions.make_strong(TABLE, A, wait=False)
        cut_off_at(regions, MAKE_STRONG, Step.COMMIT)
        _, body = regions.call(A, "UpdateTable", **regional_request(TABLE, A))
        assert error_code(body), "nobody knows yet whether the table has become strong"
        replace_a(regions)
        await_removal(regions)
        regions.network.mend()
        regions.run(5.0)
        assert regions.clusters[A].view.tables[TABLE].is_fenced, "a missing row proves nothing"

        regions.make_regional(TABLE, A, wait=False)
        regions.wait(lambda: regions.why_not_alone(TABLE, A), "not-undone")
        assert item_in(regions, A) == item_of("a", 1)


def test_a_table_that_is_deleted_before_its_stretch_row_has_ended_stays_deleted():
    with three_regions() as regions:
        with_item(regions)
        regions.make_regional(TABLE, A, wait=False)
        cut_off_at(regions, MAKE_REGIONAL, Step.CLOSE)
        regions.wait(lambda: regions.why_not_alone(TABLE, A), "not-regional")
        regions.must(A, "DeleteTable", TableName=TABLE)
        regions.until(lambda: TABLE not in regions.clusters[A].view.tables)
        regions.network.mend()
        await_removal(regions)
        regions.run(3.0)
        assert regions.describe(TABLE, A) is None


def test_a_table_can_be_deleted_whose_stretch_row_has_gone_back_into_its_conversion():
    with three_regions() as regions:
        with_item(regions)
        admin = regions.stretch.admins[1]
        row = regions.in_admin(admin, admin.product.catalog.fetch_table(TABLE))
        earlier = dataclasses.replace(
            row.with_status("CREATING"),
            strong=dataclasses.replace(row.strong, phase="ENTERING", home=A),
            is_loading=True,
            is_opened=True,
        )
        regions.in_admin(admin, admin.product.catalog.write([update(earlier)]))
        regions.must(A, "DeleteTable", TableName=TABLE)
        await_removal(regions)
        assert [regions.describe(TABLE, region) for region in REGIONS] == [None] * 3
