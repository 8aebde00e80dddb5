"""The count of an attribute's changes is the same wherever the overlay's runs end."""

import random
from itertools import pairwise

import pytest

from datamodel.items.items import encode_item
from runtime.archive import overlay
from runtime.archive.attribute_changes import AttributeChanges

VALUES = {"no item": b"", "none": b"{}", "a": b'{"v":{"S":"a"}}', "b": b'{"v":{"S":"b"}}'}


def body(value, number):
    other = {"other": {"N": str(number)}}
    if value in ("no item", "none"):
        return None if value == "no item" else encode_item(other)
    return encode_item(other | {"v": {"S": value}})


@pytest.mark.parametrize("run_bytes", [1, 30_000, overlay.RUN_BYTES])
def test_it_is_that_of_the_list_of_versions(monkeypatch, run_bytes):
    monkeypatch.setattr(overlay, "RUN_BYTES", run_bytes)
    rng, changed, written = random.Random(1), overlay.Overlay(0), {}
    for time_us in range(1, 400):
        key, value = b"%d" % rng.randrange(100), rng.choice(list(VALUES))
        stored, is_foreign = body(value, time_us), rng.random() < 0.5
        written.setdefault(key, []).append((VALUES[value], is_foreign))
        changed.add([(key, stored, time_us)])
        changed.add_attributes([(key, AttributeChanges.of("v", stored, is_foreign=is_foreign))])
    expected = {}
    for key, versions in written.items():
        steps = [(old[0], new[1]) for old, new in pairwise(versions) if old[0] != new[0]]
        replaced, is_foreign = steps[-1] if steps else (b"", versions[0][1])
        ends = versions[0][0], versions[-1][0]
        expected[key] = AttributeChanges(*ends, is_foreign, len(steps), replaced)
    assert {row.key: row.attribute for row in changed.page(b"", b"\xff")[0]} == expected


def test_the_order_of_a_set_is_no_change():
    one, other = (
        AttributeChanges.of("v", encode_item({"v": {"SS": list(each)}})) for each in ("ab", "ba")
    )
    assert one.then(other).count == 0
