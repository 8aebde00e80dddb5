"""Objects of DynamoDB JSON and Ion, and their compressions."""

import bz2
import gzip
import json
import random
import sys
import tracemalloc
from decimal import Decimal

import pytest

from datamodel.compression import zstd
from datamodel.files import text_records
from datamodel.files.reading import BATCH_BYTES_MAX, ObjectReader
from datamodel.files.records import RECORD_BYTES_MAX, REMAINDER, TOO_LONG, Fault, Layout, Record

JSON, ION = Layout("DYNAMODB_JSON"), Layout("ION")
ITEMS = [
    {"pk": {"S": 'a "}{" \\ ü 😀'}, "n": {"N": "-1.5"}, "m": {"M": {"l": {"L": [{"NULL": True}]}}}},
    {"pk": {"S": "b"}, "b": {"B": "//8="}, "t": {"BOOL": False}},
    {"pk": {"S": "c\r\nd"}},
]
TEXTS = [json.dumps({"Item": item}, ensure_ascii=False) for item in ITEMS]
LINES = "".join(text + "\n" for text in TEXTS)


def read(data, layout=JSON):
    """The entries of an object. Small objects must give the same in small pieces."""
    entries = [entry for batch in ObjectReader(layout).feed(data, True) for entry in batch]
    assert [entry.item_index for entry in entries] == list(range(len(entries)))
    if len(data) < 5000:
        for piece_bytes in (16, 23):
            reader, again = ObjectReader(layout, piece_bytes), []
            for at in range(0, len(data) + 1, 7):
                for batch in reader.feed(data[at : at + 7], at + 7 > len(data)):
                    again += batch
            assert again == entries
    return entries


def items(data, layout=JSON):
    entries = read(data, layout)
    assert [entry for entry in entries if type(entry) is Fault] == []
    return [entry.item for entry in entries]


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        (LINES, [1, 2, 3]),
        (LINES.rstrip(), [1, 2, 3]),
        (LINES.replace("\n", "\r\n"), [1, 2, 3]),
        (LINES.replace("\n", "\r"), [1, 2, 3]),
        ("\n \t\n" + LINES.replace("\n", "\n\n"), [3, 5, 7]),
        ("".join(TEXTS), [1, 1, 1]),
        ("".join("\ufeff" + text + "\n" for text in TEXTS), [1, 2, 3]),
        ("[\n" + ",\n".join(TEXTS) + "\n]", [2, 3, 4]),
        ("\n".join(json.dumps({"Item": item}, indent=2) for item in ITEMS), [1, 22, 35]),
    ],
)
def test_json_is_read_however_its_records_stand(text, lines):
    assert [(each.line, each.item) for each in read(text.encode())] == list(
        zip(lines, ITEMS, strict=True)
    )


@pytest.mark.parametrize(
    "encoding",
    ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"],
)
def test_every_encoding_of_unicode_is_read(encoding):
    assert items(LINES.encode(encoding)) == ITEMS


def test_items_come_normal_and_with_their_size():
    (record,) = read(b'{"Item":{"n":{"N":"+01.50"},"s":{"SS":["b","a"]}}}')
    assert record == Record(0, 1, {"n": {"N": "1.5"}, "s": {"SS": ["a", "b"]}}, 7)


@pytest.mark.parametrize(
    ("bad", "cause"),
    [
        (b"pk,name", "begins with a brace, not with 'pk,name'"),
        (b'{"Item":{"a":{"S":"x"}', "does not end"),
        (b'{"Item":{"a":{"S":x}}}', "Unexpected token."),
        (b'{"pk":{"S":"x"}}', "Expected 'Item' top level container."),
        (b'{"Item":{},"ConditionExpression":"a"}', "Expected one of [Item]"),
        (b'{"Item":{"a":"x"}}', "of attribute 'a' is not DynamoDB JSON"),
        (b'{"Item":{"a":{"X":"x"}}}', "Expected DynamoDB type to be one of"),
        (b'{"Item":{"a":{"S":"\xfc"}}}', "0xFC suggests Windows-1252"),
        (b'{"itemCount":3,"dataFileS3Key":"x"}', "manifest of an export"),
        (b'{"Metadata":{},"Keys":{}}', "incremental export"),
        (b'{"Items":[],"Count":0}', "answer of a Scan"),
        (b"$ion_1_0 {Item:{}}", "give InputFormat ION"),
    ],
)
def test_an_unreadable_record_ends_its_object_and_says_so(bad, cause):
    good, fault = read(b"\n".join([TEXTS[0].encode(), bad, TEXTS[1].encode()]))
    assert good.item == ITEMS[0]
    assert (fault.line, fault.ends_object) == (2, True)
    assert cause in fault.reason
    assert fault.reason.endswith(REMAINDER)


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ('{"SS":[]}', "may not be empty"),
        ('{"N":"1,5"}', "cannot be converted to a numeric value: 1,5"),
        ('{"L":[' * 5000 + "]}" * 5000, "Nesting Levels"),
    ],
    ids=["set", "number", "depth"],
)
def test_reading_goes_on_behind_an_invalid_item(value, cause):
    fault, good = read(f'{{"Item":{{"a":{value}}}}}\n{TEXTS[1]}'.encode())
    assert cause in fault.reason
    assert (fault.ends_object, good.line, good.item) == (False, 2, ITEMS[1])


def test_records_of_a_bulk_put_may_have_a_condition():
    others = {"ConditionExpression": "n < :n", "ExpressionAttributeValues": {":n": {"N": "2"}}}
    as_json = json.dumps({"Item": {"n": {"N": "1"}}, **others}).encode()
    as_ion = b'{Item:{n:1.},ConditionExpression:"n < :n",ExpressionAttributeValues:{":n":2}}'
    for name, data in (("DYNAMODB_JSON", as_json), ("ION", as_ion)):
        (record,) = read(data, Layout(name, is_bulk_put=True))
        assert (record.item, record.others) == ({"n": {"N": "1"}}, others)


# --- compression ---


@pytest.mark.parametrize("first_byte", range(0x50, 0x60))
def test_zstd_may_begin_with_any_skippable_frame(first_byte):
    skippable = bytes([first_byte]) + b"\x2a\x4d\x18\x03\0\0\0abc"
    data = skippable + zstd.compress(LINES.encode()) + skippable
    assert items(data, Layout("DYNAMODB_JSON", "ZSTD")) == ITEMS
    assert "compressed with zstd" in read(data)[0].reason


@pytest.mark.parametrize(("name", "compress"), [("GZIP", gzip.compress), ("ZSTD", zstd.compress)])
def test_compressed_objects(name, compress):
    layout, plain = Layout("DYNAMODB_JSON", name), LINES.encode()
    parts = compress(plain[:50]) + compress(b"") + compress(plain[50:])
    assert items(parts, layout) == ITEMS
    assert items(b"", layout) == items(compress(b""), layout) == []
    *good, fault = read(compress(plain) + compress(plain)[:12], layout)
    assert [each.item for each in good] == ITEMS
    assert "cut off" in fault.reason
    assert "could not be decompressed" in read(parts + b"something else", layout)[-1].reason
    assert f"Give InputCompressionType {name}" in read(parts)[0].reason
    assert "Give InputCompressionType NONE" in read(plain, layout)[0].reason
    assert "compressed twice" in read(compress(parts), layout)[0].reason


@pytest.mark.parametrize(
    ("data", "cause"),
    [(b"PK\x03\x04" + bytes(30), "Excel workbook"), (bz2.compress(b"a"), "bzip2")],
)
def test_other_kinds_of_files_are_named(data, cause):
    (fault,) = read(data)
    assert cause in fault.reason


@pytest.mark.parametrize(
    ("layout", "compress", "start", "end"),
    [
        (
            Layout("DYNAMODB_JSON", "ZSTD"),
            zstd.compress,
            b'{"Item":{"a":{"S":"',
            b'"}}}\n{"Item":{"a":{"S":"b"}}}',
        ),
        (Layout("ION", "GZIP"), gzip.compress, b'{Item:{a:"', b'"}}\n{Item:{a:"b"}}'),
        (Layout("CSV", "ZSTD", header=("a",)), zstd.compress, b'"', b'"\nb'),
    ],
    ids=["json", "ion", "csv"],
)
def test_a_record_of_any_length_takes_bounded_memory(layout, compress, start, end, monkeypatch):
    for limit in ("text_records.TEXT_BYTES_MAX", "csv_rows.RECORD_BYTES_MAX"):
        monkeypatch.setattr(f"datamodel.files.{limit}", 500_000)
    data = compress(start) + compress(b"x" * 1_000_000) * 20 + compress(end)
    reader = ObjectReader(layout)
    tracemalloc.start()
    try:
        fault, good = (entry for batch in reader.feed(data, True) for entry in batch)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (fault.line, fault.reason, good.line, good.item) == (1, TOO_LONG, 2, {"a": {"S": "b"}})
    assert peak < 5_000_000 < reader.plain_bytes


@pytest.mark.parametrize("piece_bytes", [50, 5000])
@pytest.mark.parametrize(
    ("layout", "shape"), [(JSON, '{"Item":{"a":{"S":"%s"}}}'), (ION, '{Item:{a:"%s"}}')]
)
def test_zeros_count_only_against_the_larger_limit(layout, shape, piece_bytes, monkeypatch):
    monkeypatch.setattr(text_records, "RECORD_BYTES_MAX", 100 + len(shape % ""))
    monkeypatch.setattr(text_records, "TEXT_BYTES_MAX", 500 + len(shape % ""))
    texts = ["x" * 100 + "0" * 400, "x" * 101, "0" * 501, "0" * 500]
    data = "".join(shape % text + "\n" for text in texts).encode()
    found = [each for batch in ObjectReader(layout, piece_bytes).feed(data, True) for each in batch]
    assert [each.reason for each in found[1:3]] == [TOO_LONG] * 2
    assert [each.item["a"]["S"] for each in found[::3]] == texts[::3]


def test_a_long_record_is_searched_for_its_end_once(monkeypatch):
    searches, search = [], text_records._end_of
    monkeypatch.setattr(text_records, "_end_of", lambda *it: searches.append(1) or search(*it))
    data = b'{"Item":{"a":{"L":[%b]}}}' % b",".join([b'{"N":"1"}'] * 1000)
    (record,) = (each for batch in ObjectReader(JSON, 100).feed(data, True) for each in batch)
    assert len(record.item["a"]["L"]) == 1000
    assert len(searches) < 3000  # two braces for each number, and a few searches for each piece


def test_a_line_that_a_piece_cuts_off_is_not_searched_for_its_end(monkeypatch):
    monkeypatch.setattr("datamodel.files.text_records.TextRecords._record_end", None)
    reader = ObjectReader(JSON, len(TEXTS[0].encode()) + 5)
    found = [entry.item for batch in reader.feed(LINES.encode(), True) for entry in batch]
    assert found == ITEMS


@pytest.mark.parametrize("rest", ["", " no record"])
def test_a_record_before_the_damage_counts_although_its_line_has_not_ended(rest):
    data = gzip.compress(f"{TEXTS[0]}\n{TEXTS[1]}{rest}".encode())[:-4]
    *records, fault = read(data, Layout("DYNAMODB_JSON", "GZIP"))
    assert ([each.item for each in records], fault.ends_object) == (ITEMS[:2], True)


def test_batches_are_bounded_by_the_size_of_their_items():
    layout = Layout("CSV", header=("n" * 50_000,))
    batches = list(ObjectReader(layout).feed(b"x\n" * 100, True))
    assert sum(map(len, batches)) == 100
    assert max(map(len, batches)) == BATCH_BYTES_MAX // 50_001 + 1


def test_entries_are_parsed_as_they_are_taken_and_a_fault_ends_them():
    reader = ObjectReader(Layout("DYNAMODB_JSON"))
    data = b'{"Item": {"a": {"S": "b"}}}\n' * 3 + b"{}\n"
    batches = reader.convert(
        data, True, lambda entries: [(type(each), reader.entry_count) for each in entries]
    )
    taken = [each for batch in batches for each in batch]
    assert taken == [(Record, 1), (Record, 2), (Record, 3), (Fault, 4)]


# --- Ion ---

ION_LINE = (
    '$ion_1_0 {Item:{pk:"a}\\"",sk:1.,n:2d3,b:{{//8=}},ss:$dynamodb_SS::["b","a"],ns:$dynamodb_NS::[2.5,1d3],'
    "bs:$dynamodb_BS::[{{AA==}}],t:true,'null':null,m:{x:[1,null.string]},"
    "big:1.2345678901234567890123456789012345678d-3}}\n"
)
ION_ITEM = {
    "pk": {"S": 'a}"'},
    "sk": {"N": "1"},
    "n": {"N": "2000"},
    "b": {"B": "//8="},
    "ss": {"SS": ["a", "b"]},
    "ns": {"NS": ["2.5", "1000"]},
    "bs": {"BS": ["AA=="]},
    "t": {"BOOL": True},
    "null": {"NULL": True},
    "m": {"M": {"x": {"L": [{"N": "1"}, {"NULL": True}]}}},
    "big": {"N": "0.0012345678901234567890123456789012345678"},
}


def simpleion():
    if sys.version_info >= (3, 14):
        pytest.importorskip("amazon.ion", reason="amazon.ion has no wheel for this Python")
    from amazon.ion import simpleion

    return simpleion


def binary(*values):
    return simpleion().dumps(values, binary=True, sequence_as_stream=True)


def test_ion_as_exports_have_it():
    assert [(each.line, each.item) for each in read(ION_LINE.encode() * 2, ION)] == [
        (1, ION_ITEM),
        (2, ION_ITEM),
    ]


def test_ion_as_people_write_it():
    text = """// a comment with a { brace
    $ion_1_0 $ion_symbol_table::{symbols: ["name"]}
    [ { Item: { $10: '''it's }''' /* " */ '''ü''' } },
      { Item: { 'a}': "b" } // }
      },
    ]"""
    for encoding in ("utf-8", "utf-16"):
        assert [(each.line, each.item) for each in read(text.encode(encoding), ION)] == [
            (3, {"name": {"S": "it's }ü"}}),
            (4, {"a}": {"S": "b"}}),
        ]


@pytest.mark.parametrize(
    ("written", "value"),
    [
        (
            r'"\0\a\b\t\n\f\r\v\?\/\'\xfc\u20ac\U0001F600\ud83d\ude00"',
            {"S": "\0\a\b\t\n\f\r\v?/'ü€😀😀"},
        ),
        ("'''a\nb\\\nc'''", {"S": "a\nbc"}),
        ('""', {"S": ""}),
        ("{{ AA\nE= }}", {"B": "AAE="}),
        ("{{}}", {"B": ""}),
        (
            "[-0x1F, 0b101, 1_000, -0., 0d5, -12.5D-1, 128., -128d-70]",
            {
                "L": [
                    {"N": n}
                    for n in (
                        "-31",
                        "5",
                        "1000",
                        "0",
                        "0",
                        "-1.25",
                        "128",
                        "-0." + "0" * 67 + "128",
                    )
                ]
            },
        ),
        (
            "a::'b c'::{\"k\": other::false, e: {}, l: [],}",
            {"M": {"k": {"BOOL": False}, "e": {"M": {}}, "l": {"L": []}}},
        ),
        ("'$dynamodb_NS' :: [1, 0.5,]", {"NS": ["0.5", "1"]}),
    ],
)
def test_ion_values_as_text_and_as_amazons_library_writes_them(written, value):
    text = f"{{Item: {{a: {written} }} }}"
    record = simpleion().loads(text)
    for data in (
        text.encode(),
        binary(record),
        simpleion().dumps(record, binary=False, indent="  ").encode(),
    ):
        assert items(data, ION) == [{"a": value}]


@pytest.mark.parametrize("zero", ["0d666", "-0d666", "0d-666", "0.000d+200"])
def test_an_ion_zero_is_zero_with_any_exponent(zero):
    text = f"{{Item:{{a:{zero},b:$dynamodb_NS::[{zero}]}}}}"
    record = {"Item": {"a": Decimal(zero.replace("d", "e"))}}
    assert items(text.encode(), ION) == [{"a": {"N": "0"}, "b": {"NS": ["0"]}}]
    assert items(binary(record), ION) == [{"a": {"N": "0"}}]


@pytest.mark.parametrize(
    "text",
    [
        "row::{Item:{a:1}} row::{Item:{a:2}}",
        "$ion_1_0 a :: 'b {c'::\n{Item:{a:1}} x/* { */::// {\n{Item:row::{a:2}}",
        "x::$ion_symbol_table::{Item:{a:1}} " + "long" * 40 + "::{Item:{a:2}}",
        "rows::[row::{Item:{a:1}}, {Item:{a:2}}]",
    ],
)
def test_annotations_of_records_and_of_their_list_mean_nothing(text):
    for data in (text.encode(), binary(*simpleion().loads(text, single_value=False))):
        assert items(data, ION) == [{"a": {"N": "1"}}, {"a": {"N": "2"}}]


def test_binary_ion_with_several_symbol_tables_and_in_a_list():
    record, other = simpleion().loads(ION_LINE), {"Item": {"z": Decimal("1.50"), "s": "x" * 600}}
    expected = [ION_ITEM, {"z": {"N": "1.5"}, "s": {"S": "x" * 600}}, ION_ITEM]
    assert items(binary(record) + binary(other, record), ION) == expected
    assert items(binary([record, other, record]), ION) == expected
    *good, fault = read(binary(record, other)[:-3], ION)
    assert len(good) == 1
    assert "cut off" in fault.reason


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ("1e0", "float is not exact"),
        ("2024-01-02T", "timestamp"),
        ("$dynamodb_SS::[1.]", "member of another type"),
        ("1d200", "Number overflow"),
        ("[" * 40 + "]" * 40, "Nesting Levels"),
        ("{x:[" + "9" * 600 + "]}", "to store"),
    ],
    ids=["float", "timestamp", "set", "range", "depth", "digits"],
)
def test_an_ion_value_that_dynamodb_lacks_is_one_fault(value, cause):
    text = f'{{Item:{{a:{value}}}}}\n{{Item:{{a:"{"9" * 600}"}}}}'
    in_binary = binary(
        *simpleion().loads(text.replace("9" * 600 + "]", "9" * 1300 + "]"), single_value=False)
    )
    for data in (text.encode(), in_binary):
        fault, good = read(data, ION)
        assert cause in fault.reason
        assert good.item == {"a": {"S": "9" * 600}}


def test_a_binary_record_that_is_too_long_is_skipped():
    fault, good = read(binary({"Item": {"a": bytes(RECORD_BYTES_MAX)}}, {"Item": {"a": "b"}}), ION)
    assert (fault.reason, good.item) == (TOO_LONG, {"a": {"S": "b"}})


@pytest.mark.parametrize(
    ("bad", "cause"), [(b"{Item:{a:1 1}}", "not valid Ion"), (b'{Item:{a:"\xfc"}}', "Windows-1252")]
)
def test_bad_ion_ends_its_object(bad, cause):
    good, fault = read(ION_LINE.encode() + bad + b"\n" + ION_LINE.encode(), ION)
    assert (good.item, fault.line, fault.ends_object) == (ION_ITEM, 2, True)
    assert cause in fault.reason


def test_damaged_objects_give_faults_and_never_raise():
    chance = random.Random(1)
    long_line = ION_LINE.replace("t:true", f't:true,long:"{"x" * 600}"')
    samples = [
        (JSON, LINES.encode()),
        (ION, ION_LINE.encode() * 2),
        (ION, binary(simpleion().loads(long_line), simpleion().loads(ION_LINE))),
        (
            Layout("CSV", key_names=("a",), key_types={"a": "N", "b": "B"}),
            b'a,b,c\n1,AA==,"x\n""y"\n',
        ),
    ]
    for layout, sample in samples:
        faults = 0
        for _ in range(200):
            data = bytearray(sample)
            for _ in range(chance.randint(1, 4)):
                data[chance.randrange(len(data))] = chance.choice(
                    [*sample[:40], chance.randrange(256)]
                )
            batches = ObjectReader(layout).feed(bytes(data), True)
            faults += any(type(entry) is Fault for batch in batches for entry in batch)
        assert faults > 30


def test_dynamodb_json_that_is_called_ion_is_refused_by_its_cause():
    faults = read("".join(text + "\n" for text in TEXTS[1:]).encode(), ION)
    assert [each.reason[:68] for each in faults] == [
        "The record is DynamoDB JSON, not Ion: give InputFormat DYNAMODB_JSON"
    ] * 2
    typed = {"M": {"S": {"S": "x"}}}
    assert items(b'{"Item": {"m": {"S": "x"}, "pk": "a"}}', ION) == [{"m": typed, "pk": {"S": "a"}}]
