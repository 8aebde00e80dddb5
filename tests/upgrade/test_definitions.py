"""A table into which release 1.0.0rc1 has merged two indexes that contradict each other, on real processes."""

import pytest
from botocore.exceptions import ClientError

from tests.unit.catalog.test_conflicts import gsi
from tests.upgrade.regions import (
    A,
    B,
    Region,
    await_items,
    await_replicas,
    introduce,
    linked,
    until,
    upgrade_at_once,
)
from tests.upgrade.releases import FIRST_CANDIDATE, check_out

pytestmark = pytest.mark.timeout(900)


def await_indexes(region, *names):
    def found():
        table = region.db.describe_table(TableName="songs")["Table"]
        return {i["IndexName"]: i["IndexStatus"] for i in table.get("GlobalSecondaryIndexes", ())}

    until(lambda: found() == dict.fromkeys(names, "ACTIVE"), f"{names} in {region.region}")


def put(region, key, **value):
    region.db.put_item(TableName="songs", Item={"pk": {"S": key}, "n": {"N": "1"}, "x": value})


def add_index_alone(region, name, **value):
    region.db.update_table(TableName="songs", **gsi(name, "x", *value))
    await_indexes(region, name)
    put(region, name, **value)


def test_both_regions_keep_the_same_index_after_the_upgrade(tmp_path):
    check_out(FIRST_CANDIDATE, old := tmp_path / "old")
    with linked(Region(tmp_path, A, old), Region(tmp_path, B, old)) as (a, b):
        a.create("songs")
        a.update("songs", "Create", b)
        await_replicas("songs", a, b)
        b.stop()
        add_index_alone(a, "texts", S="text")
        a.stop()
        b.start()
        add_index_alone(b, "numbers", N="7")
        a.start()
        introduce(a, b)
        for region in (a, b):
            await_indexes(region, "texts", "numbers")
            for value in ({"S": "text"}, {"N": "7"}):
                with pytest.raises(ClientError, match="Type mismatch"):
                    put(region, "refused", **value)

        upgrade_at_once(a, b)
        for region in (a, b):
            await_indexes(region, "texts")
            put(region, region.region, S="text")
        await_items("songs", dict.fromkeys(("texts", "numbers", A, B), 1), a, b)
