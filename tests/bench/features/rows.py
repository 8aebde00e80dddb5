"""The table of all rows. They run in this order, in which no row's leftovers burden a cheaper one."""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from tests.bench.features import calls, floors, jobs
from tests.bench.features.items import Has, Items, View
from tests.bench.features.meters import ALL, NODE, ROUTER
from tests.bench.features.store import Run, Work

POSTGRESQL = "PostgreSQL"
SMALL_BYTES, LARGE_BYTES = 1000, 100_000


class Row(NamedTuple):
    """One feature through one interface, on small or on large items.

    Attributes:
        name: INTERFACE.FEATURE, and `.large` behind that.
        peers: The work of PostgreSQL or of a floor, by its name.
        count: The items in its table.
        amount: The items of one turn.
        counted: What its figures count, with a line for each.
    """

    name: str
    work: Work
    peers: dict[str, Work]
    count: int
    amount: int
    turns: int
    counted: tuple[str, ...] = (ALL,)

    @property
    def interface(self) -> str:
        return self.name.partition(".")[0]

    @property
    def is_large(self) -> bool:
        return self.name.endswith(".large")


def _requests(
    name: str,
    work: Work,
    small: int,
    large: int = 0,
    *,
    counts: tuple[int, int],
    turns: int = 10,
    counted: tuple[str, ...] = (ALL,),
    **floor: Work,
) -> list[Row]:
    """Return the rows with so many small and large items in a turn. PostgreSQL does the same work."""
    sizes = zip(("", ".large"), counts, (small, large), strict=True)
    return [
        Row(name + suffix, work, {POSTGRESQL: work, **floor}, count, amount, turns, counted)
        for suffix, count, amount in sizes
        if amount
    ]


def _job(name: str, work: Work, small: int, large: int, turns: int, **peers: Work) -> list[Row]:
    """Return the rows whose job has so many small and large items."""
    sizes = {"": small, ".large": large}
    return [
        Row(name + suffix, work, peers, count, count, turns)
        for suffix, count in sizes.items()
        if count
    ]


def _keyed(name: str, items: Items, count: int, **works: tuple[Work, int]) -> list[Row]:
    """Return rows on items of their own, each with its work and the items of a turn. They have no peer."""

    def on_items(work: Work, run: Run) -> Iterator[None]:
        return work(run._replace(items=items))

    return [
        Row(f"http.{feature}_{name}", partial(on_items, work), {}, count, amount, 12)
        for feature, (work, amount) in works.items()
    ]


# Above 16 MB a partition keeps its items in blob files.
_read = partial(_requests, counts=(10_000, 176))
_write = partial(_requests, counts=(2000, 176), turns=8)
_WITH_ROUTER = (ALL, ROUTER)
_dax = partial(_requests, counts=(400, 8), turns=6, counted=_WITH_ROUTER)

_GET, _BATCH_GET = partial(calls.read, "get", 1), partial(calls.read, "batch_get", 100)
_GET_STRONG = partial(calls.read, "get_strong", 1)
_QUERY_20, _QUERY_200 = (partial(calls.query, limit, View.WHOLE) for limit in (20, 200))
_SCAN, _SCAN_FILTER = partial(calls.scan, View.WHOLE), partial(calls.scan, View.FILTER)
_PUT, _UPDATE = partial(calls.write, "put", 1), partial(calls.write, "update", 1)
_BATCH_WRITE = partial(calls.write, "batch_write", 25)
_TRANSACT_2 = partial(calls.write, "transact_write", 2)
_PUT_INDEXED = partial(_PUT, has=Has.INDEXES)
_SUSTAINED = partial(_PUT, has=Has.INDEXES | Has.STREAM | Has.RECOVERY, in_flight=64)
_INSERT, _BATCH_INSERT = partial(calls.insert, "put", 1), partial(calls.insert, "batch_write", 25)
_QUERIES_ANYWHERE = {
    "query_1": (partial(calls.query_anywhere, 1), 1000),
    "query_20": (partial(calls.query_anywhere, 20), 12_000),
}
_BY_KEYS = {
    "get": (_GET, 2000),
    "scan": (_SCAN, 30_000),
    "insert": (_INSERT, 1000),
    "batch_insert": (_BATCH_INSERT, 4000),
}
_small = partial(Items, "text", 100)

# fmt: off
ROWS = (
    *_read("http.get", _GET, 1000, 100, counted=_WITH_ROUTER),
    *_read("http.get_alone", partial(_GET, in_flight=1), 200),
    *_read("http.get_strong", _GET_STRONG, 1000),
    *_read("http.get_strong_alone", partial(_GET_STRONG, in_flight=1), 200),
    *_read("http.batch_get", _BATCH_GET, 4000, 96),
    *_read("http.transact_get", partial(calls.read, "transact_get", 10), 1000),
    *_read("http.query_20", _QUERY_20, 4000),
    *_read("http.query_20_filter", partial(calls.query, 20, View.FILTER), 4000),
    *_read("http.query_200", _QUERY_200, 10_000, 176),
    *_read("http.query_200_filter", partial(calls.query, 200, View.FILTER), 20_000, counted=(ALL, NODE)),
    *_read("http.scan", _SCAN, 10_000, 176),
    *_read("http.scan_filter", _SCAN_FILTER, 10_000, 176, plyvel=floors.filter_in_leveldb),
    *_read("http.scan_projection", partial(calls.scan, View.PROJECTION), 10_000, 176),
    *_read("http.scan_count", partial(calls.scan, View.COUNT), 20_000, 528),
    *_read("grpc.get", _GET, 200, 8, counted=_WITH_ROUTER, grpcio=floors.empty_grpc_calls),
    *_read("grpc.batch_get", _BATCH_GET, 400),
    *_read("grpc.query_200", _QUERY_200, 400, 8),
    *_read("pipeline.get", _GET, 400, counted=_WITH_ROUTER),
    *_read("pipeline_json.get", _GET, 400, counted=_WITH_ROUTER),
    *_read("boto3.get", _GET, 100),
    *_read("client.get", _GET, 200),
    *_read("async_client.get", _GET, 400),
    *_read("partiql.get", _GET, 600, 64),
    *_read("partiql.batch_get", partial(calls.read, "batch_get", 25), 1000),
    *_read("partiql.query_200", _QUERY_200, 6000),
    *_read("partiql.scan_filter", _SCAN_FILTER, 10_000, 176),
    *_dax("dax.get", _GET, 100, 4),
    *_dax("cached.get", _GET, 200),
    *_dax("dax.query_20", _QUERY_20, 200),
    *_dax("dax.scan", _SCAN, 400, 8),
    *_requests("http.get_records", calls.changes, 2000, 24, counts=(2000, 24)),
    *_write("http.put", _PUT, 400, 12, counted=_WITH_ROUTER),
    *_write("http.put_alone", partial(_PUT, in_flight=1), 80),
    *_write("http.put_if", partial(calls.write, "put_if", 1), 300),
    *_write("http.update", _UPDATE, 400, 12),
    *_write("http.delete", partial(calls.write, "delete", 1), 300),
    *_write("http.batch_write", _BATCH_WRITE, 600, 12),
    *_write("http.transact_2", _TRANSACT_2, 240, 8),
    *_write("http.transact_2_alone", partial(_TRANSACT_2, in_flight=1), 60),
    *_write("http.transact_20", partial(calls.write, "transact_write", 20), 320),
    *_write("grpc.put", _PUT, 160, 4, counted=_WITH_ROUTER),
    *_write("grpc.update", _UPDATE, 200),
    *_write("pipeline.put", _PUT, 200, counted=_WITH_ROUTER),
    *_write("pipeline_json.put", _PUT, 200, counted=_WITH_ROUTER),
    *_write("partiql.update", _UPDATE, 300),
    *_write("partiql.transact_2", _TRANSACT_2, 240),
    *_write("dax.put", _PUT, 50),
    *_requests("http.query_index", calls.query_index, 600, counts=(2000, 0)),
    *_requests("http.update_indexed", partial(_UPDATE, has=Has.INDEXES), 200, 16, counts=(2000, 64), turns=8),
    *_write("http.put_indexed", _PUT_INDEXED, 200),
    *_write("http.put_indexed_alone", partial(_PUT_INDEXED, in_flight=1), 60),
    # What hiding keys costs depends on the keys, and shows most with small items.
    *_keyed("no_sort_key", _small(1, Has.NO_SORT_KEY), 30_000, **_BY_KEYS),
    *_keyed("collections_of_1", _small(1), 30_000, **_BY_KEYS),
    *_keyed("one_collection", _small(10**9), 30_000, **_QUERIES_ANYWHERE, **_BY_KEYS),
    *_keyed("plain_keys", _small(200, Has.PLAIN_KEYS), 30_000, query_20=(_QUERY_20, 12_000), **_BY_KEYS),
    Row("http.search_vectors", jobs.vector_search, {"numpy": floors.nearest_by_numpy}, 5000, 24, 10),
    *_job("command.sql", jobs.sql, 10_000, 20, 3, DuckDB=floors.totals_by_duckdb),
    *_job("command.parquet", jobs.parquet, 3000, 0, 3, DuckDB=floors.parquet_by_duckdb),
    *_job("command.items_count", jobs.items_count, 10_000, 0, 3, PostgreSQL=jobs.count_where),
    *_job("command.compare", jobs.compare, 3000, 0, 3, PostgreSQL=jobs.join),
    *_job("command.items_update", jobs.items_update, 1500, 0, 3, PostgreSQL=jobs.update_all),
    *_job("command.items_delete", jobs.items_delete, 1500, 0, 3, PostgreSQL=jobs.delete_expired),
    *_job("command.seed", jobs.seed, 3000, 0, 3, PostgreSQL=jobs.copy_from_json),
    *_job("command.copy", jobs.copy, 3000, 20, 3, PostgreSQL=jobs.insert_select),
    Row("command.local", jobs.start_local, {"import boto3": floors.import_boto3}, 1, 1, 4),
    *_job("http.export", jobs.export, 10_000, 20, 3, PostgreSQL=jobs.copy_to_gzip),
    *_job("http.backup", jobs.backup, 3000, 20, 10, PostgreSQL=jobs.copy_out),
    # Every few imports fill LevelDB's memory table, and that turn pays for the flush of all.
    *_job("http.import", jobs.import_table, 3000, 20, 10, PostgreSQL=jobs.copy_from_json),
    *_job("http.bulk_put", jobs.bulk_put, 3000, 0, 3, PostgreSQL=jobs.copy_from_json),
    *_job("http.backfill", jobs.backfill, 3000, 20, 3, PostgreSQL=jobs.create_index),
    *_job("http.backfill_sort_key", jobs.backfill_with_sort_key, 3000, 0, 3),
    *_job("http.expiry", jobs.expiry, 2000, 0, 3, PostgreSQL=jobs.delete_expired),
    Row("http.create_table", jobs.create_table, {POSTGRESQL: jobs.create_table}, 1, 3, 4),
    Row("http.idle", jobs.idle, {POSTGRESQL: jobs.idle}, 1, 1, 2),
    *_requests("http.put_sustained", _SUSTAINED, 2000, counts=(30_000, 0), turns=8),
    *_requests("http.put_sustained_alone", partial(_SUSTAINED, in_flight=1), 500, counts=(30_000, 0), turns=8),
    # These items take a third more than the engine's cache of blocks.
    *_keyed("beyond_caches", _small(), 400_000, get=(calls.get_once, 2000), put=(_PUT, 1000)),
    *_job("http.restore", jobs.restore, 120_000, 0, 2, PostgreSQL=jobs.copy_in),
    *_job("http.restore", jobs.restore, 0, 20, 10, PostgreSQL=jobs.copy_in),
)
# fmt: on
