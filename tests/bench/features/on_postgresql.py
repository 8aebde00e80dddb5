"""PostgreSQL with two standbys and the same items as `jsonb`. A request is one prepared statement."""

import ssl
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import msgspec

from tests.bench.capacity.load import Pool, send
from tests.bench.capacity.on_postgresql import (
    CONSUMER_SETTINGS,
    READY,
    SYNC,
    Servers,
    execution,
    message,
)
from tests.bench.capacity.system import SERVER, context_of
from tests.bench.features.items import PROJECTED, WANTED, Has, Item, Items, Table, View
from tests.bench.features.meters import ALL, Reading
from tests.bench.features.store import IN_FLIGHT, IN_FLIGHT_MAX, Store, Tables
from tests.bench.frame import children_cpu_seconds, cpu_seconds

# Workers and a compiler save time and cost CPU. The archive keeps only the newest segment.
_SETTINGS = f"""{CONSUMER_SETTINGS}
max_parallel_workers = 0
jit = off
archive_command = 'cp %p ../archive/segment'
"""
_UPSERT = "ON CONFLICT (pk, sk) DO UPDATE SET item = excluded.item"
_KEY = "pk = $1 AND sk = $2"


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()


def _values_in(answer: bytes) -> list[bytes]:
    """Return the first column of each row."""
    values, at = [], 0
    while at < len(answer):
        end = at + 1 + int.from_bytes(answer[at + 1 : at + 5])
        assert answer[at : at + 1] != b"E", answer[at:end]
        if answer[at : at + 1] == b"D":
            values.append(answer[at + 11 : at + 11 + int.from_bytes(answer[at + 7 : at + 11])])
        at = end
    return values


class PostgreSQL(Servers, Store):
    """Its indexes are B-trees, which hold no items. Its stream is a logical slot, and all WAL is archived."""

    is_typed = False

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        super().__init__(stack, directory, _SETTINGS)
        self.directory, self.tables = directory, Tables()
        self._streams: dict[str, str] = {}
        self._prepared: dict[str, bytes] = {}
        tls: ssl.SSLContext = context_of(directory, SERVER)
        pool = Pool(
            (self._log_in(tls, SERVER) for _ in range(IN_FLIGHT_MAX)),
            lambda received: received if received.endswith(READY) else None,
        )
        self._pool = stack.enter_context(closing(pool))

    def open(self, stack: ExitStack, interface: str) -> "PostgreSQL":
        return self

    def read_cpu(self) -> Reading:
        seconds = 0.0
        for pid in (pid for pids in self.roles().values() for pid in pids):
            with suppress(OSError):  # the process has just ended, and its parent will count it
                seconds += cpu_seconds([pid]) + children_cpu_seconds(pid)
        return {ALL: seconds}

    def ask(self, requests: Sequence[bytes], in_flight: int = IN_FLIGHT) -> list[bytes]:
        answers = [each.answer for each in send(self._pool, requests, in_flight, patience_s=600)]
        for answer in answers:
            # An error is short, or ends a long answer that `items_in` reads.
            assert b"SERROR\0" not in answer[:100], answer
        return answers

    def sql(self, text: str) -> list[bytes]:
        """Run statements, and return the first column of their rows."""
        return _values_in(self.ask([message(b"Q", text.encode() + b"\0")])[0])

    def _request(self, text: str, *values: object) -> bytes:
        if text not in self._prepared:
            name = self._prepared[text] = b"s%d" % len(self._prepared)
            parse = message(b"P", b"%b\0%b\0\0\0" % (name, text.encode())) + SYNC
            self.ask([parse] * IN_FLIGHT_MAX, IN_FLIGHT_MAX)  # one on each connection
        return execution(self._prepared[text], *map(str, values))

    def items_in(self, answer: bytes) -> list[Item]:
        # A slot's line ends with the item in quotes.
        texts = (
            each[each.index(b"{") :].rstrip(b"'") for each in _values_in(answer) if b"{" in each
        )
        return list(map(msgspec.json.decode, texts))

    def count_in(self, answer: bytes) -> int:
        return int(*_values_in(answer))

    # tables

    def create(self, name: str, has: Has) -> None:
        self.sql(
            f"CREATE TABLE {name} (pk text GENERATED ALWAYS AS (item->>'pk') STORED,"
            " sk int GENERATED ALWAYS AS ((item->>'sk')::int) STORED, item jsonb, PRIMARY KEY (pk, sk))"
        )
        if Has.INDEXES in has:
            self.sql("".join(f"CREATE INDEX ON {name} ((item->>'{each}'));" for each in "ab"))
        if Has.STREAM in has:
            self.sql(f"SELECT pg_create_logical_replication_slot('{name}', 'test_decoding')")

    def new_table(self, items: Items, count: int, has: Has = Has.NOTHING) -> Table:
        table = super().new_table(items, count, has)
        self._streams[table.name] = self.sql("SELECT pg_current_wal_lsn()")[0].decode()
        self.sql(f"VACUUM ANALYZE {table.name}")
        return table

    def everything(self, table: Table, index: str = "") -> Iterator[Item]:
        order = f" ORDER BY item->>'{index[-1]}'" if index else ""
        return map(msgspec.json.decode, self.sql(f"SELECT item FROM {table.name}{order}"))

    # requests

    def _select(self, table: Table, view: View, source: str = "") -> str:
        projection = ", ".join(f"'{name}', item->'{name}'" for name in PROJECTED)
        columns = {View.PROJECTION: f"jsonb_build_object({projection})", View.COUNT: "count(*)"}
        where = f" WHERE item->>'kind' = '{WANTED}'" if view is View.FILTER else ""
        return f"SELECT {columns.get(view, 'item')} FROM {source or table.name}{where}"

    def get(self, table: Table, numbers: Sequence[int]) -> bytes:
        text = f"SELECT item FROM {table.name} WHERE {_KEY}"
        return self._request(text, *table.items.key(*numbers).values())

    def batch_get(self, table: Table, numbers: Sequence[int]) -> bytes:
        keys = "jsonb_to_recordset($1) AS keys (pk text, sk int)"
        # Without OFFSET, the planner may read the whole table for a join.
        row = f"SELECT item FROM {table.name} WHERE (pk, sk) = (keys.pk, keys.sk) OFFSET 0"
        text = f"SELECT item FROM {keys}, LATERAL ({row}) AS found"
        return self._request(text, _json(list(map(table.items.key, numbers))))

    def query(self, table: Table, numbers: Sequence[int], view: View) -> bytes:
        first = f"SELECT item FROM {table.name} WHERE pk = $1 ORDER BY sk LIMIT {len(numbers)}"
        text = self._select(table, view, f"({first}) AS page")
        return self._request(text, table.items.key(numbers[0])["pk"])

    def by_index(self, table: Table, number: int) -> bytes:
        text = f"SELECT item FROM {table.name} WHERE item->>'a' = $1"
        return self._request(text, table.token(number))

    def scan(self, table: Table, view: View) -> list[bytes]:
        return [self._request(self._select(table, view))]

    def changes(self, table: Table) -> list[bytes]:
        text = "SELECT data FROM pg_logical_slot_peek_changes($1, $2, NULL)"
        return [self._request(text, table.name, self._streams[table.name])]

    def _put(self, table: Table, number: int, condition: str = "") -> bytes:
        text = f"INSERT INTO {table.name} (item) VALUES ($1) {_UPSERT}{condition}"
        return self._request(text, _json(table.item(number, is_typed=False)))

    def put(self, table: Table, numbers: Sequence[int]) -> bytes:
        return self._put(table, *numbers)

    def put_if(self, table: Table, numbers: Sequence[int]) -> bytes:
        return self._put(table, *numbers, f" WHERE {table.name}.item->'a' <> excluded.item->'a'")

    def update(self, table: Table, numbers: Sequence[int]) -> bytes:
        change: dict[str, Any] = dict.fromkeys("ab", table.token(*numbers))
        text = f"UPDATE {table.name} SET item = item || $3 WHERE {_KEY}"
        return self._request(text, *table.items.key(*numbers).values(), _json(change))

    def delete(self, table: Table, numbers: Sequence[int]) -> bytes:
        text = f"DELETE FROM {table.name} WHERE {_KEY}"
        return self._request(text, *table.items.key(*numbers).values())

    def batch_write(self, table: Table, numbers: Sequence[int]) -> bytes:
        text = f"INSERT INTO {table.name} (item) SELECT jsonb_array_elements($1) {_UPSERT}"
        return self._request(text, _json([table.item(each, is_typed=False) for each in numbers]))

    # One statement is a transaction, and reads the primary.
    get_strong, transact_get, transact_write = get, batch_get, batch_write
