"""`quorate sql` converts only the columns that a query reads, and answers as if it had converted all."""

import pytest

from cli import main as cli
from cli.analytics.plans import columns_read
from tests.integration.cli.analytics.exports import item, write_export
from tests.integration.cli.analytics.parquet import require_extra

ALL = None
THINGS = [
    item(
        f"k{n}",
        a=n,
        b=n % 2,
        Upper=n * 7,
        name="lower",
        Name="upper",
        place={"M": {"city": {"S": f"c{n}"}, "a": {"N": "0.5"}}},
        sizes={"L": [{"N": str(n)}, {"NULL": True}]},
        mixed=n or "none",
        **{"x" * 256: n},
    )
    for n in range(3)
]
OTHERS = [item(f"k{n}", b=n, c=n + 10) for n in range(2)]


@pytest.fixture
def sql(tmp_path, capsys, monkeypatch):
    """Runs a query in both ways, compares all that they print, and returns the converted columns of `things`."""
    require_extra()
    from cli.analytics import files, queries

    write_export(tmp_path, THINGS)
    write_export(tmp_path, OTHERS, table="others")
    converted = set()

    def cells_of(items, layout, only, real=files.cells_of):
        cells = real(items, layout, only)
        converted.update(cells.fields if "a" in layout.columns else ())
        return cells

    def printed(text, flags):
        converted.clear()
        tables = ["--table=things=t", "--table=others=o", *flags]
        return cli.main(
            ["sql", text, *tables, f"--from-export={tmp_path}", "--unfiltered"]
        ), capsys.readouterr()

    def run(text, *flags, code=0):
        outcome, some = printed(text, flags), set(converted)
        monkeypatch.setattr(queries.Query, "columns_read", lambda *_: ALL)
        assert (outcome, outcome[0]) == (printed(text, flags), code)
        assert len(converted) == len(THINGS[0]) + 1
        return ALL if some == converted else " ".join(sorted(some))

    monkeypatch.setattr(files, "cells_of", cells_of)
    return run


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select count(*) from t", ""),
        ("select b, sum(a) from t where pk <> 'k0' group by all order by 1", "a b pk"),
        ("select UPPER, T.A from T order by 1", "Upper a"),
        ("select name_1, NAME_2 from t", "Name_1 name_2"),
        ("select place.a, unnest(place) from t order by place.city", "place"),
        ("select mixed->>'$' from t order by pk", "mixed pk"),
        ("select columns('^[ab]$') from t order by all", "a b"),
        ("select columns(lambda n: n like 'Up%') from t order by all", "Upper"),
        ("select x, y from t u(x, y) order by all", "Name_1 Upper"),
        ("select c from t join o using (b) order by 1", "b"),
        ("select sum(s) from t, unnest(sizes) u(s), range(2)", "sizes"),
        ("select c from o where exists (select 1 from t where a = c - 10) order by 1", "a"),
        ("with u as (select a from t) select * from u union select c from o order by 1", "a"),
        ("with recursive u(n) as (select 0 union select a from t, u where a = n + 1) from u", "a"),
        ("select rank() over (order by a) r from t qualify b = 0 order by r", "a b"),
        ("create view v as select a from t; select max(a) from v", "a"),
        ("create macro m() as (select max(b) from t); select m()", "b"),
        ("select max(x) from query('select ' || 'a x from t')", "a"),
        ("from t order by pk", ALL),
        ("select * exclude (a) from t order by pk", ALL),
        ("select columns(*) from t order by pk", ALL),
        ("select t from t order by pk", ALL),
        ("select to_json(u) from t u order by pk", ALL),
        ("select count(*) from t natural join o", ALL),
        ("with u as (from t) select a from u order by 1", ALL),
        ("select _types from t order by pk", ALL),
        ("select _extra from t order by pk", ALL),
        ('select pk, "0" from (pivot t on b in (0) using sum(a)) order by 1', ALL),
        ("select value from (unpivot t on a, b into name n value value) order by 1", ALL),
        ("describe t", ALL),
        ("select sum(#8) from o, t", ALL),
        ("select sum(h) from (o cross join t) u(a, b, c, d, e, f, g, h)", ALL),
        ("create table u as select a from t; select max(a) from u", ALL),
        ("select count(*) from t, duckdb_keywords() where a = 1", ALL),
        (
            "select count(*) from t u(rowid) where exists (select 1 from o where rowid::text = 'upper')",
            ALL,
        ),
    ],
)
def test_the_answer_is_that_of_all_columns(sql, query, expected):
    assert sql(query) == expected


def test_a_table_with_two_names_has_the_columns_of_both(sql):
    assert sql("select sum(t.a), sum(again.b) from t, again", "--table=things=Again") == "a b"


@pytest.mark.parametrize(
    "query", ["select nothing from t", "select max(mixed) from t", "summarize t", "pivot t on b"]
)
def test_a_refusal_is_that_of_all_columns(sql, query):
    sql(query, code=1)


SCAN = {
    "type": "LOGICAL_GET",
    "qname": {"path": ["seq_scan"]},
    "function_data": {"catalog": "temp", "table": "t"},
    "names": ["a", "b"],
    "column_indexes": [{"index": 1}],
}


@pytest.mark.parametrize(
    "unknown",
    [
        {"type": "LOGICAL_NEW"},
        {"type": "LOGICAL_GET"},
        SCAN | {"qname": {"path": ["new_scan"]}},
        SCAN | {"column_indexes": [{"index": 2}]},
        SCAN | {"column_indexes": [{"field": "a"}]},
        SCAN | {"column_indexes": None},
    ],
)
def test_anything_unknown_in_a_plan_may_read_all(unknown):
    known = {"type": "LOGICAL_FILTER", "children": [SCAN]}
    assert columns_read([known]) == {"t": {"b"}}
    assert columns_read([known | {"children": [SCAN, unknown]}]) is ALL
    assert columns_read([known, None]) is ALL
