"""Jobs that bring a global table's settings to all regions; another region is a fake."""

from dataclasses import replace

from catalog.global_tables.members import State
from catalog.global_tables.shared_settings import aligned, merged, noted
from catalog.jobs import change_jobs
from tests.unit.admin.harness import global_table, index, is_settled, run
from tests.unit.admin.tables.test_region_jobs import FAR, SMALL, THERE, WHERE, shared

REPLICATION = global_table({THERE: State.ACTIVE}).replication


async def created(control, **changes):
    control.ask(WHERE)
    await control.created(replace(SMALL, replication=REPLICATION, **changes))


def change(control, **changes):
    """What a router writes."""
    before = control.table()
    after = noted(before, replace(before, version=before.version + 1, **changes), 2)
    control.ask(after, *change_jobs(before, after, 2))


def test_a_change_reaches_the_regions_that_answer_and_waits_for_no_other():
    async def scenario(control):
        (await shared(control, FAR, THERE)).is_away = True
        change(control, table_class="STANDARD_INFREQUENT_ACCESS")
        await control.until(is_settled)
        (told,) = control.regions[THERE].told
        assert told.replication.setting("class") == "STANDARD_INFREQUENT_ACCESS"

    run(scenario)


def test_an_index_that_another_region_has_changed_is_made_anew():
    async def scenario(control):
        await created(control, global_indexes=(index(1),), next_index_number=2)
        table = control.table()
        theirs = replace(table, replication=replace(REPLICATION, region=THERE))
        theirs = noted(theirs, replace(theirs, global_indexes=()), 3)
        other = replace(index(1), projection="KEYS_ONLY", status="ACTIVE")
        theirs = noted(theirs, replace(theirs, global_indexes=(other,)), 4)
        settings = merged((), theirs.replication.settings)
        received = replace(table, replication=replace(REPLICATION, settings=settings))
        received = replace(aligned(received, 5), version=table.version + 1)
        control.ask(received, *change_jobs(table, received, 5))
        await control.until(is_settled)
        (made,) = control.table().global_indexes
        assert (made.projection, made.number, made.status) == ("KEYS_ONLY", 2, "ACTIVE")

    run(scenario)
