"""PartiQL reads of global indexes through the dispatcher, over partition groups in memory."""

import json
from base64 import urlsafe_b64decode, urlsafe_b64encode

import msgspec
import pytest

from tests.unit.router.indexes.global_index_harness import (
    INDEXES,
    INVALID,
    build,
    fill,
    item,
    s,
    sort_keys,
)


@pytest.fixture(params=[1, 4])
def things(request):
    """A table with four global indexes, all in one and all in four partitions."""
    return build(request.param)


# --- PartiQL -----------------------------------------------------------------------------------------------


def select(things, text, **members):
    return things.ok("ExecuteStatement", TableName=None, Statement=text, **members)


def select_error(things, text, **members):
    return things.error("ExecuteStatement", TableName=None, Statement=text, **members)[2]


@pytest.mark.parametrize(
    ("index", "where", "expected"),
    [
        ("all", "g = 'x'", "213"),
        ("all", "g = 'x' AND n >= 3", "13"),
        ("all", "g = 'x' AND n = 3 AND v = 'v1'", "1"),
        ("all", "g IN ['x', 'y'] ORDER BY g DESC", "4312"),
        ("all", "g = 'x' ORDER BY n ASC", "213"),
        ("all", "g = 'x' ORDER BY n DESC", "312"),
        ("keys", "g = 'x' AND pk = 'a'", "12"),
        ("some", "h = 1 AND begins_with(g, 'x')", "12"),
        ("some", "h = 1 AND (g = 'x' OR g = 'y')", "124"),
    ],
)
def test_selects_follow_the_index(things, index, where, expected):
    fill(things)
    text = f'SELECT * FROM "Things"."{index}" WHERE {where}'
    assert sort_keys(select(things, text)) == expected


def test_a_select_without_the_index_key_reads_all_of_it(things):
    fill(things)
    body = select(things, 'SELECT * FROM "Things"."keys" WHERE pk = \'a\'')
    assert sorted(sort_keys(body)) == ["1", "2"]
    assert body["Items"][0].keys() == {"pk", "sk", "g"}
    body = select(things, 'SELECT sk FROM "Things"."keys" WHERE NOT hidden = \'x\'')
    assert len(body["Items"]) == 5
    body = select(things, 'SELECT * FROM "Things"."all" WHERE n = 3')
    assert sorted(sort_keys(body)) == ["1", "3"]


def test_a_select_pages(things):
    fill(things)
    found, token = "", {}
    text = "SELECT sk, g, pk FROM \"Things\".\"keys\" WHERE g IN ['y', 'x']"
    while True:
        body = select(things, text, Limit=2, **token)
        found += sort_keys(body)
        if "NextToken" not in body:
            break
        assert sorted(body["LastEvaluatedKey"]) == ["g", "pk", "sk"]
        token = {"NextToken": body["NextToken"]}
    assert found == "12364"  # in the order of the keys, not in that of the list
    token = select(things, text, Limit=2)["NextToken"]
    other = text.replace('"keys"', '"all"')
    assert select_error(things, other, NextToken=token) == "NextToken does not match request"


def test_a_select_is_charged_to_the_index(things):
    fill(things)
    text = 'SELECT * FROM "Things"."all" WHERE g = \'x\''
    assert select(things, text, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"] == {
        "TableName": "Things",
        "CapacityUnits": 0.5,
        "Table": {"CapacityUnits": 0.0},
        "GlobalSecondaryIndexes": {"all": {"CapacityUnits": 0.5}},
    }


@pytest.mark.parametrize(
    ("text", "members", "message"),
    [
        (
            'SELECT w, g FROM "Things"."keys"',
            {},
            INVALID + "Global secondary index keys does not project [w]",
        ),
        (
            'SELECT * FROM "Things"."keys" WHERE g = \'x\' AND hidden IS NOT MISSING',
            {},
            INVALID
            + "Secondary index keys does not project one or more filter attributes: [hidden]",
        ),
    ],
)
def test_selects_that_are_refused(things, text, members, message):
    assert select_error(things, text, **members) == message


def test_the_other_indexes_of_such_a_table_work(things):
    fill(things)
    assert select(things, "SELECT * FROM \"Things\" WHERE pk = 'a'")["Items"]
    body = things.ok(
        "BatchExecuteStatement",
        TableName=None,
        Statements=[
            {"Statement": 'SELECT * FROM "Things"."multi" WHERE g = \'x\''},
            {"Statement": 'SELECT * FROM "Things"."all" WHERE g = \'x\''},
            {"Statement": "SELECT sk FROM \"Things\" WHERE pk = 'a' AND sk = '1'"},
        ],
    )
    multi, other, row = body["Responses"]
    assert multi["Error"]["Message"].startswith("PartiQL statements cannot be executed on tables")
    assert other["Error"]["Message"].startswith("Select statements within BatchExecuteStatement")
    assert row["Item"] == {"sk": s("1")}


@pytest.mark.parametrize(
    ("length", "version"), [(1, 1), (2041, 1), (2042, 2), (2048, 2), (2048, 3)]
)
def test_every_token_fits_into_a_request(length, version):
    """Only a read that goes on from a token of version 1 or 2 gets such tokens."""
    things = build(indexes=INDEXES[1:2])
    key = "\0" * length  # JSON takes six characters for each
    things.put(*(item(key, sort_key, g=s(key)) for sort_key in "012"))
    statement, digest = 'SELECT sk FROM Things."keys"', "6566a85e5dd1869270b3d940bc34f448"
    begun = [max(version, 2), digest, select(things, statement, Limit=1)["LastEvaluatedKey"]]
    token = urlsafe_b64encode(msgspec.msgpack.encode(begun)).decode()
    first = select(things, statement, Limit=1, NextToken=token)
    rest = select(things, statement, NextToken=first["NextToken"])
    assert sort_keys(first) + sort_keys(rest) == "12"
    content = urlsafe_b64decode(first["NextToken"])
    read = json.loads if version == 1 else msgspec.msgpack.decode
    assert read(content) == [version, digest, first["LastEvaluatedKey"]]
