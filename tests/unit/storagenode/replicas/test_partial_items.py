"""Whatever reads a part of an item finds what it would find in the whole one."""

import gc
import json
import random

import pytest

from datamodel.errors import DynamoDBError, MalformedItem
from datamodel.expressions import parse_condition, parse_projection, parse_update
from datamodel.items import partial_items
from datamodel.items.items import (
    check_updated_item,
    comparable_item,
    decode_item,
    encode_item,
    item_size,
    normalise_item,
)
from datamodel.items.key_encoding import KeySchema, encode_key
from datamodel.items.partial_items import (
    NAMES_LENGTH_MAX,
    NAMES_MAX,
    open_for_update,
    open_item,
    reader_of,
    same_items,
)
from datamodel.items.stored_items import pack_record
from datamodel.limits import ITEM_SIZE_BYTES_MAX
from proto.wire.messages import CHECK, UPDATE, Action, Query
from router.items.projections import project
from storagenode.engines.engine import DATA
from storagenode.replicas.evaluation import Effect, evaluate
from storagenode.replicas.reads.query_pages import PageScan
from storagenode.workers.global_indexes.entry_digests import item_key_reader
from tests.support.memory_engine import MemoryEngine

NAMES = [
    *(
        "a",
        "A",
        "aa",
        "a.b",
        "S",
        "M",
        "__class__",
        " ",
        "é",
        "e\u0301",
        "😀",
        "é😀",
        "名前",
        "\u2028",
    ),
    *('"', "\\", "\\u0061", "\n", "\0", "a\0", "/", '"a":{"S":"x"},', "}", "n" * 300),
]
SCALARS = [
    *({"S": text} for text in ("", "é", '"}},"a":{"S":"\\', "x" * 9000)),
    *({"N": "1"}, {"N": "2"}, {"N": "-12.5"}, {"B": "AAE="}, {"BOOL": True}, {"NULL": True}),
    *({"SS": ["a", '"']}, {"NS": ["1", "20"]}, {"BS": ["AA=="]}),
]
CONDITIONS = [
    *("#0 = :v", "#0 <> #1", "attribute_not_exists(#0.#1)", "size(#0) > size(#1)"),
    *("contains(#0, #1) OR NOT #2 IN (#0, :v)", "attribute_exists(#1[0].#0)", ":v = :w"),
]
UPDATES = [
    *("SET #0 = :v", "SET #0 = #1, #1 = #0", "SET #0.#1 = :v REMOVE #2", "REMOVE #0[0], #1.#0"),
    *(
        "SET #0 = if_not_exists(#1.#2, :v)",
        "SET #0 = list_append(#1, #0)",
        "REMOVE #0",
        "ADD #0 :w",
    ),
]
PROJECTIONS = ["#0", "#1, #0", "#0.#1, #1[0], #2"]
KEY = {"pk": {"S": "k"}}
SEEDS = range(5)


def any_value(chance, depth):
    """Nested names are those of the top level too."""
    kind = chance.choice("MLSS" if depth else "S")
    if kind == "M":
        return {"M": any_members(chance, depth - 1)}
    if kind == "L":
        return {"L": [any_value(chance, depth - 1) for _ in range(chance.randrange(3))]}
    return chance.choice(SCALARS)


def any_members(chance, depth):
    count = chance.randrange(len(NAMES) if depth == 2 else 8)
    return {name: any_value(chance, depth) for name in chance.sample(NAMES, count)}


def cases(seed):
    chance = random.Random(seed)
    for _ in range(60):
        item, size = normalise_item({**any_members(chance, 2), **KEY})
        # New strings, as from a request: one that was ever encoded keeps its UTF-8, and can match for that alone.
        names = {
            f"#{at}": name.encode().decode() for at, name in enumerate(chance.sample(NAMES, 3))
        }
        values, _ = normalise_item({":v": any_value(chance, 1), ":w": {"N": "1"}})
        yield item, encode_item(item), size, names, values


@pytest.fixture(params=[0, 1000])
def readers_max(request, monkeypatch):
    """Runs a test with and without room for further decoders."""
    monkeypatch.setattr(partial_items, "_readers", {})
    monkeypatch.setattr(partial_items, "READERS_MAX", request.param)


def test_ever_new_names_leave_nothing_for_the_collector_of_cycles(monkeypatch):
    monkeypatch.setattr(partial_items, "_readers", {})

    def classes():
        return len(dict.__subclasses__())

    gc.disable()
    try:
        before = classes()
        for name in map(str, range(partial_items.READERS_MAX + 100)):
            item = {name: {"S": "x"}}
            assert reader_of((name,))(encode_item(KEY | item)) == item
        assert classes() - before == partial_items.READERS_MAX
    finally:
        gc.enable()


@pytest.mark.usefixtures("readers_max")
@pytest.mark.parametrize("seed", SEEDS)
def test_named_attributes_are_read_in_their_order_however_they_are_escaped(seed):
    for item, body, _, aliases, _ in cases(seed):
        names = tuple(aliases.values())
        expected = [(name, value) for name, value in item.items() if name in names]
        for each in (body, json.dumps(item, ensure_ascii=True).encode()):
            assert [pair for pair in reader_of(names)(each).items() if pair[0] in names] == expected
            assert [pair for pair in open_item(each, names).items() if pair[0] in names] == expected
        assert encode_item(open_item(body, names)) == body


@pytest.mark.parametrize("seed", SEEDS)
def test_conditions_filters_and_projections_agree(seed):
    outcomes = set()
    for item, body, size, names, values in cases(seed):
        engine = MemoryEngine()
        engine.write([(DATA + b"k", pack_record(body, size, 1, 1))])
        given = {"names": names, "values": encode_item(values)}
        for text, shown in zip(CONDITIONS, PROJECTIONS * 3, strict=False):
            holds = parse_condition(text, names).evaluate(item, values)
            outcomes.add((text, holds))
            action = Action(CHECK, b"k", b"{}", 0, text, **given)
            assert isinstance(evaluate([action], {b"k": (body, size)}.get), Effect) == holds
            projection = parse_projection(shown, names)
            part = encode_item(projection.apply(item))
            assert project(projection, body) == part
            query = Query(1, 7, b"a", b"z", True, filter=text, projection=shown, **given)
            scan = PageScan(query, engine.walk(DATA + b"a", DATA + b"z"))
            while not scan.step():
                pass
            assert scan.page().items == (part if holds else b"")
    assert len(outcomes) > len(CONDITIONS) + 1


@pytest.mark.parametrize("seed", SEEDS)
def test_updates_leave_the_same_bytes_and_size(seed):
    done = set()
    for item, body, size, names, values in cases(seed):
        for text in UPDATES:
            action = Action(
                UPDATE, b"k", encode_item(KEY), 0, None, text, names, encode_item(values)
            )
            effect = evaluate([action], {b"k": (body, size)}.get)
            try:
                after = parse_update(text, names).apply(item, values).item
                expected = [(b"k", encode_item(after), check_updated_item(after))]
            except DynamoDBError as error:
                assert effect.message == error.message  # either outcome is right
            else:
                assert effect.mutations == expected
                done.add(text)
    assert len(done) >= len(UPDATES) - 2


@pytest.mark.parametrize("seed", SEEDS)
def test_items_are_the_same_whatever_the_order(seed):
    def reversed_members(members):
        return {
            name: {"M": reversed_members(value["M"])} if "M" in value else value
            for name, value in reversed(members.items())
        }

    for item, body, *_ in cases(seed):
        other = encode_item(reversed_members(item))
        for each in (other, other.replace(b'"1"}', b'"2"}', 1), other.replace(b'"A":', b'"Z":')):
            is_same = comparable_item(decode_item(each)) == comparable_item(item)
            assert same_items(body, each) == is_same


@pytest.mark.parametrize("kept", [100, 300_000], ids=["the rest is measured", "the part is"])
@pytest.mark.parametrize("excess", [0, 1])
def test_an_update_meets_the_limit_of_size_exactly(kept, excess):
    def text(length):
        return {"S": "x" * length}

    item = {**KEY, "a": text(kept), "b": text(100_000)}
    values = encode_item({":v": text(ITEM_SIZE_BYTES_MAX - kept - 5 + excess)})
    action = Action(UPDATE, b"k", encode_item(KEY), 0, None, "SET b = :v", None, values)
    effect = evaluate([action], {b"k": (encode_item(item), item_size(item))}.get)
    assert isinstance(effect, Effect) == (not excess)


@pytest.mark.parametrize("excess", [0, 1])
def test_with_many_or_long_names_the_whole_item_is_read(excess):
    many = tuple(map(str, range(NAMES_MAX + excess)))
    for names in (many, ("n" * (NAMES_LENGTH_MAX + excess),)):
        assert reader_of(names)(encode_item(KEY)) == (KEY if excess else {})


@pytest.mark.usefixtures("readers_max")
@pytest.mark.parametrize("body", [b"", b"[]", b'{"a":1}', b'{"b":{"S":"x"', b'{"a":{"S":"\xff"}}'])
def test_a_malformed_body_is_reported(body):
    for read in (reader_of(("a",)), lambda body: open_for_update(body, 9, ["a"], ["a"])):
        with pytest.raises(MalformedItem):
            read(body)


@pytest.mark.parametrize("name", NAMES, ids=range(len(NAMES)))
def test_the_key_of_an_entrys_item_is_found_under_any_name(name):
    item_key, item = item_key_reader(300, [name], b""), {**KEY, name: {"S": "x"}}
    assert item_key(encode_item(item)) == encode_key(300, KeySchema(name, "S"), item)
    for body in (encode_item(KEY), encode_item({name: {"S": 1}}), encode_item({name: {}}), b"{"):
        assert item_key(body) == b""


@pytest.mark.parametrize("seed", range(4))
def test_a_reader_that_stops_early_finds_the_item_s_own_attributes(seed, monkeypatch):
    monkeypatch.setattr(partial_items, "HEAD_FROM_BYTES", 0)
    monkeypatch.setattr(partial_items, "HEAD_PARTS", 1)
    chance, names = random.Random(seed), ["a", "aa", "S", "M", "}", '"a', '"a":{"S":"x"},']

    def any_map(depth):
        some = chance.sample(names, chance.randint(0, 5))
        return {
            name: {"M": any_map(depth - 1)}
            if depth and chance.random() < 0.3
            else chance.choice(SCALARS)
            for name in some
        }

    for _ in range(500):
        item, wanted = any_map(2), tuple(chance.choices(names[:5], k=chance.randint(1, 2)))
        found = reader_of(wanted)(encode_item(item))
        assert list(found.items()) == [pair for pair in item.items() if pair[0] in wanted]


@pytest.mark.parametrize(
    ("before", "length", "stops"),
    [(0, 8192, True), (0, 8191, False), (900, 8192, True), (1024, 8192, False)],
)
def test_a_reader_stops_early_in_the_first_part_of_a_long_body(before, length, stops):
    body = (b'{"x":{"S":"%b"},"a":{"N":"1"},"rest":' % (b"x" * before)).ljust(length, b"?")
    if stops:
        assert reader_of(("a",))(body) == {"a": {"N": "1"}}
    else:
        with pytest.raises(MalformedItem):
            reader_of(("a",))(body)
