"""Kinds of rows and jobs are listed once, and a new kind of row needs only its module and its line in the list."""

import asyncio
import re
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path

import pytest

import datamodel
from catalog import stored_rows
from catalog.item_layouts import integer, text
from catalog.job_kinds import JOB_KINDS, JobKind
from catalog.row_kinds import RowKind
from catalog.rows import SettingRow
from catalog.stored_rows import ROW_KINDS, row_item
from runtime.cluster.catalog import CatalogClient, insert
from tests.unit.catalog_fakes import FakeCluster


@dataclass(frozen=True)
class Note:
    name: str
    body: str
    version: int = 1


NOTE = RowKind(
    "note",
    Note,
    sort_key=lambda row: row.name,
    attributes=lambda row: {"body": text(row.body)},
    parse=lambda item: Note(item["sk"]["S"], item["body"]["S"], integer(item, "version")),
)
FIRST, SECOND = Note("a", "first"), Note("b", "second")


@pytest.fixture(autouse=True)
def _notes(monkeypatch):
    monkeypatch.setitem(stored_rows._BY_NAME, NOTE.name, NOTE)
    monkeypatch.setitem(stored_rows._BY_TYPE, Note, NOTE)


def run(scenario):
    async def wrapped():
        cluster = FakeCluster([FIRST, SettingRow("a", {})])
        catalog = CatalogClient(cluster)
        catalog.start()
        try:
            await scenario(cluster, catalog)
        finally:
            await catalog.stop()

    asyncio.run(wrapped())


def test_a_new_kind_is_written_read_cached_and_watched():
    async def scenario(cluster, catalog):
        notes, received = catalog.view.rows(Note), []
        stop = catalog.watch(Note, lambda old, new: received.append((old, new)))
        await catalog.ready()
        await catalog.write([insert(SECOND)])
        assert await catalog.fetch(Note, "a") == FIRST
        assert await catalog.fetch_all(Note) == [FIRST, SECOND]
        assert await catalog.fetch_all(Note, "b") == [SECOND]
        changed = Note("a", "changed", 2)
        cluster.put(changed)
        cluster.remove(SECOND)
        assert await catalog.wait_for(lambda _: notes == {"a": changed}, 30)
        stop()
        await catalog.write([insert(Note("c", "unheard"))])
        assert received == [(None, FIRST), (None, SECOND), (FIRST, changed), (SECOND, None)]

    run(scenario)


def test_a_listener_that_fails_still_gets_the_other_rows():
    async def scenario(cluster, catalog):
        received = []

        def listener(_old, new):
            received.append(new)
            raise RuntimeError

        cluster.put(SECOND)
        catalog.watch(Note, listener)
        await catalog.ready()
        assert received == [FIRST, SECOND]

    run(scenario)


def test_rows_of_an_unknown_kind_are_skipped_and_stay_stored(monkeypatch):
    async def scenario(cluster, catalog):
        monkeypatch.delitem(stored_rows._BY_NAME, "note")
        await catalog.ready()
        cluster.put(SECOND)
        cluster.put(SettingRow("later", {}))
        written = cluster.feed_position
        assert await catalog.wait_for(lambda view: "later" in view.settings, 30)
        assert not catalog.view.rows(Note)
        assert cluster.feed_position == written

    run(scenario)


def modules_that_make(pattern):
    root = Path(datamodel.__file__).parent.parent
    return [
        import_module(".".join(path.relative_to(root).with_suffix("").parts))
        for package in (
            "datamodel",
            "catalog",
            "services",
            "proto",
            "runtime",
            "router",
            "admin",
            "cli",
            "storagenode",
        )
        for path in (root / package).rglob("*.py")
        if re.search(pattern, path.read_bytes())
    ]


def constants_in(modules, of_class):
    """Return the instances that modules hold under a name or in a tuple."""
    return {
        each
        for module in modules
        for value in vars(module).values()
        for each in (value if isinstance(value, tuple) else (value,))
        if isinstance(each, of_class)
    }


def test_every_kind_of_row_is_listed():
    """Processes would skip the stored rows of a kind that is defined but not listed."""
    modules = modules_that_make(rb"RowKind\(|json_row_kind\(")
    assert constants_in(modules, RowKind) == set(ROW_KINDS)


def test_kinds_of_rows_differ_in_name_and_class():
    assert len({kind.name for kind in ROW_KINDS}) == len(ROW_KINDS)
    assert len({kind.row_type for kind in ROW_KINDS}) == len(ROW_KINDS)
    # In a partition key, "#" separates the kind's name from the scope.
    assert all(kind.name and "#" not in kind.name for kind in ROW_KINDS)


def test_every_kind_of_job_is_listed_with_a_prefix_of_its_own():
    assert constants_in(modules_that_make(rb"JobKind\("), JobKind) == set(JOB_KINDS.values())
    assert len({kind.id_prefix for kind in JOB_KINDS.values()}) == len(JOB_KINDS)


@pytest.mark.parametrize(
    ("name", "job_id", "steps"),
    [
        ("create_table", "create-table-7", "place open"),
        ("delete_table", "delete-table-7", "close"),
        ("apply_rules", "apply-rules-7", "configure"),
        ("create_index", "create-index-7", "place open link fill settle"),
        ("delete_index", "delete-index-7", "unlink close"),
        ("replicate", "replicate-7", "share configure copy"),
        ("share_settings", "share-settings-7", "share"),
        ("split", "split-7", "begin divide"),
        ("replace_replica", "replace_replica-7", "join catch_up promote remove close"),
    ],
)
def test_jobs_are_stored_under_the_names_that_earlier_releases_know(name, job_id, steps):
    kind = JOB_KINDS[name]
    item = row_item(kind.new((7,), "orders", 7, 0))
    assert [item[each]["S"] for each in ("sk", "kind", "step")] == [job_id, name, steps.split()[0]]
    assert " ".join(kind.steps) == steps
