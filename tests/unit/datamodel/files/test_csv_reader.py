"""CSV as DynamoDB documents it, and as spreadsheets write it."""

import gzip
from decimal import Decimal

import pytest

from datamodel.files import csv_reader
from datamodel.files.reading import PIECE_BYTES, ObjectReader
from datamodel.files.records import Layout, Record
from tests.support.spreadsheets import ENDANGERED_TEXTS, HARMLESS_TEXTS, NOT_ROUNDED, ROUNDED
from tests.unit.datamodel.files.saved_csv import HEADERS, ONE_READING

PLAIN = 'id,name,price,day\n1,Müller,"1.234,50",01.02.2024\n-2,"a ""b""\nc",,\n'
SEMICOLONS = 'id;name;price;day\n1;Müller;1.234,50;01.02.2024\n-2;"a ""b""\nc";;\n'
ITEMS = [
    {
        "id": {"N": "1"},
        "name": {"S": "Müller"},
        "price": {"S": "1.234,50"},
        "day": {"S": "01.02.2024"},
    },
    {"id": {"N": "-2"}, "name": {"S": 'a "b"\nc'}},
]


def read(data, **options):
    """Line and item, or line and reason, of each row. Pieces of any size must give the same."""
    data = data if type(data) is bytes else data.encode()
    layout = Layout(
        "CSV",
        key_names=("id",),
        key_types={"id": "N", "bin": "B", "rank": "N", "text": "S"},
        **options,
    )
    whole, *others = (
        [entry for batch in ObjectReader(layout, size).feed(data, True) for entry in batch]
        for size in (PIECE_BYTES, 12, 13, 17)
    )
    assert others == [whole] * 3
    return [(each.line, each.item if type(each) is Record else each.reason) for each in whole]


def numbers(delimiter, *texts):
    """The key, or the reason, of each row of a file with these keys."""
    rows = "".join(f'"{text}"{delimiter}x\n' for text in texts)
    found = [each for _, each in read(f"id{delimiter}a\n{rows}")]
    return [each if type(each) is str else each["id"]["N"] for each in found]


@pytest.mark.parametrize(
    ("data", "options"),
    [
        (PLAIN, {}),
        (PLAIN.rstrip(), {}),
        (PLAIN.replace("id,", " id ,"), {}),
        (PLAIN + "\x1a", {}),
        *((PLAIN.encode(name), {}) for name in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")),
        (SEMICOLONS, {}),
        (SEMICOLONS, {"delimiter": ";"}),
        ("\ufeffsep=;\r\n" + SEMICOLONS, {}),
        ("sep=;\n" + SEMICOLONS, {"delimiter": ";"}),
        (SEMICOLONS.replace(";", "\t").encode("utf-16"), {}),
        (SEMICOLONS.replace(";", "|"), {}),
        (SEMICOLONS.replace(";", " "), {"delimiter": " "}),
        (SEMICOLONS.replace("id;name", '"id";"name"'), {}),
        ("\n;;;\n" + SEMICOLONS.replace("2024\n", '2024\n\n;;;\n  \n"";""\n') + ";;;\n", {}),
        (SEMICOLONS.replace("day\n", "day;;\n").replace("2024\n", "2024;;;\n"), {}),
        (PLAIN.replace("\n1,", "\n +1 ,").replace("-2", "\u22122"), {}),
        ("\ufeff" + PLAIN.partition("\n")[2], {"header": ("id", "name", "price", "day")}),
    ],
)
def test_spellings_of_one_table(data, options):
    assert [item for _, item in read(data, **options)] == ITEMS


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_lines_are_counted_and_line_ends_in_quotes_stay(end):
    text = 'id,a\n1,"x\n\ny"\n\n2, z \n'.replace("\n", end)
    assert read(text) == [
        (2, {"id": {"N": "1"}, "a": {"S": f"x{end}{end}y"}}),
        (6, {"id": {"N": "2"}, "a": {"S": " z "}}),
    ]


def test_keys_of_indexes_have_their_types():
    assert read("id,bin,rank,other\n1,AAE=,007,007\n2,, ,\n") == [
        (2, {"id": {"N": "1"}, "bin": {"B": "AAE="}, "rank": {"N": "7"}, "other": {"S": "007"}}),
        (3, {"id": {"N": "2"}}),
    ]


@pytest.mark.parametrize(
    ("row", "cause"),
    [
        (b'2,5" disk,', "A quote stands inside a field"),
        (b'2,"a\\"b",', "A quote stands inside a field"),
        (b'2,"never closed,', "is not closed"),
        (b"2,a,,b", "has 4 fields, but the header has 3. Put fields that contain ',' in quotes"),
        (b"2,a", "has 2 fields, but the header has 3"),
        (
            b"two,a,",
            "numeric value: 'two'. Write it like -1234.5, or define the key with type S (column 'id')",
        ),
        (b'"1,234",a,', "'1,234' is ambiguous: write 1234 if"),
        (b"2,a,!", "'!' of a binary key is not base64 (column 'bin')"),
        (b"2,M\xfcller,", "0xFC suggests Windows-1252"),
        (b"id,a,bin", "repeats the header"),
    ],
)
def test_a_bad_row_is_named_and_the_next_is_read(row, cause):
    first, (line, reason), last = read(b"id,a,bin\n1,,\n" + row + b"\n3,,\n")
    assert (first, line, last) == ((2, {"id": {"N": "1"}}), 3, (4, {"id": {"N": "3"}}))
    assert cause in reason


def test_rows_that_a_stray_quote_swallows_are_named():
    (line, reason), last = read('id,a\n1,"x\n2,y\n3,"z"\n4,\n')
    assert (line, last) == (2, (5, {"id": {"N": "4"}}))
    assert reason.endswith("(the row goes on to line 4)")


@pytest.mark.parametrize(
    ("header", "options", "cause"),
    [
        (
            "id;a\n",
            {"delimiter": ","},
            "Its delimiter is ';', not ','. Give ';' as InputFormatOptions",
        ),
        (
            "ID;a\n",
            {},
            "Missing the key id in the item. The header in line 1 has no such column, only 'ID;a'",
        ),
        ("Prices of May\n", {}, "Remove lines above the header"),
        ("id; text;a\n", {}, "a blank before the key column ' text'"),
        ("id;id\n", {}, "has the column 'id' twice"),
        ("id;a; a\n", {}, "has the column 'a' twice"),
        ("id\n", {"delimiter": ";"}, "has 2 fields, but the header has 1"),
        ("", {"header": ("id", "a")}, "The row's delimiter seems to be ';'"),
    ],
)
def test_a_header_that_does_not_fit_is_the_reason_of_every_row(header, options, cause):
    reasons = [reason for _, reason in read(header + "1;2\n3;4\n", **options)]
    assert [cause in reason for reason in reasons] == [True, True]


def test_lines_above_the_header_are_faults_and_the_table_is_read():
    title, *rows = read("Prices, in euros;;;\n;;;\n" + SEMICOLONS)
    assert title == (1, "The line stands above the header in line 3. Remove it.")
    assert rows == list(zip((4, 5), ITEMS, strict=True))


def test_a_file_without_rows_is_a_fault_only_if_it_is_no_table():
    assert read("id,a\n") == read("") == []
    ((_, reason),) = read('{"Item":{"id":{"N":"1"}}}')
    assert "looks like JSON or Ion" in reason


def test_a_separator_line_against_the_request_is_named():
    ((_, reason),) = read("sep=;\n" + SEMICOLONS, delimiter=",")
    assert "names ';' as its delimiter" in reason


@pytest.mark.parametrize(
    ("text", "number"),
    [
        (" +5\u00a0", "5"),
        ("1.5E+3", "1500"),
        ("-1,5", "-1.5"),
        ("0,123", "0.123"),
        ("0.123", "0.123"),
        ("1234,567", "1234.567"),
        ("1.2340", "1.234"),
        ("1.234,5", "1234.5"),
        ("1,234.5", "1234.5"),
        ("1.234.567", "1234567"),
        ("1\u202f234,567", "1234.567"),
        ("1'234", "1234"),
    ],
)
def test_numbers_with_one_meaning(text, number):
    assert numbers(";", text) == numbers(",", text) == [number]


@pytest.mark.parametrize(
    "text",
    [
        "1,234",
        "-12.500",
        "01.02.2024",
        "1,23,4",
        "1.234.5",
        "5-",
        "12 €",
        "1,2E+11",
        "NaN",
        "1_000",
    ],
)
def test_numbers_are_never_guessed(text):
    (reason,) = numbers(";", text)
    assert "write" in reason.lower()


def in_column(name, text):
    """The attribute that a field gives, or the reason."""
    ((_, found),) = read(f'id,{name}\n1,"{text}"\n')
    return found if type(found) is str else found[name]


def test_a_key_that_a_spreadsheet_has_rounded_is_refused():
    for text in ROUNDED:
        assert "a spreadsheet has rounded" in in_column("rank", text)
        assert "a spreadsheet has rounded" in in_column("text", text)
        assert in_column("note", text) == {"S": text}
    for text in NOT_ROUNDED:
        assert in_column("rank", text) == {"N": f"{Decimal(text):f}"}
        assert in_column("text", text) == {"S": text}


def test_a_key_with_an_apostrophe_for_a_spreadsheet_is_refused():
    assert "apostrophe" in in_column("rank", "'1234567890123456789")
    for text in ENDANGERED_TEXTS:
        assert "apostrophe" in in_column("text", f"'{text}")
        assert in_column("note", f"'{text}") == {"S": f"'{text}"}
    for text in HARMLESS_TEXTS:
        assert in_column("text", f"'{text}") == {"S": f"'{text}"}


def test_a_point_is_a_decimal_point_unless_something_speaks_against_it():
    assert numbers(",", "1.234", "7") == numbers("\t", "1.234", "7") == ["1.234", "7"]


@pytest.mark.parametrize("delimiter", ",;\t|")
@pytest.mark.parametrize(("texts", "wanted"), ONE_READING)
def test_the_numbers_of_a_file_have_one_reading(delimiter, texts, wanted):
    assert numbers(delimiter, *texts) == wanted
    assert numbers(delimiter, *texts[::-1]) == wanted[::-1]


def test_all_numeric_columns_share_the_reading():
    assert read("id\trank\n1.250\t0,5\n") == [(2, {"id": {"N": "1250"}, "rank": {"N": "0.5"}})]


def test_a_number_against_the_reading_is_a_fault():
    first, reason, last = numbers("\t", "1.5", "2,5", "1.250")
    assert (first, last) == ("1.5", "1.25")
    assert (
        "'2,5' needs a decimal comma, but '1.5' in line 2 was read with a decimal point" in reason
    )


@pytest.mark.parametrize("rows", ["1.250\t3,50", "1\t3,50\n1.250\tx", "1,250\tx\n1.250\tx"])
def test_a_comma_in_another_number_makes_a_point_ambiguous(rows):
    assert "'1.250' is ambiguous" in read(f"id\ta\n{rows}\n")[-1][1]


@pytest.mark.parametrize("limit", ["LOOKAHEAD_ROWS", "LOOKAHEAD_CHARACTERS"])
def test_a_decimal_comma_that_comes_too_late_is_a_fault(monkeypatch, limit):
    monkeypatch.setattr(csv_reader, limit, 10)
    *early, reason = numbers("\t", "1.250", *"123456789", "2.500,5")
    assert early == ["1.25", *"123456789"]
    assert "but '1.250' in line 2 was read with a decimal point" in reason


def test_rows_that_wait_for_the_reading_keep_their_order_and_outlast_damage():
    data = gzip.compress(b"id,a\n1.250,x\nbad\n\n3,x\n") + b"damage"
    first, (line, _), last, (_, reason) = read(data, compression="GZIP")
    assert (first[1]["id"], line, last[0]) == ({"N": "1.25"}, 3, 5)
    assert "could not be decompressed" in reason


@pytest.mark.parametrize("text", HEADERS)
def test_row_labels_and_blanks_around_names(text):
    item = {"id": {"N": "1"}, "text": {"S": "a"}, "city": {"S": "Lund, SE"}}
    assert read(text) == [(2, item)]
    assert "repeats the header" in read(text + text)[1][1]


def test_only_leading_columns_of_row_numbers_may_have_no_name():
    assert read(",,id\n0,Mazda,1\n") == [(2, "Column 2 has a value, but no name in the header.")]
    assert read("id,,a\n1,x,y\n") == [(2, "Column 2 has a value, but no name in the header.")]


def test_row_names_without_a_place_in_the_header_are_named():
    ((_, reason),) = read('"id" "a"\n"1" 7 "x"\n')
    assert "row.names" in reason


def test_names_in_the_request_are_taken_as_they_are():
    assert read("0,1, x\n", header=("", "id", " a")) == [(1, {"id": {"N": "1"}, " a": {"S": " x"}})]


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_a_file_without_a_byte_order_mark_may_begin_with_any_letter(encoding):
    """`json.detect_encoding` takes three of these for UTF-8."""
    layout = Layout("CSV", header=("id", "text"), key_names=("id",), key_types={"id": "S"})
    batches = ObjectReader(layout).feed("Яна,some text\n".encode(encoding), True)
    items = [entry.item for batch in batches for entry in batch]
    assert items == [{"id": {"S": "Яна"}, "text": {"S": "some text"}}]
