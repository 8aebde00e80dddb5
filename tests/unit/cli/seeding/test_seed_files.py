"""Which files a seed takes, how it reads their items, and what it says of the others."""

import gzip
import io
import json
import re
import shutil
from unittest import mock

import pytest

from cli.base.failures import CommandFailed
from cli.client import exports
from cli.templates.errors import SeedError
from tests.unit.cli.seeding.seeds import (
    KEYS,
    SAMPLES,
    items,
    read,
    table,
    tables,
    write,
    write_export,
)

A, B = {"pk": {"S": "a"}}, {"pk": {"S": "b"}}
DIGITS = "0.12345678901234567890123456789012345678"


@pytest.fixture
def shoes(tmp_path):
    """Reads a file beside the definition of the table `shoes`, and returns its items."""
    write(tmp_path / "table.json", table("shoes"))

    def load(content, name="shoes.json"):
        write(tmp_path / name, content)
        found = items(read(tmp_path))
        assert {name for name, _ in found} <= {"shoes"}
        return [item for _, item in found]

    return load


@pytest.mark.parametrize("content", [{"shoes": []}, [], {"Items": []}, {"other": []}])
def test_empty_lists_are_no_items(tmp_path, content):
    seed = read(write(tmp_path / "a.json", content))
    assert (seed.tables, seed.items, seed.warnings) == ([], [], [])


@pytest.mark.parametrize(
    "content",
    [
        [A, B],
        [{"pk": "a"}, {"pk": "b"}],
        '{"pk": "a"}\n{"pk": "b"}',
        f"{json.dumps(A)}\n{json.dumps(B)}",
        {"shoes": [{"pk": "a"}, {"pk": "b"}], "boots": []},
        {"Items": [{"pk": "a"}, {"pk": "b"}], "Count": 2},
        [{"PutRequest": {"Item": A}}, {"PutRequest": {"Item": B}}],
        [{"Item": A}, {"Items": [B], "note": "of my own"}],
        '$ion_1_0 {Item:{pk:"a"}}\n{Item:{pk:"b"}}',
    ],
)
def test_lists_of_items(shoes, content):
    assert shoes(content) == [A, B]


def test_plain_values_keep_their_types_and_digits(shoes):
    text = (
        f'[{{"pk": "1", "n": {DIGITS}, "e": 1e30, "i": 9007199254740993, "l": [true, null, {{}}]}}]'
    )
    assert shoes(text) == [
        {
            "pk": {"S": "1"},
            "n": {"N": DIGITS},
            "e": {"N": "1" + "0" * 30},
            "i": {"N": "9007199254740993"},
            "l": {"L": [{"BOOL": True}, {"NULL": True}, {"M": {}}]},
        }
    ]


@pytest.mark.parametrize(
    ("name", "plain", "typed"),
    [
        ("stock", {"S": "few"}, {"M": {"S": {"S": "few"}}}),
        ("Items", [], {"L": []}),
        ("Items", [{"n": 1}], {"L": [{"M": {"n": {"N": "1"}}}]}),
        ("Item", {}, {"M": {}}),
        ("TableName", "x", {"S": "x"}),
    ],
)
def test_a_plain_item_may_look_like_something_else(shoes, name, plain, typed):
    assert shoes([{"pk": "a", name: plain}]) == [A | {name: typed}]


def test_the_spellings_of_dump_tools(shoes):
    buffer, array = {"type": "Buffer", "data": [0, 1]}, {"0": 0, "1": 2}
    item = {"pk": {"s": "a"}, "m": {"m": {"b": {"B": buffer}}}, "l": {"l": [{"nULLValue": True}]}}
    assert shoes([item | {"set": {"bS": [array]}}], "shoes.dynamodata") == [
        A
        | {"m": {"M": {"b": {"B": "AAE="}}}, "l": {"L": [{"NULL": True}]}, "set": {"BS": ["AAI="]}}
    ]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("newline", ["\r\n", "\r"])
def test_encodings_and_line_ends(tmp_path, encoding, newline):
    file, template = tmp_path / "a.json", tmp_path / "t.yaml"
    file.write_text('{\n"a": "ö😀"}\n\n{"a": ""}\n', encoding=encoding, newline=newline)
    seed = read(file, exists=bool)
    assert items(seed) == [("a", {"a": {"S": "ö😀"}}), ("a", {"a": {"S": ""}})]
    assert [str(step.place) for step in seed.items] == [f"{file}:1", f"{file}:4"]
    text = (SAMPLES / "template.yaml").read_text("utf-8")
    template.write_text(text, encoding=encoding, newline=newline)
    assert tables(read(template)) == tables(read(SAMPLES / "template.yaml"))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"[{},\n]", "invalid JSON: remove the comma before ']'"),
        (b"// users", ":1:1: invalid JSON: comments are not allowed"),
        (b"{'a': 1}", ":1:2: invalid JSON: strings need double quotes"),
        (b" ", ": the file is empty"),
        (b'{\r\n"a" 1}', ":2:5: invalid JSON"),
        (b'{\n"\xf6": 1}', ":2: the text is not valid UTF-8"),
        (b'{"a": 1, "a": 2}', ":1 a: an object has the member 'a' twice"),
        (b'[{"pk": "a"}]', ":1 [0]: the seed defines no table 'a'"),
        (b'[{"pk": {"S": "a"}}, {"pk": "b"}]', ":1 [1].pk: 'pk' needs a type"),
        (b'[{"pk": "a"}, {"pk": {"S": "b"}}]', ":1 [1]: the item is in DynamoDB JSON, but"),
        (b'[{"pk": {"S": "a"}, "n": 1}]', ":1 [0] (plain JSON, since 'n' has no type)"),
        (b'[{"pk": "a", "n": NaN}]', ":1 [0].n: DynamoDB has no NaN"),
        (b'[{"pk": "a", "n": 1e999}]', ":1 [0].n: Number overflow"),
        (b'[{"pk": "\\ud800"}]', ":1 [0]"),
        (b'{"Item": {}}', ":1: the seed defines no table 'a'"),
        (b'{"TableName": "a", "Keyschema": []}', ":1: unexpected member 'Keyschema'"),
        (b'{"RequestItems": {"t": [{"DeleteRequest": {}}]}}', ':1 t[0]: expected {"PutRequest"'),
        (b'{"t": [{"DeleteRequest": {}}]}', ':1 t[0]: expected {"PutRequest"'),
        (b" " * 101, ": the seed is larger than"),
        (None, ": No such file"),
    ],
)
def test_a_mistake_is_named_with_its_place(tmp_path, content, message):
    file = tmp_path / "a.json"
    if content is not None:
        file.write_bytes(content)
    place = "" if message.startswith(":") else r":\d:\d: "
    with pytest.raises(SeedError, match=re.escape(str(file)) + place + re.escape(message)):
        read(file, bytes_max=100)


@pytest.mark.parametrize(
    ("name", "content", "found"),
    [
        ("package.json", {"name": "x", "version": "1"}, "an object with 'name', 'version'"),
        ("a.json", [1], "1"),
        ("compose.yaml", "services: {}", "YAML that is no template: an object with 'services'"),
        ("notes", "some words", "the text 'some words'"),
        ("a.csv", "pk,size\na,42", "CSV"),
        ("a.zip", b"PK\x03\x04\xff", "an archive"),
        ("serverless.ts", "export default {a: 1};", "a program"),
    ],
)
def test_a_file_of_no_known_kind(tmp_path, name, content, found):
    with pytest.raises(SeedError, match=f"{name}.*: found {found}.*A seed takes: CloudFormation"):
        read(write(tmp_path / name, content))


def test_a_folder_of_the_cli_works_whatever_yaml_lies_in_it(tmp_path):
    write(tmp_path / "table.json", table("Sessions") | {"TableClass": "STANDARD"})
    write(tmp_path / "compose.yaml", "services: {}")
    write(tmp_path / "broken.yml", "a: [")
    write(tmp_path / "other.yml", "Resources: {Sessions: {Type: 'AWS::Serverless::SimpleTable'}}")
    seed = read(tmp_path)
    assert tables(seed) == {"Sessions": table("Sessions") | {"TableClass": "STANDARD"}}
    assert len(seed.warnings) == 3
    (tmp_path / "table.json").unlink()
    with pytest.raises(SeedError, match=r"broken\.yml.*invalid YAML"):
        read(tmp_path)


def test_a_model_of_nosql_workbench():
    seed = read(SAMPLES / "model.json")
    units = {"ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 6}}
    assert tables(seed)["music"] == {
        "TableName": "music",
        "KeySchema": [
            {"AttributeName": "artist", "KeyType": "HASH"},
            {"AttributeName": "title", "KeyType": "RANGE"},
        ],
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind}
            for name, kind in (("artist", "S"), ("title", "S"), ("year", "N"))
        ],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": "by-year",
                "KeySchema": [{"AttributeName": "year", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "KEYS_ONLY"},
                **units,
            }
        ],
        "BillingMode": "PROVISIONED",
        **units,
    }
    assert [item["artist"]["S"] for _, item in items(seed)] == ["Can", "Björk"]


def test_folders_of_dump_tools(tmp_path):
    shutil.copytree(SAMPLES / "dump" / "shoes", tmp_path / "a-renamed")
    write(tmp_path / "boots.dynamoschema", KEYS | {"TableName": "boots", "TableStatus": "ACTIVE"})
    write(tmp_path / "boots.dynamodata", [A])
    pipeline = tmp_path / "boots" / "2026-01-01-00-00-00"
    write(pipeline / "manifest", {"name": "DynamoDB-export", "entries": [{"url": "s3://b/9f-1"}]})
    write(pipeline / "9f-1", {"pk": {"s": "b"}})
    write(pipeline / "_SUCCESS", "")
    seed = read(tmp_path)
    assert items(seed) == [("shoes", A | {"photo": {"B": "AAE="}}), ("boots", B), ("boots", A)]
    assert (sorted(tables(seed)), seed.warnings) == (["boots", "shoes"], [])


def test_the_latest_full_export_counts_with_the_changes_after_it(tmp_path):
    root = tmp_path / "AWSDynamoDB"
    write_export(root / "9-old", [{"Item": B}], at=1)
    write_export(root / "8-old", [{"Keys": B, "NewImage": B}], since=1, at=2)
    write_export(root / "3", ['$ion_1_0 {Item:{pk:"a",n:1.50}}'], at=2, output_format="ION")
    write_export(root / "2", [{"Keys": A}], since=2, at=3)
    write_export(root / "1", [{"Keys": B, "NewImage": B}], since=3, at=4)
    write(root / "0" / "_started", "")
    seed = read(tmp_path, exists=bool)
    assert items(seed) == [("items", A | {"n": {"N": "1.5"}}), ("items", A), ("items", B)]
    assert [step.is_delete for step in seed.items] == [False, True, False]
    assert len(seed.warnings) == 3
    shutil.rmtree(root / "2")
    with pytest.raises(SeedError, match="do not follow on the full export"):
        read(tmp_path, exists=bool)


def test_an_export_must_be_whole_and_needs_a_definition(tmp_path):
    folder = write_export(tmp_path / "export", [{"Item": A}, {"Item": B}], at=1)
    with pytest.raises(SeedError, match=r"no table 'items'.*names its table, but not the keys"):
        read(folder / "manifest-summary.json")
    write(folder / "table.json", table("items"))
    assert items(read(folder)) == [("items", A), ("items", B)]
    (folder / "data" / "fexport.json.gz").unlink()
    with pytest.raises(SeedError, match=r"lacks its file data/fexport\.json\.gz"):
        read(folder)
    write(folder / "data" / "fexport.json", {"Item": A})
    with pytest.raises(SeedError, match="has 1 items, and its manifest says 2"):
        read(folder)


def test_an_unknown_member_deep_in_a_request_is_named(tmp_path):
    more = {"SSESpecification": {"SSEEnabled": True}, "Tags": [{"Key": "a", "Valeu": "b"}]}
    file = write(tmp_path / "t.json", table("items") | more)
    assert read(file).warnings == [
        f"{file}:1 SSESpecification: SSEEnabled is unknown",
        f"{file}:1 Tags[0]: Valeu is unknown",
    ]


def test_dynamodb_json_that_is_called_ion_is_refused_by_its_cause(tmp_path):
    write(tmp_path / "file" / "items.ion", json.dumps({"Item": A}))
    with pytest.raises(SeedError, match=r"is DynamoDB JSON, not Ion: .* name a seed's file \.json"):
        read(tmp_path / "file", exists=bool)
    for lines, times in (([{"Item": A}], {}), ([{"Keys": A}], {"since": 1})):
        folder = tmp_path / str(len(times)) / "AWSDynamoDB"
        write_export(folder / "1", ['{Item:{pk:"a"}}'], at=1, output_format="ION")
        write_export(folder / "2", lines, at=2, output_format="ION", **times)
        with pytest.raises(SeedError, match="is DynamoDB JSON, not Ion"):
            items(read(folder, exists=bool))
    data = io.BytesIO(gzip.compress(json.dumps({"Item": A}).encode()))
    with pytest.raises(CommandFailed, match="is DynamoDB JSON, not Ion: set outputFormat"):
        list(exports.items(data, mock.Mock(key="f.ion.gz", item_count=1), "ION"))
