"""A table into which release 1.0.0rc1 has merged two indexes that contradict each other, on real processes."""

import pytest
from botocore.exceptions import ClientError

from tests.unit.catalog.test_conflicts import gsi, ttl
from tests.upgrade.regions import (
    A,
    B,
    Region,
    await_items,
    await_replicas,
    introduce,
    linked,
    until,
)
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import ORDER

pytestmark = pytest.mark.timeout(900)

LAST_WITH_CONTRADICTIONS = "f4a6a62e"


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


def test_each_region_heals_when_it_is_upgraded_and_none_undoes_another(tmp_path):
    check_out(LAST_WITH_CONTRADICTIONS, old := tmp_path / "old")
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

        b.upgrade(*ORDER)
        await_indexes(b, "texts")
        put(b, "between", S="text")
        before = [each.row("songs").global_indexes for each in (a, b)]
        b.db.update_time_to_live(TableName="songs", TimeToLiveSpecification=ttl("ends"))
        b.regions("repair", "songs")  # it ends when both have the same settings
        assert a.row("songs").time_to_live.attribute == "ends"
        assert [each.row("songs").global_indexes for each in (a, b)] == before

        a.upgrade(*ORDER)
        await_indexes(a, "texts")
        put(a, "after", S="text")
        await_items("songs", dict.fromkeys(("texts", "numbers", "between", "after"), 1), a, b)
