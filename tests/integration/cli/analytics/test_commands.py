"""`quorate parquet` and `quorate sql` on exports, with the real pyarrow and DuckDB."""

import csv
import errno
import io
import os
import re
import signal
import subprocess
import sys
import tempfile
import tracemalloc
from contextlib import suppress
from decimal import Decimal
from itertools import cycle
from pathlib import Path

import pytest

from cli import main as cli
from cli.analytics import spool
from tests.cluster.harness import ROOT
from tests.integration.cli.analytics.exports import item, write_export
from tests.integration.cli.analytics.parquet import (
    exact_json,
    is_json,
    items_in,
    random_items,
    require_extra,
)
from tests.support.spreadsheets import (
    ENDANGERED_TEXTS,
    ENGLISH,
    GERMAN,
    HARMLESS_TEXTS,
    NUMBERS,
    opened_and_saved,
)
from tests.support.waiting import wait_until

SEEDS = range(int(os.environ.get("PARQUET_SEEDS", "6")))


@pytest.fixture
def quorate(tmp_path, capsys, monkeypatch):
    """Runs a command on the exports in `tmp_path`, and checks that it leaves no temporary file."""
    require_extra()
    (temporary := tmp_path / "it's temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    monkeypatch.chdir(tmp_path)

    def run(*arguments, code=0):
        found = cli.main([*arguments, "--from-export", str(tmp_path), "--unfiltered"])
        said = capsys.readouterr()
        assert found == code, said
        assert not [*temporary.iterdir(), *tmp_path.glob(".quorate-*")]
        return said

    return run


def rows(quorate, query, *flags):
    return exact_json(quorate("sql", query, "--json", *flags).out)


def as_printed(cell, field):
    """Return a cell that pyarrow has read as DuckDB's JSON has it."""
    if cell is None:
        return None
    if is_json(field):
        return exact_json(cell)
    if isinstance(cell, dict):
        return {each.name: as_printed(cell[each.name], each) for each in field.type.fields}
    if isinstance(cell, list):
        return [as_printed(each, field.type.value_field) for each in cell]
    if isinstance(cell, bytes):
        return re.sub(rb"""[^ -~]|["'\\]""", lambda found: b"\\x%02X" % found[0][0], cell).decode()
    return cell


@pytest.mark.parametrize("seed", SEEDS)
def test_parquet_and_sql_have_every_value_of_the_table(quorate, tmp_path, monkeypatch, seed):
    import pyarrow.parquet as pq

    if seed % 3 == 0:  # several files, and little room for columns
        monkeypatch.setattr(spool, "CHUNK_ITEMS_MAX", 7)
        monkeypatch.setattr("cli.analytics.running.SURVEY_BYTES", 1000)
        monkeypatch.setattr("cli.analytics.files.ROW_GROUP_BYTES", 1)
        monkeypatch.setattr("cli.analytics.files.ROW_GROUPS_MAX", 4)
        monkeypatch.setattr("cli.analytics.columns.COLUMNS_MAX", 15)
        monkeypatch.setattr("cli.analytics.columns.NESTED_MAX", 8)
    items = random_items(seed, 60)
    write_export(tmp_path, items, is_ion=seed % 2 == 1)
    quorate("parquet", "--out", "out", "--numbers-as-text")
    assert items_in(tmp_path / "out") == items

    tables = [pq.ParquetFile(file).read() for file in (tmp_path / "out").iterdir()]
    assert len(tables) == (3 if seed % 3 == 0 else 1)
    expected = [
        {field.name: as_printed(row[field.name], field) for field in table.schema}
        for table in tables
        for row in table.to_pylist()
    ]
    assert rows(quorate, "from things order by pk") == sorted(expected, key=lambda row: row["pk"])


@pytest.mark.parametrize(
    "command",
    [("sql", "from things order by pk", "--json"), ("parquet", "--out=out", "--numbers-as-text")],
)
def test_a_process_of_its_own_gives_the_same_without_numpy(quorate, tmp_path, command):
    items = random_items(0, 60)
    write_export(tmp_path, items)
    code = "import sys, cli.main; assert not cli.main.main() and 'numpy' not in sys.modules; import numpy"
    arguments = [sys.executable, "-c", code, *command, f"--from-export={tmp_path}", "--unfiltered"]
    output = subprocess.check_output(arguments, env=os.environ | {"PYTHONPATH": str(ROOT)})
    if command[0] == "sql":
        assert exact_json(output.decode()) == rows(quorate, command[1])
    else:
        assert items_in(tmp_path / "out") == items


def test_columns_are_plain_in_sql(quorate, tmp_path):
    lines = {"L": [{"M": {"sku": {"S": "x"}, "price": {"N": "0.1"}}}] * 3}
    wide = "1234567890123456789012345678.1234567891"
    first = item("a", lines=lines, wide={"N": wide}, mixed={"N": wide}, coupon={"NULL": True})
    write_export(tmp_path, [first, item("b", wide=1, mixed="n/a", Name="upper", name="lower")])
    assert rows(quorate, "select sum(line.price) as s from things, unnest(lines) as t(line)") == [
        {"s": Decimal("0.3")}
    ]
    assert rows(quorate, "select pk from things where (_types->>'coupon') = 'NULL'") == [
        {"pk": "a"}
    ]
    assert rows(quorate, "select Name_1, name_2 from things where pk = 'b'") == [
        {"Name_1": "upper", "name_2": "lower"}
    ]
    assert "Name_1" in quorate("sql", "select name from things", code=1).err
    exact = "select sum(wide), max(try_cast(mixed->>'$' as decimal(38, 10))) from things"
    for flags in ([], ["--csv"], ["--json"]):
        said = quorate("sql", exact, *flags)
        assert wide in said.out
        assert wide.replace("8.", "9.") in said.out
        assert "floating point" not in said.err


def test_what_the_manual_says_of_duckdbs_arithmetic(quorate, tmp_path):
    write_export(tmp_path, [item("a", n={"N": "0.1"}), item("b", n={"N": "0.2"})])
    query = "select sum(n) s, avg(n) a, [sum(n) / 3] d, median(n::double) m, 1 / 0 i from things"
    said = quorate("sql", query, "--json")
    (row,) = exact_json(said.out)
    assert (row["s"], round(row["m"], 9), row["i"]) == (Decimal("0.3"), Decimal("0.15"), "Infinity")
    assert said.err.endswith("rounded to about 15 digits: a, d, m, i\n")
    assert "verflow" in quorate("sql", f"select {'9' * 37}.9 * 10", code=1).err


@pytest.mark.parametrize("odd", [{"N": "0." + "3" * 28}, "n/a"])
def test_numbers_that_would_sort_as_text_need_a_cast_or_a_flag(quorate, tmp_path, odd):
    totals = [odd, 9, 100, 25_000_000_000]
    write_export(tmp_path, [item(n, total=total) for n, total in enumerate(totals)])
    query = "select pk from things order by {} desc nulls last limit 1"
    said = quorate("sql", query.format("total"), code=1)
    assert (said.out, "total can have such numbers" in said.err) == ("", True)
    assert rows(quorate, query.format("try_cast(total as double)")) == [{"pk": "3"}]
    assert "give --numbers-as-text" in quorate("parquet", "--out=out", code=1).err
    assert not (tmp_path / "out").exists()
    quorate("parquet", "--out=out", "--numbers-as-text")
    assert len(items_in(tmp_path / "out")) == 4


def test_a_query_beyond_the_memory_spills_only_where_it_is_told_to(quorate, tmp_path, monkeypatch):
    from cli.analytics import queries

    monkeypatch.setattr(
        queries, "_SETTINGS", queries._SETTINGS | {"memory_limit": "30MB", "threads": 1}
    )
    query = (
        "select count(m) n from (select md5(i::text) m from range(800000) t(i) order by m offset 1)"
    )
    assert "--spill-to DIR" in quorate("sql", query, code=1).err
    assert rows(quorate, query, "--spill-to=spill") == [{"n": 799_999}]
    assert not list((tmp_path / "spill").iterdir())


def test_one_folder_with_its_own_types_for_each_value(quorate, tmp_path):
    import pyarrow.parquet as pq

    items = [item("a", type="USER", x=1), item("b", type="../order", x="y"), item("c", type=7)]
    items += [item("d"), item("e", type={"NULL": True})]
    write_export(tmp_path, items)
    said = quorate("parquet", "things", "--out", "deep/out", "--split-by", "type")
    assert said.out == "deep/out: 5 items in 4 files\n"
    out = tmp_path / "deep/out"
    assert items_in(out) == items
    schemas = {file.parent.name: pq.read_schema(file) for file in out.glob("*/*.parquet")}
    assert schemas.keys() == {"USER", "%2E%2E%2Forder", "7", "~other"}
    assert (schemas["USER"].field("x").type, schemas["7"].names) == (
        "int64",
        ["pk", "type", "_types"],
    )
    assert schemas["%2E%2E%2Forder"].metadata[b"dynamodb.value"] == b"../order"
    assert out.stat().st_mode & 0o077 == 0


def test_a_split_by_an_id_or_by_a_misspelt_name_is_refused(quorate, tmp_path):
    write_export(tmp_path, [item(n) for n in range(300)])
    assert "more than 256 values" in quorate("parquet", "--out=o", "--split-by=pk", code=1).err
    assert "no item has" in quorate("parquet", "--out=o", "--split-by=PK", code=1).err
    assert not (tmp_path / "o").exists()


def test_an_empty_table_has_a_file_without_rows(quorate, tmp_path):
    write_export(tmp_path, [])
    assert quorate("parquet", "--out", "out").out == "out: 0 items in 1 file\n"
    assert items_in(tmp_path / "out") == []
    assert rows(quorate, "select count(*) n from things") == [{"n": 0}]


def test_thousands_of_names_and_the_deepest_nesting(quorate, tmp_path):
    deep = {"N": "9" * 38}
    for level in range(31):
        deep = {"L": [deep]} if level % 3 else {"M": {"m": deep}}
    items = [item(f"{n:05d}", **{f"a{n}": n}, m={"M": {f"k{n}": {"N": "1"}}}) for n in range(2000)]
    items += [item("y", deep=deep), item("z", deep=deep)]
    write_export(tmp_path, items)
    assert "are JSON in _extra" in quorate("parquet", "--out", "out").err
    assert items_in(tmp_path / "out") == items
    query = "select sum((_extra->>'a999')::int) a, count(m->'k5') k, count(deep) d from things"
    assert rows(quorate, query) == [{"a": 999, "k": 1, "d": 2}]


def test_memory_does_not_grow_with_the_table(quorate, tmp_path, monkeypatch):
    import pyarrow as pa

    from cli.analytics import files

    def cells_of(*arguments, real=files.cells_of):
        of_arrow.append(pa.total_allocated_bytes())
        return real(*arguments)

    of_arrow = []
    monkeypatch.setattr(files, "cells_of", cells_of)
    monkeypatch.setattr(files, "ROW_GROUP_BYTES", 500_000)
    monkeypatch.setattr(spool, "BUFFER_BYTES_MAX", 100_000)
    write_export(tmp_path, [], table="warm")
    write_export(tmp_path, [item(n, text="x" * 20_000) for n in range(1000)])
    quorate("parquet", "warm", "--out", "warm")
    tracemalloc.start()
    try:
        quorate("parquet", "things", "--out", "out")
        assert tracemalloc.get_traced_memory()[1] < 5_000_000  # a quarter of the items
    finally:
        tracemalloc.stop()
    assert max(of_arrow) - of_arrow[0] < 5_000_000


def test_a_failure_leaves_no_folder_and_none_is_written_over(quorate, tmp_path, monkeypatch):
    from cli.analytics import files

    write_export(tmp_path, [item("a", type="x"), item("b", type="y")])
    real = files.write_files

    def fill_the_disk(batches, layout, folder, about):
        if folder.name == "y":
            assert list(tmp_path.rglob("part-*"))
            assert not list(tmp_path.rglob("*.parquet")), "a crash now would leave these"
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(batches, layout, folder, about)

    monkeypatch.setattr(files, "write_files", fill_the_disk)
    assert "No space left" in quorate("parquet", "--out=out", "--split-by=type", code=1).err
    assert not (tmp_path / "out").exists()
    assert "exists: name a new folder" in quorate("parquet", "--out=AWSDynamoDB", code=1).err


def test_the_tables_of_a_query_are_found_or_named(quorate, tmp_path, monkeypatch):
    write_export(tmp_path, [item("a", n=1), item("b", n=2)], table="my-app.v1")
    write_export(tmp_path, [item("a", m=5)])
    write_export(tmp_path, [item("a", m=6)], table="Things", hour=11)
    query = """
        with recursive things as (from things), up(i) as (select 1 union select i + 1 from up where i < 2)
        select n, m from "my-app.v1" join things using (pk) where n in (from up) and pk <> '日本;'; -- the end
    """
    monkeypatch.setattr(sys, "stdin", io.StringIO(query))
    assert rows(quorate, "-") == [{"n": 1, "m": 5}]
    both = "select a.m + b.m as m from things a, {} b"
    assert "--table Things=NAME" in quorate("sql", both.format("Things"), code=1).err
    said = quorate("sql", both.format("other"), "--table=Things=other", "--csv")
    assert (said.out, "of different moments" in said.err) == ("m\n11\n", True)
    pivot = "pivot (select pk, m from things) on pk using sum(m)"
    assert "name each with --table" in quorate("sql", pivot, code=1).err
    assert rows(quorate, pivot, "--table=things") == [{"a": 5}]
    assert rows(
        quorate, "create macro f(x) as x + 1; select f(m) f from things;", "--table=things"
    ) == [{"f": 6}]
    assert rows(quorate, "describe things")[0]["column_type"] == "BIGINT"
    assert "name one of these tables" in quorate("parquet", "--out=out", code=1).err


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("selec 1", "Parser Error"),
        ("select nothing from things", "Binder Error"),
        ("select pk::int from things", "Conversion Error"),
        ("from missing", "no export of missing"),
        ("select '\udcff'", "utf-8"),
        *((each, "give one SELECT") for each in ("", "delete from things", "select 1; select 2")),
        ("load json; select 1", "give one SELECT"),
        ("from read_text('AWSDynamoDB/010-things/manifest-files.json')", "Permission Error"),
    ],
)
def test_a_wrong_query_is_explained(quorate, tmp_path, query, message):
    write_export(tmp_path, [item("\x1b[2J")])
    said = quorate("sql", query, "--json", code=1)
    assert message in said.err, said
    assert exact_json(said.out) == {"failure": said.err.rpartition("quorate: ")[2].strip()}
    assert said.err.replace("\n", "").isprintable()


def test_duckdb_can_fetch_no_extension(quorate):
    names = ["autoinstall_known_extensions", "autoload_known_extensions", "enable_external_access"]
    settings = ", ".join(f"current_setting('{name}') {name}" for name in names)
    found = rows(quorate, f"select {settings}, current_setting('lock_configuration') is_locked")
    assert found == [dict.fromkeys(names, False) | {"is_locked": True}]


@pytest.mark.needs("soffice")
@pytest.mark.parametrize("language", [ENGLISH, GERMAN])
def test_csv_is_the_same_after_a_spreadsheet_has_saved_it(
    quorate, tmp_path, tmp_path_factory, language
):
    pairs = list(zip([*ENDANGERED_TEXTS, *HARMLESS_TEXTS], cycle(NUMBERS)))
    write_export(tmp_path, [item(text, n={"N": number}) for text, number in pairs])
    said = quorate("sql", "select pk, n from things", "--csv")
    assert "changed to stay text in a spreadsheet" in said.err
    saved = opened_and_saved(said.out.encode(), tmp_path_factory.mktemp("sheet"), language)
    _, *lines = csv.reader(io.StringIO(saved.decode()))
    found = {text.removeprefix("'"): Decimal(number.removeprefix("'")) for text, number in lines}
    assert found == {text: Decimal(number) for text, number in pairs}


def test_duckdbs_other_types_are_printed_whole(quorate):
    query = "select to_timestamp(0) t, interval 1 month i, 0.50::decimal(2, 2) d, to_json(0.12345678901234567891) j"
    assert quorate("sql", query, "--csv").out.splitlines()[1].split(",") == [
        *("1970-01-01 00:00:00+00", "1 month", "0.50", "'0.12345678901234567891"),
    ]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_temporary_files_are_unreadable_and_go_at_a_signal(tmp_path, number):
    require_extra()
    write_export(tmp_path, [item("a", secret="open sesame")])
    (temporary := tmp_path / "temporary").mkdir()
    spill = tmp_path / "spill"
    endless = "select sum(hash(i, pk)) from things, range(1000000000000000) t(i)"
    # The tests may run under nohup.
    main = "import runpy, signal as s; s.signal(s.SIGHUP, s.SIG_DFL); runpy.run_module('admin', {}, '__main__')"
    flags = [f"--from-export={tmp_path}", "--unfiltered", f"--spill-to={spill}"]
    with subprocess.Popen(
        [sys.executable, "-c", main, "sql", endless, *flags],
        cwd=ROOT,
        env={**os.environ, "TMPDIR": str(temporary)},
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:

        def stored():
            with suppress(FileNotFoundError):  # a file was closed meanwhile
                opened = Path(f"/proc/{process.pid}/fd").iterdir()
                return [x.read_bytes() for x in opened if x.readlink().is_relative_to(temporary)]

        try:
            assert "1 item as of" in process.stderr.readline()
            # The spool is closed, and the rows for the query are there.
            wait_until(lambda: len(found := stored() or ()) == 1 and found[0], 60, "the rows")
            assert not re.search(b"secret|sesame", stored()[0])
            assert not list(temporary.iterdir())
            assert [each.stat().st_mode & 0o077 for each in spill.iterdir()] == [0]
            os.killpg(process.pid, number)
            assert process.wait(60) == (-number if number == signal.SIGKILL else 130)
            if number != signal.SIGKILL:
                assert not list(spill.iterdir())
            # The pipe ends with the process that removes the folder.
            said = process.stderr.read()
            assert said.endswith("quorate: interrupted\n") == (number != signal.SIGKILL)
        finally:
            process.kill()
    assert not [*temporary.iterdir(), *spill.iterdir()]


def test_unfinished_parquet_files_go_after_sigkill(tmp_path):
    require_extra()
    write_export(tmp_path, [item("a")])
    main = """
import os, runpy, signal
from cli.analytics import folders
folders.publish = lambda _, files, __: (print(files[0].exists(), flush=True), os.kill(os.getpid(), signal.SIGKILL))
runpy.run_module('admin', {}, '__main__')
"""
    flags = [f"--from-export={tmp_path}", "--unfiltered", f"--out={tmp_path}/below/out"]
    done = subprocess.run(
        [sys.executable, "-c", main, "parquet", *flags], cwd=ROOT, capture_output=True
    )
    assert (done.returncode, done.stdout) == (-signal.SIGKILL, b"True\n")
    assert not list((tmp_path / "below").iterdir())


@pytest.mark.parametrize(
    "query",
    ["SHOW TABLES", "show all tables", "from information_schema.tables", "from duckdb_views()"],
)
def test_a_list_of_tables_is_refused_unless_some_are_named(quorate, tmp_path, query):
    write_export(tmp_path, random_items(0, 1))
    assert (
        "sees only the tables" in exact_json(quorate("sql", query, "--json", code=1).out)["failure"]
    )
    assert "things" in quorate("sql", query, "--table=things", "--json").out


def test_show_describes_a_table(quorate, tmp_path):
    write_export(tmp_path, random_items(0, 1))
    assert rows(quorate, "show things") == rows(quorate, "describe things")


def test_a_filtered_export_does_not_stand_for_its_table(quorate, tmp_path, capsys):
    write_export(tmp_path, [item("a"), item("b")])
    part = write_export(tmp_path, [item("a")], hour=11, hasFilter=True)
    query = "select count(*) n from things"
    assert "011-things has a filter" in quorate("sql", query, code=1).err
    assert cli.main(["sql", query, "--csv", f"--from-export={part}"]) == 0
    assert capsys.readouterr().out == "n\n1\n"


@pytest.mark.parametrize(
    "command", [("sql", "select count(*) from things"), ("parquet", "--out=out")]
)
def test_an_export_without_a_mark_is_whole_only_by_the_users_word(
    quorate, tmp_path, capsys, command
):
    export = write_export(tmp_path, [item("a")])
    for place in (tmp_path, export):
        assert cli.main([*command, f"--from-export={place}"]) == 1
        said = capsys.readouterr()
        assert (said.out, "give --unfiltered" in said.err) == ("", True)
    assert not (tmp_path / "out").exists()
    quorate(*command)
