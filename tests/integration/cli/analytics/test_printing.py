"""A result as a table, CSV and JSON."""

import csv
import io
import json

import pytest

from cli.analytics.printing import Result, ResultColumn, as_csv, as_json, as_table

HOSTILE = "\x1b[2J\x9b\x07\rnan"


def shown(printer, names, *rows):
    return "".join(printer(Result([ResultColumn(name) for name in names], iter(rows))))


def text(value):
    return json.dumps(value, ensure_ascii=False)


def test_a_table_lines_up_numbers_and_wide_characters():
    rows = [text("日本"), "-.5"], [text("a"), "9" * 8], [None, None]
    assert shown(as_table, ["k", "n"], *rows).splitlines() == [
        "k            n",
        "----  --------",
        "日本      -0.5",
        "a     99999999",
        "NULL      NULL",
    ]


@pytest.mark.parametrize("printer", [as_table, as_csv, as_json])
def test_no_name_or_text_controls_a_terminal(printer):
    printed = shown(printer, [HOSTILE, "list"], [text(HOSTILE), text([HOSTILE])])
    assert printed.replace("\n", "").isprintable()


def test_csv_has_no_formulas_and_tells_null_from_empty_text():
    formulas = ["=1+1", "+1", "-1+1", "@SUM(A1)", " =1", "\t1", "＝1", "-1.5"]
    kept = ['a,"b"\nc', "x;=1", "a\xa0b"]
    printed = shown(as_csv, ["=name"], *([text(each)] for each in formulas + kept))
    fields = [row[0] for row in csv.reader(io.StringIO(printed))]
    assert fields == [f"'{each}" for each in ("=name", *formulas)] + kept
    assert '"x;=1"' in printed
    assert shown(as_csv, "abc", [None, '""', "-2"]) == 'a,b,c\n,"",-2\n'


def test_json_is_strict_and_exact():
    row = ["." + "9" * 38, '{ "a":\n[NaN, -Infinity] }', text(HOSTILE), None]
    printed = shown(as_json, ["n", "x", "x", "none"], row)
    assert json.loads(printed, parse_float=str, parse_constant=pytest.fail) == [
        {"n": "0." + "9" * 38, "x_1": {"a": ["NaN", "-Infinity"]}, "x_2": HOSTILE, "none": None}
    ]
    assert json.loads(shown(as_json, ["n"])) == []


def test_json_of_a_query_that_fails_halfway_is_not_closed():
    def rows():
        yield ["1"]
        raise OSError

    printed = []
    with pytest.raises(OSError):
        printed.extend(as_json(Result([ResultColumn("n")], rows())))
    assert "".join(printed) == '[\n{"n": 1}'


def test_csv_guards_only_what_a_spreadsheet_would_change():
    def printed(cell, **kind):
        return "".join(as_csv(Result([ResultColumn("a", **kind)], iter([[cell]]))))[2:-1]

    for cell in ("true", "7", "9" * 15, "0." + "9" * 15, "1.5" + "0" * 20, "[1]"):
        assert printed(cell) == cell
    for cell in ("9" * 16, "0." + "9" * 16, "-Infinity"):
        assert printed(cell) == f"'{cell}"
    assert printed("0." + "3" * 16, has_floats=True) == "0." + "3" * 16
    assert printed(text("2027-01-05"), is_time=True) == "2027-01-05"
    assert printed(text("2027-01-05")) == "'2027-01-05"
    assert printed(text("-infinity"), is_time=True) == "'-infinity"
