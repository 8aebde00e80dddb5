"""The tables and requests of a run. Each put has a key of its own, so the end shows if it was done."""

from bisect import bisect_right
from itertools import count
from typing import NamedTuple

from datamodel.items.key_encoding import encode_key, partition_bounds
from tests.chaos.tables import first_in_each
from tests.simulation.clusters.clients import definition
from tests.simulation.clusters.copies import call
from tests.simulation.parts import Part, wait

BUSY, QUIET = "busy", "quiet"
PARTITIONS = 4
PLACES = tuple(range(PARTITIONS))
"""The partitions of a table in key order. Requests use one partition key in each."""
ITEMS = 75
"""Under each key of the busy table, in the beginning."""


class Request(NamedTuple):
    """One request. `puts` are the sort keys that it writes."""

    operation: str
    members: dict
    puts: tuple[str, ...] = ()


def _item(key, name):
    return {"pk": {"S": key}, "sk": {"S": name}}


def _batch(table, items):
    return {"RequestItems": {table: [{"PutRequest": {"Item": each}} for each in items]}}


class Tables(Part):
    """Creates and fills the tables. Its other methods make a request for some of a table's `PLACES`."""

    def __init__(self, cluster):
        self._cluster, self._rng = cluster, cluster.world.rng
        self._names = (f"put {number}" for number in count())
        self._keys = {}

    def set_up(self):
        call(self._cluster, "ListTables")
        for table in (BUSY, QUIET):
            call(self._cluster, "CreateTable", **definition(table, PARTITIONS, has_indexes=False))
        wait(self._cluster.world, self._inactive, "not-created")
        self._keys = {table: self._keys_in_each(table) for table in (BUSY, QUIET)}
        items = [_item(key, str(number)) for key in self._keys[BUSY] for number in range(ITEMS)]
        for first in range(0, len(items), 25):
            left = _batch(BUSY, items[first : first + 25])["RequestItems"]
            while left:
                left = call(self._cluster, "BatchWriteItem", RequestItems=left)["UnprocessedItems"]

    def _keys_in_each(self, table):
        schema = self._cluster.routers[0].product.catalog.view.tables[table].key_schema
        bounds = partition_bounds(1, PARTITIONS)[1:]
        found = first_in_each(
            PARTITIONS, lambda n: bisect_right(bounds, encode_key(1, schema, _item(f"k{n}", "0")))
        )
        return [f"k{n}" for n in found]

    def _some_key(self, table, places):
        return self._keys[table][self._rng.choice(places)]

    def _inactive(self):
        answers = (call(self._cluster, "DescribeTable", TableName=each) for each in (BUSY, QUIET))
        return [each for each in answers if each["Table"]["TableStatus"] != "ACTIVE"]

    def stored(self):
        """Return the sort keys that strong Scans find in both tables."""
        found = set()
        for table in (BUSY, QUIET):
            page = call(self._cluster, "Scan", TableName=table, ConsistentRead=True)
            while True:
                found.update(item["sk"]["S"] for item in page["Items"])
                if "LastEvaluatedKey" not in page:
                    break
                rest = {"ConsistentRead": True, "ExclusiveStartKey": page["LastEvaluatedKey"]}
                page = call(self._cluster, "Scan", TableName=table, **rest)
        return found

    def _new_items(self, table, places, number):
        names = tuple(next(self._names) for _ in range(number))
        return [_item(self._some_key(table, places), name) for name in names], names

    def get(self, table, places):
        key = _item(self._some_key(table, places), "0")
        return Request("GetItem", {"TableName": table, "Key": key, "ConsistentRead": True})

    def put(self, table, places):
        (item,), names = self._new_items(table, places, 1)
        return Request("PutItem", {"TableName": table, "Item": item}, names)

    def batch(self, table, places):
        items, names = self._new_items(table, places, 12)
        return Request("BatchWriteItem", _batch(table, items), names)

    def transaction(self, table, places):
        items, names = self._new_items(table, places, 3)
        actions = [{"Put": {"TableName": table, "Item": each}} for each in items]
        return Request("TransactWriteItems", {"TransactItems": actions}, names)

    def query(self, table, places):
        members = {
            "KeyConditionExpression": "pk = :key",
            "ExpressionAttributeValues": {":key": {"S": self._some_key(table, places)}},
        }
        return Request("Query", members | _filtered(table, 16))

    def scan(self, table, places):
        members = {"Segment": self._rng.choice(places), "TotalSegments": PARTITIONS}
        return Request("Scan", members | _filtered(table, 50))

    def single(self, table, places):
        return self._rng.choice((self.get, self.put))(table, places)

    def mixed(self, table, places):
        return self._rng.choice((self.single, self.query, self.batch))(table, places)


def _filtered(table, limit):
    return {"TableName": table, "Limit": limit, "FilterExpression": "attribute_exists(absent)"}
