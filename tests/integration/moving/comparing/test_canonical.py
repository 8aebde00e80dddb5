"""Equal items have one digest however they are spelled, and items that differ in anything have two."""

import base64
from decimal import Context, Decimal
from random import Random

import pytest

from cli.copying.comparing.canonical import (
    NoItem,
    canonical_item,
    differing_paths,
    digest_of,
    key_of,
    quick_digest,
)

SCALARS = ("S", "N", "B")
EXACT = Context(prec=200)


def digest(item):
    canonical = canonical_item(item)
    assert quick_digest(item) == (canonical, digest_of(canonical))
    return digest_of(canonical)


def scalar(random, kind):
    if kind == "N":
        digits = random.randrange(10 ** random.choice((1, 5, 38)))
        return Decimal(f"{random.choice('+-')}{digits}E{random.randint(-60, 60)}")
    data = random.randbytes(random.randrange(6))
    return data if kind == "B" else data.decode("latin-1")


def value(random, depth=0):
    """A value of any of the ten types, as a pair of Python objects that compare as DynamoDB's values do."""
    kind = random.choice((*SCALARS, "SS", "NS", "BS", "BOOL", "NULL", *"MMLL"[: 4 * (depth < 3)]))
    size = random.randrange(4)
    if kind == "M":
        return kind, {scalar(random, "S"): value(random, depth + 1) for _ in range(size)}
    if kind == "L":
        return kind, [value(random, depth + 1) for _ in range(size)]
    if kind in ("BOOL", "NULL"):
        return kind, kind == "NULL" or size < 2
    if kind in SCALARS:
        return kind, scalar(random, kind)
    return kind, {scalar(random, kind[0]) for _ in range(size + 1)}


def spelled(random, kind, content):
    """One of the value's many forms in JSON."""
    if kind == "M":
        names = random.sample(sorted(content), len(content))
        return {kind: {name: spelled(random, *content[name]) for name in names}}
    if kind == "L":
        return {kind: [spelled(random, *each) for each in content]}
    if kind in ("SS", "NS", "BS"):
        members = random.sample(sorted(content), len(content))
        return {kind: [spelled(random, kind[0], each)[kind[0]] for each in members]}
    if kind == "N":
        plain = f"{content:f}"
        padded = plain + ("00" if "." in plain else ".0")
        return {kind: random.choice((plain, padded, f"{content:E}", f"{content:+e}"))}
    if kind == "B":
        return {kind: base64.b64encode(content).decode().rstrip(random.choice("= "))}
    return {kind: content}


def changed(random, kind, content):
    """The value with one change somewhere inside."""
    if kind == "N" and content:
        return kind, EXACT.add(content, Decimal(1).scaleb(content.as_tuple().exponent))
    if kind == "M" and content:
        name = random.choice(sorted(content))
        return kind, content | {name: changed(random, *content[name])}
    if kind == "L" and content:
        return kind, [*content[:-1], changed(random, *content[-1])]
    while (other := value(random)) == (kind, content):
        pass
    return other


def test_digests_are_equal_exactly_when_items_are():
    for seed in range(400):
        random = Random(seed)
        item = "M", {name: value(random) for name in "abc"}
        one, same = (spelled(random, *item)["M"] for _ in range(2))
        other = spelled(random, *changed(random, *item))["M"]
        assert digest(one) == digest(same) != digest(other), seed
        one, same, other = map(canonical_item, (one, same, other))
        assert not list(differing_paths(one, same)), seed
        assert len({path[0] for path in differing_paths(one, other)}) == 1, seed


def test_values_that_look_alike_differ():
    values = [
        *({"S": text} for text in ("", "1", "MQ==", "\u00e9", "e\u0301", "true")),
        *({"N": text} for text in ("1", "-1", "0", "1" * 38, "1" * 37 + "2", "1" * 39, "1" * 40)),
        *({"B": text} for text in ("", "MQ==", "MQA=")),
        {"SS": ["1"]},
        {"NS": ["1"]},
        {"BS": ["MQ=="]},
        {"SS": ["a", "b"]},
        {"SS": ["a,b"]},
        {"L": [{"S": "a"}, {"S": "b"}]},
        {"L": [{"S": "b"}, {"S": "a"}]},
        {"L": []},
        {"M": {}},
        {"M": {"S": {"S": "1"}}},
        {"NULL": True},
        {"BOOL": True},
        {"BOOL": False},
    ]
    assert len({digest({}), *(digest({"a": each}) for each in values)}) == len(values) + 1


def test_keys_are_equal_by_value():
    one = {"pk": {"N": "1.50"}, "sk": {"B": "MQ"}, "other": {"S": "a"}}
    other = {"sk": {"B": "MQ=="}, "pk": {"N": "15E-1"}}
    keys = {key_of(canonical_item(each), ["pk", "sk"]) for each in (one, other)}
    assert keys == {b'{"pk":{"N":"1.5"},"sk":{"B":"MQ=="}}'}


@pytest.mark.parametrize(
    "item",
    [
        [],
        {"a": 1},
        {"a": {}},
        {"a": {"X": 1}},
        {"a": {"N": 1}},
        {"a": {"B": "*"}},
        {"a": {"M": []}},
    ],
)
def test_what_is_no_item_is_refused(item):
    with pytest.raises(NoItem):
        canonical_item(item)


def test_paths_lead_into_maps_and_lists():
    def item(text, *more):
        lines = {"L": [{"S": "same"}, {"S": text}]}
        return {"address": {"M": {"lines": lines}}, "list": {"L": list(more)}, text: {"NULL": True}}

    paths = differing_paths(item("x"), item("y", {"S": "more"}))
    assert list(paths) == ["address.lines[1]", "list", "x", "y"]
