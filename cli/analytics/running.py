"""Runs `quorate parquet` and `quorate sql`. Results go to stdout, and all else to stderr."""

import argparse
import importlib
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final, TextIO

from cli.analytics import folders, printing
from cli.analytics.columns import Batches, Layout, choose_layout, places, remarks
from cli.analytics.failures import AnalysisFailed
from cli.analytics.sources import Snapshot, from_archive
from cli.analytics.spool import SealedFile, Spool
from cli.backups.past import PastUnreadable
from cli.base.collecting import collecting_rarely
from cli.base.consent import demand_consent
from cli.base.encodings import refuse_escapes
from cli.base.escaping import printable
from cli.base.failures import CommandFailed
from cli.base.progress import ProgressLine
from cli.base.signals import EXIT_INTERRUPTED, handling_stop_signals
from cli.base.times import check_zone
from cli.connecting.flags import find_admin
from datamodel.items.items import Item, decode_item
from datamodel.plurals import counted
from datamodel.wording import some

if TYPE_CHECKING:
    from cli.analytics.queries import Query

INSTALL: Final = "install the extra quorate[sql], or: python -m pip install duckdb pyarrow"
REMARKS_MAX: Final = 20
"""The remarks on the columns of one table that are printed; about a screen."""
PROGRESS_ITEMS: Final = 1000
"""The progress is offered after so many items, since reading the clock for each would cost time."""
SURVEY_BYTES: Final = 128 << 10
"""The JSON that the survey takes at a time. It visits each value several times, which takes less than half as long
while the decoded items fit into the processor's cache."""
_NEEDED: Final = {"parquet": ("pyarrow",), "sql": ("pyarrow", "duckdb")}


def run(flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO) -> int:
    """Do what the flags say; returns the exit code, which is 0 only if all items were read and all was written."""
    command = _Command(flags, environment, out, err)
    command.stack.enter_context(collecting_rarely())
    command.stack.enter_context(_without_numpy())
    try:
        with _ended_by_signals(command.temporary), closing(command.temporary), command.stack:
            _check_extra(flags.action)
            if flags.action == "parquet":
                command.parquet()
            else:
                command.sql()
    except AnalysisFailed as error:
        command.say(f"quorate: {error.args[0]}", *error.args[1:])
    except BrokenPipeError:
        raise
    except (CommandFailed, PastUnreadable, OSError, UnicodeError) as error:
        command.say(f"quorate: {error}")
    else:
        return 0
    return 1


@contextmanager
def _without_numpy() -> Iterator[None]:
    """Let imports of numpy fail meanwhile, unless it is loaded.

    pyarrow and DuckDB work without it, but load it and pandas where they can. That takes longer than a small query.
    """
    with ExitStack() as stack:
        if "numpy" not in sys.modules:
            sys.modules["numpy"] = None  # type: ignore[assignment]
            stack.callback(sys.modules.pop, "numpy")
        yield


def _check_extra(action: str) -> None:
    for module in _NEEDED[action]:
        try:
            importlib.import_module(module)
        except ImportError as error:
            raise AnalysisFailed(
                f"`quorate {action}` needs {module}: {INSTALL} ({error})"
            ) from None


def _ended_by_signals(temporary: folders.PrivateFolders) -> AbstractContextManager[None]:
    """Let SIGINT, SIGTERM and SIGHUP remove the temporary folders and end the process.

    An exception would not do: one that is raised inside a call of DuckDB or pyarrow can get lost there.
    """

    def end(*_: object) -> None:
        temporary.close()
        with suppress(OSError):  # the terminal may be gone
            os.write(
                2, b"quorate: interrupted\n"
            )  # the signal may have come while `sys.stderr` was in use
        os._exit(EXIT_INTERRUPTED)

    return handling_stop_signals(end)


class _Command:
    """One run of either command. Whoever runs it closes `stack`, and then `temporary`."""

    def __init__(
        self, flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
    ) -> None:
        self.stack = ExitStack()
        self.temporary = folders.PrivateFolders()
        self._flags = flags
        self._environment = environment
        self._out, self._err = out, err
        self._takes_text = False
        self._err = err
        self._progress = ProgressLine(err, time.monotonic)  # noqa: TID251 - the root of this command

    def say(self, *lines: str) -> None:
        with suppress(OSError):  # the terminal may be gone
            for line in lines:
                self._progress.say(line)

    def parquet(self) -> None:
        target: Path = self._flags.out
        folders.check_free(target)
        (snapshot,) = self._snapshots([self._flags.table] if self._flags.table else [])
        folder = self.temporary.new(".quorate-", target.parent)
        files, count = self._write(snapshot, folder, self._flags.split_by)
        folders.publish(folder, files, target)
        done = f"{target}: {counted(count, 'item')} in {counted(len(files), 'file')}"
        print(printable(done), file=self._out)

    def sql(self) -> None:
        from cli.analytics.queries import Query  # needs the extra

        flags = self._flags
        text = sys.stdin.read() if flags.query == "-" else flags.query
        text.encode()  # bytes that are no UTF-8 fail here, with a clearer error than DuckDB's
        folder = flags.spill_to and self.temporary.new("quorate-sql-", flags.spill_to)
        # DuckDB's threads read the file until the query is closed.
        file = self.stack.enter_context(closing(SealedFile(None)))
        query = self.stack.enter_context(closing(Query(text, folder)))
        tables = _tables_by_name(query.tables(), flags.tables)
        if not tables and query.lists_tables():
            raise AnalysisFailed(
                "a query sees only the tables that it names, and those of --table."
                " `aws dynamodb list-tables` lists those of a cluster"
            )
        snapshots = self._snapshots(list(dict.fromkeys(tables.values()))) if tables else []
        if snapshots:
            self._add_tables(query, tables, snapshots, file)
        if len({each.at_ms for each in snapshots}) > 1:
            self.say("the exports are of different moments, so the tables may not fit together")
        result = query.run()
        as_csv = partial(printing.as_csv, say=self.say)
        shown = printing.as_json if flags.json else as_csv if flags.csv else printing.as_table
        if flags.csv:
            refuse_escapes(self._out)
        self._out.writelines(shown(result))
        self._out.flush()
        if floats := [column.name for column in result.columns if column.has_floats]:
            self.say(f"floating point, and so rounded to about 15 digits: {', '.join(floats)}")

    def _add_tables(
        self, query: "Query", tables: Mapping[str, str], snapshots: list[Snapshot], file: SealedFile
    ) -> None:
        """Give a query its tables. All attributes decide the types, but only those that it reads are converted."""
        from cli.analytics.files import SealedTable  # needs the extra

        with ExitStack() as spools:
            layouts, batches = {}, {}
            for snapshot in snapshots:
                table, spool = snapshot.name, spools.enter_context(closing(Spool[str | None](None)))
                self._read(snapshot, spool, None)
                layouts[table], batches[table] = self._survey(snapshot, spool, None, table)
            read = query.columns_read({name: layouts[table] for name, table in tables.items()})
            for table, layout in layouts.items():
                names = [name for name in tables if tables[name] == table]
                only = (
                    None
                    if read is None
                    else layout.attributes_of({it for name in names for it in read.get(name, ())})
                )
                rows = SealedTable(batches[table](only), layout, file, only)
                for name in names:
                    query.add_table(name, rows, layout)

    def _snapshots(self, names: Sequence[str]) -> list[Snapshot]:
        """Return the named tables; without names, the only table that the exports have."""
        flags = self._flags
        if not flags.places:
            if flags.time:
                check_zone("--time", flags.time, self._err)
            admin = find_admin(flags, self._environment)[0]
            return from_archive(admin, names, flags.time.at_ms if flags.time else 0)
        from cli.analytics.export_sources import Exports  # the archive is read sooner without these
        from cli.client.choosing import variables_for_exports

        variables = variables_for_exports(flags, self._environment)
        confirm = partial(
            demand_consent, flag="--unfiltered", err=self._err, is_given=flags.unfiltered
        )
        exports = Exports(flags.places, variables, self.stack, self.say, confirm)
        if not names and len(exports.tables) > 1:
            raise AnalysisFailed(
                f"there are exports of {', '.join(exports.tables)}: name one of these tables"
            )
        return [exports.snapshot(name) for name in names or exports.tables]

    def _write(
        self, snapshot: Snapshot, folder: Path, split_by: str | None
    ) -> tuple[list[Path], int]:
        """Write a table into a folder. Returns the unfinished files and the number of items."""
        from cli.analytics.files import write_files  # needs the extra

        about = {"dynamodb.table": snapshot.name, "dynamodb.time": snapshot.time}
        files = []
        with closing(Spool[str | None](folder)) as spool:
            self._read(snapshot, spool, split_by)
            names = folders.folder_names(spool.counts)
            for group in sorted(spool.counts, key=names.__getitem__) or [None]:
                title, place = snapshot.name, folder
                if split_by:
                    title, place = names[group], folder / names[group]
                    place.mkdir()
                    self.say(f"{title}: {counted(spool.counts[group], 'item')}")
                layout, batches = self._survey(snapshot, spool, group, title)
                self._demand_text(layout, title)
                split = {"dynamodb.value": group} if group is not None else {}
                files += write_files(batches(None), layout, place, about | split)
        return files, spool.counts.total()

    def _demand_text(self, layout: Layout, title: str) -> None:
        """Go on only if the user takes numbers in columns that readers of the files would sort as text."""
        found = places(layout.columns.values())
        if paths := [path for path, each in found if each.hides_numbers and "N" in each.kinds]:
            self._progress.clear()
            demand_consent(
                f"{title}: the numbers of {some(paths)} would be text or JSON, where 9 sorts after 100",
                "--numbers-as-text",
                self._err,
                is_given=self._flags.numbers_as_text or self._takes_text,
            )
            self._takes_text = True

    def _survey(
        self, snapshot: Snapshot, spool: Spool[str | None], group: str | None, title: str
    ) -> tuple[Layout, Batches]:
        """Choose the columns of a group and say what is odd in them. Returns them, and the items to write."""
        batches = partial(self._batches, spool, group, title)
        surveyed = partial(batches, "searched for columns", batch_bytes=SURVEY_BYTES)
        layout = choose_layout(surveyed, snapshot.keys)
        lines = remarks(layout)
        for line in islice(lines, REMARKS_MAX):
            self.say(f"{title}: {line}")
        if more := sum(1 for _ in lines):
            self.say(f"{title}: and {more} more such columns; the schema shows them")
        return layout, partial(batches, "written")

    def _batches(
        self,
        spool: Spool[str | None],
        group: str | None,
        title: str,
        done: str,
        only: frozenset[str] | None,
        batch_bytes: int | None = None,
    ) -> Iterator[list[Item]]:
        count = 0
        for batch in spool.batches(group, only, batch_bytes):
            yield batch
            count += len(batch)
            self._progress.show(f"{title}: {count:,} of {spool.counts[group]:,} items {done}")
        self._progress.clear()

    def _read(self, snapshot: Snapshot, spool: Spool[str | None], split_by: str | None) -> None:
        for count, body in enumerate(self.stack.enter_context(closing(snapshot.items())), 1):
            spool.add(folders.group_of(decode_item(body), split_by) if split_by else None, body)
            if len(spool.counts) > folders.GROUPS_MAX:
                raise AnalysisFailed(
                    f"{split_by} has more than {folders.GROUPS_MAX} values: split by an attribute that names a type"
                )
            if count % PROGRESS_ITEMS == 0:
                self._progress.show(f"{snapshot.name}: {count:,} items read")
        if split_by and list(spool.counts) == [None]:
            raise AnalysisFailed(f"no item has a string, number or boolean named {split_by}")
        count = spool.counts.total()
        self.say(
            f"{snapshot.name}: {counted(count, 'item')} as of {snapshot.time}, from {snapshot.origin}"
        )


def _tables_by_name(found: Sequence[str] | None, given: Sequence[str]) -> dict[str, str]:
    """Return the tables by their names in the query: those of `--table`, and the others that it names."""
    if found is None and not given:
        raise AnalysisFailed("the tables of this query cannot be found: name each with --table")
    pairs = [(name or table, table) for table, _, name in (each.partition("=") for each in given)]
    named = {name.lower() for name, _ in pairs}
    pairs += [(table, table) for table in found or () if table.lower() not in named]
    tables: dict[str, str] = {}
    for name, table in pairs:
        if (other := tables.setdefault(name.lower(), table)) != table:
            raise AnalysisFailed(
                f"SQL cannot tell the tables {other} and {table} apart: spell a table in one way,"
                f" or name one anew with --table {table}=NAME"
            )
    return tables
