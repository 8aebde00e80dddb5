"""What `quorate sql` prints, and what `quorate rewind --partition-keys-from` makes of it."""

import json

import pytest

from cli.analytics.printing import Result, ResultColumn, as_csv, as_json
from cli.base.failures import CommandFailed
from cli.client.keys import parse_key_value
from cli.rewinding.key_files import read_keys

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
