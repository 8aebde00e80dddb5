"""The clients of one region, and the function that its table triggers."""

import json
import math
from string import ascii_lowercase

from datamodel.api import lambda_routes
from datamodel.items.items import decode_item
from runtime.http.client import HttpResponse
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.fake_http import FakeServer, Step
from tests.simulation.clusters.walks import TABLE
from tests.simulation.mixed.beside_regions import has_vectors
from tests.simulation.mixed.global_tables.answers import KEPT
from tests.simulation.operator.installation import RoutedRequest
from tests.simulation.parts import ANSWER_S
from tests.simulation.regions.writers import Writers, key_of
from tests.support import vectors

VECTOR_INDEX = vectors.index() | {"VectorAttribute": {"AttributeName": "point"}}
QUERY = (2, -1)


class Clients(Writers):
    """Write slowly and to many items, so that a later write seldom hides a lost one."""

    names = ascii_lowercase
    rates = (0.5, 1.0)

    def __init__(self, region, numbers, history, answers):
        super().__init__(region, region.name, numbers)
        self._history, self._answers = history, answers

    def _send(self, operation, members, then):
        self._answers.readers[self._cluster].call(operation, members, then)

    def _write(self, then):
        if self.is_on:
            members = {"TableName": TABLE, "Key": key_of("a")}
            self._cluster.routers[0].call("GetItem", members, self._check_served)
            if has_vectors(self._world.seed):  # a search keeps ranges in memory, which must follow
                self._cluster.routers[0].call("SearchVectors", _search(3), self._check_served)
            super()._write(then)
        else:
            then()  # they go on after a pause

    def _put(self, name, *, is_mortal=False):
        members, number = super()._put(name, is_mortal=is_mortal)
        if has_vectors(self._world.seed) and int(number) % 7:
            members["Item"]["point"] = {"L": vectors.numbers(divmod(int(number), 16))}
        return members, number

    def _check_served(self, status, _body):
        table = self._history.tables.get(self._cluster)
        if table and table.is_withheld and table.opened_at == math.inf:
            if status == 200:
                self._world.violate("unfilled-serves", table)
            if status == 400:
                took_effect("an unfilled replica refused a client")

    def delete_many(self):
        for name in self._world.rng.sample(self.names, len(self.names) // 2):
            members = {"TableName": TABLE, "Key": key_of(name), "ReturnValues": "ALL_OLD"}
            self._ask("DeleteItem", members, lambda: None, set())

    def keep_one(self):
        """Put a new item that must never be absent."""
        members, number = self._put(f"{KEPT}{self._next()}")
        self._ask("PutItem", members, lambda: None, {number})

    def touch_kept(self, count):
        """Read or update items that must be there. An update of an absent one would spoil it in all regions."""
        rng, names = self._world.rng, self._answers.kept_in(self._cluster)
        for name in rng.sample(names, min(count, len(names))):
            if rng.random() < 0.5:
                members = {"TableName": TABLE, "Key": key_of(name), "ConsistentRead": True}
                self._send("GetItem", members, lambda *_: None)
            else:
                members, number = self._update(name)
                self._ask(
                    "UpdateItem", members | {"ReturnValues": "ALL_OLD"}, lambda: None, {number}
                )

    def unapplied(self):
        """Return the acknowledged writes that no log has."""
        return sorted(self.puts - self._history.numbers)

    def difference(self, table):
        """Return how the table or its indexes, as a client reads them, differ from the history."""
        expected = _by_name(map(decode_item, table.bodies().values()))
        indexes = [{"IndexName": it.name} for it in table.row.global_indexes if it.name == "of-v"]
        for members in ({"ConsistentRead": True}, *indexes):
            found, page = [], {}
            while not page or "LastEvaluatedKey" in page:
                start = {"ExclusiveStartKey": page["LastEvaluatedKey"]} if page else {}
                page = call(self._cluster, "Scan", TableName=TABLE, **members, **start)
                found += page["Items"]
            if len(found) != len(expected) or _by_name(found) != expected:
                return f"{table}: Scan {members} finds {found}, not {expected}"
        return self._inexact(table, expected) if has_vectors(self._world.seed) else ""

    def _inexact(self, table, items):
        points = {
            name: [int(each["N"]) for each in item["point"]["L"]]
            for name, item in items.items()
            if "point" in item
        }
        for count in (100, 3):
            results = call(self._cluster, "SearchVectors", **_search(count))["SearchResults"]
            found = [(each["Item"]["sk"]["S"], each["Score"]) for each in results]
            if not vectors.is_exact(found, VECTOR_INDEX["DistanceFunction"], QUERY, points, count):
                return f"{table}: a search finds {found} among {points}"
        self._world.stats["exact searches of a global table"] += bool(points and table.global_id)
        return ""


def _search(count):
    return vectors.search(QUERY, TableName=TABLE, TopK=count)


def _by_name(items):
    return {each["sk"]["S"]: each for each in items}


class Function(FakeServer):
    """Keeps the last state of each item that its trigger has brought."""

    def __init__(self, region):
        super().__init__()
        self._region, self._world = region, region.world
        self._table, self._stream, self._since, self._last = None, "", math.inf, {}
        self._world.http_servers[region.name, 80] = self

    def follow(self, table, now):
        """Give a table the trigger, unless it has that. A restored one may have kept it."""
        if table is self._table:
            return
        described = call(self._region, "DescribeTable", TableName=TABLE)["Table"]
        self._stream, self._last = described["LatestStreamArn"], {}
        self._create(
            "CreateFunction",
            FunctionName="function",
            PackageType="Image",
            Code={"ImageUri": f"http://{self._region.name}/"},
            Role="arn:aws:iam::000000000000:role/functions",
        )
        self._create(
            "CreateEventSourceMapping",
            FunctionName="function",
            EventSourceArn=self._stream,
            StartingPosition="TRIM_HORIZON",
        )
        self._table, self._since = table, now()

    def _create(self, name, **members):
        router, world, replies = self._region.routers[0], self._world, []
        context = RoutedRequest(b"0" * 52)
        context.route = lambda_routes.PROTOCOL.routes[name].request
        request = f"Lambda.{name}", json.dumps(members).encode(), context
        router.post(lambda: router.product.dispatch(*request, lambda *it: replies.append(it)))
        world.run(world.now + ANSWER_S, lambda: bool(replies))
        if not any(status < 300 or b"already exist" in body for status, body in replies):
            world.violate("no-trigger", replies)

    def next_step(self):
        for record in json.loads(self.requests.pop().body)["Records"]:
            change = record["dynamodb"]
            if change.get("OldImage") == change.get("NewImage"):
                self._world.note("triggered-for-nothing", (self._region, change))
            if record["eventSourceARN"] == self._stream:
                took_effect("a replica of a global table triggered a function")
                self._last[change["Keys"]["sk"]["S"]] = change.get("NewImage")
        return Step(HttpResponse(200, b"{}"))

    def difference(self, table):
        """Return a change of the followed table that has not arrived."""
        for key in table.items if table is self._table else ():
            before, body = table.held(key, self._since).body, table.held(key).body
            if before != body:
                name = decode_item(before or body)["sk"]["S"]
                if self._last.get(name, {}) != (body and decode_item(body)):
                    return f"the function of {table} has {self._last.get(name)} as {name}"
        return ""
