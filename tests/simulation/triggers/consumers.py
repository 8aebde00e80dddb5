"""Functions, a queue and a Kinesis stream that fail at random, and check what they get.

Each item is a counter, so its changes are numbered from 1.
"""

import json
from base64 import b64decode

from runtime.http.client import HttpResponse
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.fake_http import FakeServer, Step


def change_of(record):
    if "NewImage" in record.get("truncated", ()):
        return record["dynamodb"]["Keys"]["pk"]["S"], None
    item = record["dynamodb"]["NewImage"]
    return item["pk"]["S"], int(item["n"]["N"])


class Consumer(FakeServer):
    """Keeps the last change of each item, as an index or a cache would."""

    def __init__(self, world, name, is_calm):
        super().__init__()
        self.world, self.name, self.is_calm = world, name, is_calm
        self.failing = world.rng.choice((0, 0.05, 0.15))
        self.newest, self.last = {}, {}
        world.http_servers[name, 80] = self

    def take(self, key, number):
        newest = self.newest.get(key, 0)
        self.world.log("TAKEN", self.name, key, number)
        self.world.stats["records" if number > newest else "repeats"] += 1
        if number <= newest:
            took_effect("a consumer got a change again")
        if number > newest + 1:
            self.world.note("gap", (self.name, key, newest, number))
        if number <= newest and self.is_calm:
            self.world.note("repeat", (self.name, key, number))
        self.newest[key], self.last[key] = max(newest, number), number

    def fails(self):
        return self.world.rng.random() < self.failing

    def next_step(self):
        rng = self.world.rng
        answer = self.answer(json.loads(self.requests.pop().body))
        if not self.is_calm and self.fails() and rng.random() < 0.3:
            if answer is not None:
                took_effect("a consumer's answer was lost after it had done the work")
            return rng.choice((Step(), Step(delay_s=1e9)))  # the work is done, and the answer lost
        if answer is None:
            took_effect("a consumer failed a whole batch")
        response = (
            HttpResponse(500) if answer is None else HttpResponse(200, json.dumps(answer).encode())
        )
        return Step(response, rng.choice((0.002, 0.02, 0.2)) * rng.random())


class Function(Consumer):
    """Fails as a whole, or from some record on."""

    def answer(self, event):
        if self.fails():
            return None
        for record in event["Records"]:
            if self.fails() and self.world.rng.random() < 0.3:
                took_effect("a function failed from the middle of a batch")
                return {
                    "batchItemFailures": [{"itemIdentifier": record["dynamodb"]["SequenceNumber"]}]
                }
            self.take(*change_of(record))
        return {}


class PoisonedFunction(Consumer):
    """Never takes some changes. It is its own queue for failures too, where they count as taken."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._by_sequence = {}

    def answer(self, request):
        if "QueueName" in request:
            return None if self.fails() else {"QueueUrl": "queue"}
        if "MessageBody" in request:
            batch = json.loads(request["MessageBody"])["DDBStreamBatchInfo"]
            took_effect("a poisoned change reached the queue of failures")
            self.world.stats["given up"] += 1
            self.take(*self._by_sequence[batch["startSequenceNumber"]])
            return {"MessageId": "id"}
        changes = {
            each["dynamodb"]["SequenceNumber"]: change_of(each) for each in request["Records"]
        }
        self._by_sequence |= changes
        if any(number % 7 == 3 for _, number in changes.values()):
            return None
        for change in changes.values():
            self.take(*change)
        return {}


class WindowedFunction(Consumer):
    """Gathers changes in the state of a tumbling window, and takes them at its end."""

    def answer(self, event):
        if self.fails():
            return None
        gathered = [*event["state"].get("changes", ()), *map(change_of, event["Records"])]
        if event["isFinalInvokeForWindow"]:
            self.world.stats["windows"] += 1
            for change in gathered:
                self.take(*change)
        return {"state": {"changes": gathered}}


class Kinesis(Consumer):
    """Throttles single records, and takes the others in any order."""

    def answer(self, request):
        entries = request.get("Records", [])
        results = [
            {"ErrorCode": "ProvisionedThroughputExceededException"} if self.fails() else {}
            for _ in entries
        ]
        for place in self.world.rng.sample(range(len(entries)), len(entries)):
            if not results[place]:
                self.take(*change_of(json.loads(b64decode(entries[place]["Data"]))))
        if any(results):
            took_effect("Kinesis throttled a record")
        return {"Records": results}
