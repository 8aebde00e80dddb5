"""Judges what clients read by what clients were told before. It sees no log, stamp or disk.

Each write gives its item a value that no other write has. A table that has shown one value of an item, and later
acknowledges or shows another state, has replaced that value, whatever the clocks say. It must never show it again.
A replica that is called up to date owes all that the other members owed before. A restore takes back what one
region owes to the time of its copy, and nothing of the others.
"""

from collections import defaultdict
from functools import partial
from typing import NamedTuple

from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.walks import TABLE
from tests.support.clients.environment import error_code

LOOK_S = 3.0
"""Each region's table is read so often."""
KEPT = "kept"
"""Items whose names begin like this never expire, and no client deletes them."""
HELD, REPLACED, DELETED = "held", "replaced", "deleted"


class Answer(NamedTuple):
    """The value that each item had at some moment of a request; None if it was absent."""

    values: dict[str, str | None]
    sent_at: float
    answered_at: float
    is_read: bool


def value_of(item):
    return item["v"]["N"] if item else None


def written_by(operation, members):
    """Return the value that a request or an action gives to each item."""
    if "Item" in members:
        return {members["Item"]["sk"]["S"]: value_of(members["Item"])}
    if "Key" in members:
        value = members.get("ExpressionAttributeValues", {}).get(":v")
        return {members["Key"]["sk"]["S"]: value and value["N"]}
    actions = (
        members["RequestItems"][TABLE] if "RequestItems" in members else members["TransactItems"]
    )
    return {
        name: value
        for action in actions
        for name, value in written_by(*next(iter(action.items()))).items()
    }


class Reader:
    """What the clients of one region know.

    A name can pass from one table to the next. So an answer counts only if DescribeTable gives the same id before
    and after its request.

    Attributes:
        table_id: The last one that was described; empty if there is none.
        facts: Of that table, by an item's name: since when it is known to have held, replaced or deleted a value.
        described_at: When the last DescribeTable was sent that has an answer.
    """

    def __init__(self, region, answers):
        self._region, self._world, self._answers = region, region.world, answers
        self.go_back()
        self._look_now_and_then()

    def save(self):
        return self.table_id, {name: dict(each) for name, each in self.facts.items()}

    def go_back(self, table_id="", facts=()):
        """Forget all but what `save` has returned. Requests that are under way will not count."""
        now = self._world.now
        self.table_id, self.described_at, self._unconfirmed = table_id, now, []
        self.facts = defaultdict(dict, {name: dict.fromkeys(facts[name], now) for name in facts})

    def call(self, operation, members, then=lambda *_: None):
        """Send a request about single items, and note its answer."""
        queue, sent_at = self._unconfirmed, self._world.now

        def answered(status, body):
            if status == 200:
                self._note(partial(Answer, sent_at=sent_at), queue, operation, members, body)
            then(status, body)

        self._region.routers[0].call(operation, members, answered)

    def _note(self, answer, queue, operation, members, body):
        answer = partial(answer, answered_at=self._world.now)
        if operation == "GetItem" or members.get("ReturnValues") == "ALL_OLD":
            found = body.get("Item") or body.get("Attributes")
            queue.append(answer({members["Key"]["sk"]["S"]: value_of(found)}, is_read=True))
        if operation != "GetItem":
            values = written_by(operation, members)
            for request in body.get("UnprocessedItems", {}).get(TABLE, ()):
                del values[request["PutRequest"]["Item"]["sk"]["S"]]
            queue.append(answer(values, is_read=False))
            self._answers.acknowledged |= dict.fromkeys(
                filter(None, values.values()), self._world.now
            )

    def _look_now_and_then(self):
        self.look()
        self._world.after(LOOK_S, self._look_now_and_then)

    def look(self):
        """Begin to read the whole table, and to judge all answers so far."""
        queue, sent_at, values = self._unconfirmed, self._world.now, dict.fromkeys(self.facts)

        def ask(**start):
            members = {"TableName": TABLE, "ConsistentRead": True, **start}
            self._region.routers[0].call("Scan", members, answered)

        def answered(status, page):
            values.update((each["sk"]["S"], value_of(each)) for each in page.get("Items", ()))
            if "LastEvaluatedKey" in page:
                ask(ExclusiveStartKey=page["LastEvaluatedKey"])
                return
            if status == 200:
                queue.append(Answer(values, sent_at, self._world.now, is_read=True))
            self.describe()

        ask()

    def describe(self):
        queue, sent_at = self._unconfirmed, self._world.now

        def answered(status, body):
            is_gone = status == 400 and error_code(body) == "ResourceNotFoundException"
            if queue is not self._unconfirmed or not (status == 200 or is_gone):
                return
            if (table_id := "" if is_gone else body["Table"]["TableId"]) != self.table_id:
                self.go_back(table_id)
            self.described_at = max(self.described_at, sent_at)
            while queue is self._unconfirmed and queue and queue[0].answered_at <= sent_at:
                answer = queue.pop(0)
                if table_id:
                    self._learn(answer)

        self._region.routers[0].call("DescribeTable", {"TableName": TABLE}, answered)

    def _learn(self, answer):
        for name, value in answer.values.items():
            facts = self.facts[name]
            earlier = [fact for fact, since in facts.items() if since < answer.sent_at]
            if answer.is_read:
                self._answers.check(self._region, name, value, earlier)
            for _, old in earlier:
                if old != value:
                    facts.setdefault((REPLACED, old), answer.answered_at)
                if value is None:
                    facts.setdefault((DELETED, old), answer.answered_at)
            if value is not None:
                facts.setdefault((HELD, value), answer.answered_at)

    def inherit(self, other, before):
        """Owe from now on what another region's table owed before a time."""
        for name, facts in other.facts.items():
            for fact, since in facts.items():
                if since < before:
                    self.facts[name].setdefault(fact, self._world.now)


class Answers:
    """The readers of all regions.

    Attributes:
        acknowledged: When the write of each value was acknowledged.
        rewound: The values that a rewind has tried to write again, and the names that it has tried to delete.
        held: The regions that the last verdicts have bound. One whose table its clients did not know is missing.
        rested_at: When the regions were last at rest.
        disturbed_at: When a replica was last set back, or given a reason to go.
    """

    rested_at, disturbed_at = 0.0, -1.0

    def __init__(self, installation):
        self._world = installation.world
        self.acknowledged, self.rewound, self.held = {}, set(), set()
        self.readers = {each: Reader(each, self) for each in installation.regions}
        self._at_rest, self._borrowers = {}, []

    def check(self, region, name, value, facts):
        """Judge a strong read by what was known of its item before it was sent."""
        if value is None:
            if facts and name.startswith(KEPT) and name not in self.rewound:
                self._world.note("false-absence", f"{region} lacks {name}")
        elif value not in self.rewound and (REPLACED, value) in facts:
            kind = "deletion-undone" if (DELETED, value) in facts else "write-undone"
            self._world.note(kind, f"{region} shows {name} = {value}")
        self._world.stats["reads held to earlier answers"] += bool(facts)

    def kept_in(self, region):
        """Name the items that a region's table must have."""
        facts = self.readers[region].facts
        return [it for it in facts if it.startswith(KEPT) and facts[it] and it not in self.rewound]

    def hold_to(self, times, members):
        """Hold the regions that were called up to date to what the members owed, each before its time."""
        world, readers = self._world, [self.readers[each] for each in members]
        ids, answered_at = [each.table_id for each in readers], world.now
        self.held.clear()
        for reader in readers:
            reader.describe()
        if not world.run(
            world.now + 1.0, lambda: all(it.described_at >= answered_at for it in readers)
        ):
            return
        steady = [it for it, id_ in zip(readers, ids, strict=True) if id_ and it.table_id == id_]
        for region, before in times.items():
            if (reader := self.readers[region]) in steady:
                for other in steady:
                    reader.inherit(other, before)
                self.held.add(region)
                world.after(0.001, reader.look)

    def rest(self, members):
        """Note that these replicas are up to date with each other, and that nothing is under way."""
        self._at_rest = {each: self.readers[each].save() for each in members if len(members) > 1}
        self._borrowers.clear()
        self.rested_at = self._world.now

    def recover(self, region):
        """Let a region that has lost disks owe what it owed at the last rest, since the others have that."""
        self.readers[region].go_back(*self._at_rest.get(region, ()))
        if self._borrowers or region not in self._at_rest:
            self.disturb()
        else:
            self._world.stats["recoveries that others must make up for"] += 1
            took_effect("a recovered region was held to what the others had")
        self._borrowers.append(region)
        self.disturbed_at = self._world.now

    def disturb(self):
        """Note that a replica may go or be set back, so that it cannot make up for a recovery."""
        self._at_rest.clear()
        self.disturbed_at = self._world.now
        while self._borrowers:
            self.readers[self._borrowers.pop()].go_back()
