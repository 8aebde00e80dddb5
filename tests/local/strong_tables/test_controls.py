"""The clock, the reset and the faults of `quorate local`, on strong tables."""

import pytest
from botocore.exceptions import ClientError

from tests.support.strong_tables import HERE, REGIONS, THERE, make_strong

KEY = {"pk": {"S": "a"}, "sk": {"S": "1"}}


def put(client, table, **attributes):
    client.put_item(TableName=table, Item=KEY | {k: {"N": str(v)} for k, v in attributes.items()})


def test_the_clock_expires_items_in_all_regions_and_a_reset_drops_the_table(db, clients, strong):
    name = strong()
    expiry = {"Enabled": True, "AttributeName": "ends"}
    clients[HERE].update_time_to_live(TableName=name, TimeToLiveSpecification=expiry)
    put(clients[THERE], name, ends=int(db.clock.now()) + 3600)
    for seconds, count in ((1800, 1), (3600, 0)):
        db.clock.advance(seconds)
        assert [clients[each].scan(TableName=name)["Count"] for each in REGIONS] == [count] * 3
    db.reset()
    assert [clients[each].list_tables()["TableNames"] for each in REGIONS] == [[]] * 3


def test_faults_hit_in_their_own_region(db, clients, strong):
    name, there = strong(), clients[THERE]
    db.regions[THERE].create_table(TableName="regional")

    def seen(client, **options):
        return client.get_item(TableName=name, Key=KEY, **options)["Item"]["n"]["N"]

    for table in (name, "regional"):
        put(there, table, n=1)
    with db.regions[THERE].faults.stale():
        for table in (name, "regional"):
            put(there, table, n=2)
        assert [seen(there), seen(there, ConsistentRead=True), seen(clients[HERE])] == [
            "1",
            "2",
            "2",
        ]
        both = there.batch_get_item(RequestItems={t: {"Keys": [KEY]} for t in (name, "regional")})
        assert [items[0]["n"]["N"] for items in both["Responses"].values()] == ["1", "1"]
        assert there.scan(TableName=name)["Items"][0]["n"]["N"] == "1"
    with db.regions[THERE].faults.throttle(table=name):
        with pytest.raises(ClientError, match="Throttling"):
            put(there, name, n=3)
        assert seen(clients[HERE]) == "2"


def test_a_stale_fault_from_before_the_table_was_strong_says_so(db, clients):
    db.create_table(TableName="things")
    put(clients[HERE], "things")
    db.faults.stale()
    make_strong(clients, "things")
    with pytest.raises(ClientError, match="has become strong since the fault 'stale' was added"):
        clients[HERE].scan(TableName="things")
