"""Each member of a JSON file is used, harmless or named, and each message has the line and the path."""

import json
import re

import botocore.session
import pytest

from cli.templates.errors import SeedError
from tests.unit.cli.seeding.seeds import KEYS, items, read, table, tables, write

A, B = {"pk": {"S": "a"}}, {"pk": {"S": "b"}}
WIDE = {"M": {"wide": {"BOOL": True}}}
PUT, DELETE = {"PutRequest": {"Item": A}}, {"DeleteRequest": {"Key": B}}
DESCRIBED = {"TableName": "shoes", "TableStatus": "ACTIVE", **KEYS}


def pretty(tmp_path, content):
    return write(tmp_path / "shoes.json", json.dumps(content, indent=2))


def line_with(file, text):
    """`FILE:LINE` of the last line that has a text."""
    lines = file.read_text().splitlines()
    return f"{file}:{max(at for at, line in enumerate(lines, 1) if text in line)}"


def model(*data, **members):
    keys = {"PartitionKey": {"AttributeName": "pk", "AttributeType": "S"}}
    shoes = {"TableName": "shoes", "KeyAttributes": keys, "TableData": data, **members}
    return {"ModelName": "Shop", "DataModel": [shoes]}


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ({"M": {"wide": True}}, WIDE),
        ({"M": WIDE}, WIDE),
        ({"wide": True}, WIDE),
        (42, {"N": "42"}),
        ({"L": {"L": [WIDE]}}, {"L": [WIDE]}),
        (
            {"L": ["a", {"N": "1"}, [None]]},
            {"L": [{"S": "a"}, {"N": "1"}, {"L": [{"NULL": True}]}]},
        ),
        ({"M": {"S": 3, "M": 1.5}}, {"M": {"S": {"N": "3"}, "M": {"N": "1.5"}}}),
        (
            {"M": {"left": {"S": "few", "XL": "none"}}},
            {"M": {"left": {"M": {"S": {"S": "few"}, "XL": {"S": "none"}}}}},
        ),
    ],
)
def test_a_model_may_have_plain_json_in_its_items(tmp_path, written, meant):
    seed = read(pretty(tmp_path, model(A | {"size": written})))
    assert (items(seed), seed.gaps) == ([("shoes", A | {"size": meant})], [])
    (note,) = seed.warnings
    assert re.search(r"json:\d+ DataModel\[0\]\.TableData\[0\]\.size.*: this is no Dyn", note)


def test_a_models_map_may_have_a_member_named_like_a_type(tmp_path):
    item = A | {"stock": {"M": {"M": {"N": "3"}}}, "cut": {"M": {"M": WIDE}}}
    seed = read(pretty(tmp_path, model(item)))
    assert (items(seed), seed.warnings) == ([("shoes", item)], [])


@pytest.mark.parametrize(
    ("content", "marker", "message"),
    [
        (
            model(A, B | {"size": {"M": {"eu": {"n": 42}}}}),
            '"eu"',
            "DataModel[0].TableData[1].size.eu: 'n' may be the type N or a member of a map",
        ),
        (
            model(A | {"size": {"M": {"wide": True, "eu": {"N": "big"}}}}),
            '"eu"',
            "DataModel[0].TableData[0].size.eu: ",
        ),
        (model(BillingMode="provisioned"), "BillingMode", "DataModel[0].BillingMode: expected"),
        (model(Tabledata=[A]), "Tabledata", "DataModel[0]: unexpected member 'Tabledata'"),
        ([A, B | {"size": {"M": {"wide": True}}}], "wide", "[1].size.wide: true needs a type"),
        ([{"pk": "a", "l": [1, {"big": 10**200}]}], "big", "[0].l[1].big: Number overflow"),
        (
            {"RequestItems": {"shoes": [PUT, {"PutRequest": {"Item": A | {"e": {"SS": []}}}}]}},
            '"e"',
            "shoes[1].e: ",
        ),
        (
            {"shoes": [{"DeleteRequest": {"Key": A, "ConditionExpression": "sold = :no"}}]},
            "Condition",
            "shoes[0].DeleteRequest: unexpected member 'ConditionExpression'",
        ),
        ({"shoes": [PUT | DELETE]}, "    {", 'shoes[0]: expected {"PutRequest"'),
        (
            {"TableName": "shoes", "Item": A, "ConditionExpression": "attribute_not_exists(pk)"},
            "Condition",
            "ConditionExpression: a seed writes without conditions",
        ),
    ],
)
def test_a_mistake_has_its_line_and_its_path(tmp_path, content, marker, message):
    file = pretty(tmp_path, content)
    with pytest.raises(SeedError) as raised:
        read(file, exists=bool)
    assert str(raised.value).startswith(f"{line_with(file, marker)} {message}")


def test_the_input_of_get_item_deletes_nothing(tmp_path):
    with pytest.raises(SeedError, match="may be for get-item or for delete-item"):
        read(pretty(tmp_path, {"TableName": "shoes", "Key": A}), exists=bool)


@pytest.mark.parametrize(
    "content",
    [
        {"RequestItems": {"shoes": [DELETE, PUT]}, "ReturnConsumedCapacity": "TOTAL"},
        {"shoes": [DELETE | {"PutRequest": None}, PUT | {"DeleteRequest": None}]},
        {"shoes": [{"DeleteRequest": {"Key": {"pk": "b"}}}, {"PutRequest": {"Item": {"pk": "a"}}}]},
        [DELETE, PUT],
    ],
)
def test_a_batch_may_delete(tmp_path, content):
    seed = read(pretty(tmp_path, content), exists=bool)
    assert (items(seed), seed.warnings) == ([("shoes", B), ("shoes", A)], [])
    assert [step.is_delete for step in seed.items] == [True, False]


def test_a_member_may_stand_twice_with_one_value(tmp_path):
    text = json.dumps({"Table": DESCRIBED})[:-2] + ', "ItemCount": 0, "ItemCount": 0}}'
    seed = read(write(tmp_path / "schema.json", text))
    assert (list(tables(seed)), seed.warnings) == (["shoes"], [])


@pytest.mark.parametrize(
    ("one", "other"), [("1", "2"), ("1", "true"), ("[0.1]", "[0.10000000000000000001]")]
)
def test_a_member_with_two_values_is_refused_at_the_second(tmp_path, one, other):
    rows = "".join(f'{{"pk": "{{[\\"{number}"}},\n' for number in range(38))
    text = f'{{}}\n[\n{rows}{{"size": {{"eu": {one},\n"eu":\n{other}}}}}]'
    with pytest.raises(SeedError, match=r"json:42 \[38\]\.size\.eu: .* twice, with different"):
        read(write(tmp_path / "shoes.json", text))


def test_numbers_may_lack_their_quotes(tmp_path):
    file = write(tmp_path / "shoes.json", '{"pk": {"N": 0.10000000000000000001}, "s": {"NS": [2]}}')
    meant = {"pk": {"N": "0.10000000000000000001"}, "s": {"NS": ["2"]}}
    assert items(read(file, exists=bool)) == [("shoes", meant)]


@pytest.mark.parametrize(
    ("content", "path"),
    [
        ({"Table": DESCRIBED | {"Other": 1}}, ""),
        ({"Table": DESCRIBED, "Other": 1}, ""),
        (DESCRIBED | {"GlobalSecondaryIndexes": [{"Other": 1}]}, " GlobalSecondaryIndexes[0]"),
        (
            {"TableName": "shoes", "TimeToLiveSpecification": {"Other": 1}},
            " TimeToLiveSpecification",
        ),
        ({"Items": [A], "Other": [B]}, ""),
        ({"TableName": "shoes", "Items": [A], "Other": 1}, ""),
        (model(Other=1), " DataModel[0]"),
        (model(TableFacets=[{"FacetName": "All", "Other": [A]}]), " DataModel[0].TableFacets[0]"),
        (model() | {"Other": 1}, ""),
    ],
)
def test_an_unknown_member_is_named(tmp_path, content, path):
    file = pretty(tmp_path, content)
    assert read(file, exists=bool).gaps == [f"{line_with(file, 'Other')}{path}: Other is unknown"]


def test_a_member_beside_a_type_is_named_once(tmp_path):
    noted = {"l": {"L": [{"S": "a", "N": None, "note": "mine"}]}}
    seed = read(write(tmp_path / "shoes.json", [A | noted, B | noted]), exists=bool)
    (gap,) = seed.gaps
    assert ":1 [0].l[0]: 'note' is no type, and is left out" in gap


def test_all_that_aws_describes_is_known(tmp_path):
    shapes = botocore.session.get_session().get_service_model("dynamodb")

    def filled(shape):
        if shape.type_name == "structure":
            return {name: filled(each) for name, each in shape.members.items()}
        return [filled(shape.member)] if shape.type_name == "list" else "shoes"

    seed = read(pretty(tmp_path, filled(shapes.shape_for("DescribeTableOutput"))))
    assert (list(tables(seed)), seed.warnings) == (["shoes"], [])


def test_a_scan_without_its_last_page_is_named(tmp_path):
    first = write(tmp_path / "shoes" / "1.json", {"Items": [A], "LastEvaluatedKey": A})
    assert read(tmp_path, exists=bool).warnings == [
        f"{first}:1 LastEvaluatedKey: the scan has more pages, which the files lack"
    ]
    write(tmp_path / "shoes" / "2.json", {"Items": []})
    assert read(tmp_path, exists=bool).warnings == []


def test_a_template_in_json_has_lines(tmp_path):
    resource = {"Type": "AWS::DynamoDB::Table", "Properties": table({"Ref": "Missing"})}
    file = pretty(tmp_path, {"Resources": {"It": resource}})
    place = f"{line_with(file, 'TableName')} Resources.It.Properties.TableName: "
    with pytest.raises(SeedError, match=re.escape(place)):
        read(file)
