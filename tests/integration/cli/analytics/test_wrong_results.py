"""`quorate sql` gives the right result or fails, also where numbers are text or JSON."""

from contextlib import closing
from decimal import Decimal

import pytest

from cli.analytics.columns import choose_layout
from cli.analytics.failures import AnalysisFailed
from cli.analytics.spool import SealedFile
from tests.integration.cli.analytics.exports import item
from tests.integration.cli.analytics.parquet import exact_json, require_extra

THIRD = "0." + "3" * 28
TOTALS = {"a": THIRD, "b": "9", "c": "100", "d": "25000000000"}


def _item(key, total):
    number, text = {"N": total}, {"S": key}
    return item(
        key,
        total=number,
        mixed={"S": "n/a"} if key == "a" else number,
        place={"M": {"far": number, "city": text}},
        sizes={"L": [number]},
        prices={"M": {f"{key}{n}": number for n in range(20)} | {"EUR": number}},
        names={"M": {f"{key}{n}": text for n in range(20)} | {"de": text}},
        n=len(total),
        half={"N": "0.5"},
        huge={"N": "9" * 38},
        code="5.4",
    )


ITEMS = [_item(*each) for each in TOTALS.items()]


def run(text, items=ITEMS):
    require_extra()
    from cli.analytics.files import SealedTable
    from cli.analytics.queries import Query

    layout = choose_layout(lambda _: [items], {})
    with closing(SealedFile(None)) as file, closing(Query(text, None)) as query:
        query.add_table("t", SealedTable([items[:1], items[1:]], layout, file), layout)
        return [row[0] and exact_json(row[0]) for row in query.run().rows]


@pytest.mark.parametrize(
    "query",
    [
        *(
            f"select pk from t order by {each} desc"
            for each in ("total", "mixed", "place.far", "place", "sizes[1]", "sizes", "prices.EUR")
        ),
        *(
            f"select max({each}) from t"
            for each in ("total", "mixed->>'$'", "prices->>'EUR'", "coalesce(total, '0')")
        ),
        "select max(json_extract_string(prices, 'EUR')) from t",
        "select total, pk from t order by 1",
        "select total from t order by all",
        "with u as (select total as x from t) select min(x) from u",
        "select min(x) from t, unnest(sizes) u(x)",
        "select min(total) over () from t",
        "select rank() over (order by total) from t",
        "select list(pk order by total) from t",
        "select distinct on (n) pk from t order by n, total",
        "select arg_max(pk, total) from t",
        "select median(total) from t",
        "select greatest(total, '5') from t",
        "select list_sort(list(total)) from t",
        "select list_max(list(total)) from t",
        "select pk from t where total > '50'",
        "select pk from t where total between '1' and '50'",
        "select pk from t where total > code",
        "select pk from t where total > (select total from t where pk = 'b')",
        "select pk from t where total >= all (select total from t)",
        "select a.pk from t a join t b on a.total < b.total",
        "select a.pk from t a asof join t b on a.total >= b.total",
        "select max(x) from (select total x from t union all select code from t)",
        "create view v as from t order by total; select pk from v",
        "create table u as select max(total) from t; from u",
        "create macro top(x) as max(x); select top(total) from t",
        "pivot t on pk in ('a') using max(total) group by n",
        "summarize t",
    ],
)
def test_numbers_are_never_ordered_as_text(query):
    with pytest.raises(AnalysisFailed, match="9 comes after 100"):
        run(query)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("select pk from t where total = 0", "would round it"),
        ("select pk from t where total in (0, 9)", "would round it"),
        ("select pk from t where (prices->'EUR') = 0", "would round it"),
        ("select pk from t where code = 5", "would round it"),
        ("select a.pk from t a join t b on a.total = b.n", "would round it"),
        ("select coalesce(half, huge) from t", "more than 38 digits"),
        ("select half from t union select huge from t", "more than 38 digits"),
        ("select median(half) from t", "cut to their places"),
        ("select sum(total) from t", "No function matches"),
        ("pivot t on pk using max(total)", "list its values"),
    ],
)
def test_nothing_is_rounded_unasked(query, message):
    with pytest.raises(AnalysisFailed, match=message):
        run(query)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select total from t order by pk", [*TOTALS.values()]),
        ("select pk from t order by total::double desc", [*"dcba"]),
        ("select pk from t order by total::varchar desc", [*"bdca"]),
        ("select pk from t where cast(total as decimal(38, 2)) > 50 order by pk", [*"cd"]),
        ("select max(try_cast(mixed->>'$' as decimal(20, 2))) from t", [25_000_000_000]),
        ("select max((prices->>'EUR')::double) from t", [25_000_000_000]),
        ("select count(distinct total) from t where total is not null", [4]),
        ("select count(*) from t a join t b using (total)", [4]),
        ("select pk from t where total = '100'", ["c"]),
        ("select pk from t where (mixed->>'$') = 'n/a'", ["a"]),
        ("select arg_max(total, pk) from t", ["25000000000"]),
        ("select max(place.city) from t", ["d"]),
        ("select max(names->>'de') from t", ["d"]),
        ("select names.de from t where pk = 'a'", ["a"]),
        ("select pk from t order by _types->>'mixed', pk limit 1", ["a"]),
        ("select coalesce(half, n) + n from t where n = '1'", [Decimal("1.5")]),
        ("select median(half::double) from t", [Decimal("0.5")]),
        (
            "create view v as select total::decimal(20, 0) x from t; select max(x) from v",
            [25_000_000_000],
        ),
        (
            "create macro whole(x) as try_cast(x as bigint); select max(whole(total)) from t",
            [25_000_000_000],
        ),
        ("select pk from t where pk = 'b' and 'é' <> pk and total::bigint = 9", ["b"]),
        ("select count(*) from (describe t)", [12]),
    ],
)
def test_what_is_right_is_answered(query, expected):
    assert run(query) == expected


def test_numbers_that_just_fit_a_decimal_are_sorted():
    fitting = [item("a", x={"N": THIRD}), item("b", x=9), item("c", x=10**10 - 1)]
    assert run("select pk from t order by x desc", fitting) == [*"cba"]
    assert run("summarize t", fitting[:2]) == ["pk", "x", "_types"]
    with pytest.raises(AnalysisFailed, match="x can have"):
        run("select pk from t order by x desc", [*fitting, item("d", x=10**10)])
