"""What `quorate sql` prints, and what `quorate rewind` makes of it as a file of keys."""

import json

import pytest

from cli.analytics.printing import Result, ResultColumn, as_csv, as_json
from cli.base.failures import CommandFailed
from cli.client.keys import parse_key_value
from cli.rewinding.key_files import read_keys, read_whole_keys

KEYS = ["+4915112345678", "-NxAbC123", "@home", "red, green", "two\nlines ", "ü"]
NUMBER = "12345678901234567890.123456789012345678"


def result():
    return Result([ResultColumn("pk")], ([cell] for cell in (*map(json.dumps, KEYS), NUMBER)))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_json_of_a_query_gives_the_exact_keys(tmp_path, encoding):
    (file := tmp_path / "keys").write_text("".join(as_json(result())), encoding)
    assert read_keys(file) == [*KEYS, NUMBER]


def test_cells_that_csv_has_changed_are_refused(tmp_path):
    said = []
    (file := tmp_path / "keys").write_text("".join(as_csv(result(), said.append)), "utf-8")
    with pytest.raises(CommandFailed, match=r"'\+4915112345678"):
        read_keys(file)
    assert said[0].startswith("4 cells changed")


@pytest.mark.parametrize("kind", "SN")
@pytest.mark.parametrize(
    ("line", "cause"), [("'007", "quotes or blanks"), ("1.23456789012346E+018", "has rounded")]
)
def test_a_line_with_the_traces_of_a_spreadsheet_is_refused(tmp_path, kind, line, cause):
    (file := tmp_path / "keys").write_text(f"7\n{line}\n")
    with pytest.raises(CommandFailed, match=cause):
        read_keys(file, kind)
    file.write_text(json.dumps([{"pk": line}]))
    assert read_keys(file, kind) == [line]


@pytest.mark.parametrize(
    "text",
    [
        "[\n]\n",
        '[{"pk": "a"},',
        '[{"pk": "a", "sk": 1}]',
        '[{"pk": null}]',
        '{"failure": "no such table"}',
        '// keys\n[{"pk": "a"}]',
    ],
)
def test_a_result_that_is_empty_cut_off_or_no_column_of_keys_is_refused(tmp_path, text):
    (file := tmp_path / "keys").write_text(text)
    with pytest.raises(CommandFailed, match="--partition-keys-from"):
        read_keys(file)


@pytest.mark.parametrize(("kind", "value"), [("N", "1234"), ("B", "1234"), ("S", "\t1234 ")])
def test_blanks_around_a_key_are_suspect_only_in_a_string(tmp_path, kind, value):
    assert parse_key_value("\t1234 ", "pk", kind) == {kind: value}
    (file := tmp_path / "keys").write_text("\t1234 \n \n")
    if kind == "S":
        with pytest.raises(CommandFailed, match="quotes or blanks"):
            read_keys(file, kind)
    else:
        assert read_keys(file, kind) == [value]


TYPES = {"pk": "S", "sk": "N"}


@pytest.mark.parametrize("form", [as_json, as_csv])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_whole_keys_come_exactly_from_both_outputs_of_a_query(tmp_path, form, encoding):
    texts = [*KEYS, "007", "'007", "2026-12-24", "1.23457E+17", " a", 'say "a"', "pk"]
    keys = [(text, number) for text in texts for number in ("1.125", "-7", NUMBER)]
    columns = [ResultColumn(name) for name in ("total", "sk", "pk")]
    rows = ([None, number, json.dumps(text)] for text, number in keys)
    (file := tmp_path / "keys").write_text("".join(form(Result(columns, rows))), encoding)
    assert read_whole_keys(file, TYPES) == [{"pk": {"S": a}, "sk": {"N": b}} for a, b in keys]


@pytest.mark.parametrize(
    "text",
    [
        "pk;sk;note\r\n'007;1.234,5;\r\n;;\r\n",
        'sep=,\npk,sk\n007,"1,234.50"',
        "pk\tsk\n007\t1234.5\n",
        '[{"pk": {"S": "007"}, "sk": {"N": "1234.50"}}]',
    ],
)
def test_whole_keys_as_spreadsheets_save_them_and_with_types(tmp_path, text):
    (file := tmp_path / "keys").write_text(text, "utf-8-sig")
    assert read_whole_keys(file, TYPES) == [{"pk": {"S": "007"}, "sk": {"N": "1234.5"}}]


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "has no keys"),
        (b"[\n]\n", "has no keys"),
        (b"pk,sk\n", "has no keys"),
        (b"a,1\nb,2\n", "the header lacks a part of the key"),
        (b"pk\na\n", "the header lacks a part of the key"),
        (b"pk,sk\na,1\nb,\n", "line 3 lacks a part of the key"),
        (b"pk,sk\n1.23457E+17,1\n", "line 2: .* has rounded"),
        (b"pk;sk\na;1.250\n", "ambiguous"),
        (b"pk,sk\n\xfc,1\n", "Windows-1252"),
        (b"pk  sk\n--  --\na    1\n", "the flag --json"),
        (b'[{"pk": "a"}]', "row 1 lacks a part of the key"),
        (b'[{"pk": "a", "sk": null}]', "sk has the type N"),
        (b'[{"pk": "a", "sk": 1},', "Expecting value"),
    ],
)
def test_a_file_that_may_not_have_the_meant_keys_is_refused(tmp_path, content, reason):
    (file := tmp_path / "keys").write_bytes(content)
    with pytest.raises(CommandFailed, match=f"--keys-from.*{reason}"):
        read_whole_keys(file, TYPES)


def test_a_binary_column_is_base64_unless_it_has_the_escapes_of_a_query(tmp_path):
    (file := tmp_path / "keys").write_text("pk,sk\nabcd,abcd\nAQ==,\\x01\n")
    assert read_whole_keys(file, {"pk": "B", "sk": "B"}) == [
        {"pk": {"B": "abcd"}, "sk": {"B": "YWJjZA=="}},
        {"pk": {"B": "AQ=="}, "sk": {"B": "AQ=="}},
    ]
