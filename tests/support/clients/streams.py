"""A reader of a table's streams that sometimes drops its iterator and goes on from the last sequence number."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.support.clients.environment import NO_ANSWER, Ask, Environment, Json, error_code


def is_open(shard: Json) -> bool:
    """Return whether a shard, as DescribeStream lists it, still takes records."""
    return "EndingSequenceNumber" not in shard["SequenceNumberRange"]


@dataclass(eq=False)
class Shard:
    """How far a shard was read; `last` is the sequence number of the last record."""

    stream: str
    name: str
    parent: str | None
    iterator: str | None = None
    last: str | None = None
    is_over: bool = False


class StreamReader:
    """Reads every shard of every stream of a table once, parents before their children, while `is_on`."""

    def __init__(
        self,
        env: Environment,
        ask: Ask,
        table: str,
        take: Callable[[Shard, Json], None],
        *,
        limits: Sequence[int],
        tolerated: Sequence[str] = (),
    ) -> None:
        """Create a reader that waits for `begin`.

        Args:
            env: Its time and chance.
            ask: Its way to the routers.
            table: Name of the table.
            take: Gets each record.
            limits: The page sizes that it chooses from.
            tolerated: Codes of refusals that are no violation.
        """
        self._env = env
        self._ask = ask
        self._table = table
        self._take = take
        self._limits = limits
        self._tolerated = tolerated
        self.shards: dict[tuple[str, str], Shard] = {}
        self.is_on = False

    def begin(self) -> None:
        """Start to read."""
        self.is_on = True
        self._look()

    def _look(self) -> None:
        """Which streams there are."""
        if not self.is_on:
            return

        def listed(status: int, body: Json) -> None:
            streams = [s["StreamArn"] for s in body.get("Streams", ())] if status == 200 else []
            for arn in streams:
                self._describe(arn, None)
            self._env.after(0.2 + 0.6 * self._env.rng.random(), self._look)

        self._ask("ListStreams", {"TableName": self._table}, listed)

    def _describe(self, arn: str, start: str | None) -> None:
        members: Json = {"StreamArn": arn, "Limit": self._env.rng.choice((1, 3, 100))}
        if start is not None:
            members["ExclusiveStartShardId"] = start

        def described(status: int, body: Json) -> None:
            if status != 200:
                self._judge_refusal("DescribeStream", status, body)
                return
            described = body["StreamDescription"]
            for shard in described["Shards"]:
                key = (arn, shard["ShardId"])
                if key not in self.shards:
                    self.shards[key] = Shard(arn, shard["ShardId"], shard.get("ParentShardId"))
                    self._read(self.shards[key])
            if "LastEvaluatedShardId" in described:
                self._describe(arn, described["LastEvaluatedShardId"])

        self._ask("DescribeStream", members, described)

    def _judge_refusal(self, operation: str, status: int, body: Json) -> None:
        if status not in (NO_ANSWER, 500, 503) and error_code(body) not in self._tolerated:
            self._env.violate("answer", (operation, status, body))

    def _read(self, shard: Shard) -> None:
        """The next records of a shard, once its parent is over."""
        if shard.is_over or not self.is_on:
            return
        rng = self._env.rng
        parent = self.shards.get((shard.stream, shard.parent)) if shard.parent else None
        if shard.parent and (parent is None or not parent.is_over):
            self._again(shard)
            return
        if shard.iterator is None or rng.random() < 0.1:
            self._find_place(shard)
            return
        members = {"ShardIterator": shard.iterator, "Limit": rng.choice(self._limits)}

        def got(status: int, body: Json) -> None:
            if status != 200:
                self._judge_refusal("GetRecords", status, body)
                shard.iterator = None
                self._again(shard)
                return
            for record in body["Records"]:
                self._take(shard, record)
            self._env.stats["stream records read"] += len(body["Records"])
            if body["Records"]:
                shard.last = body["Records"][-1]["dynamodb"]["SequenceNumber"]
            shard.iterator = body.get("NextShardIterator")
            shard.is_over = shard.iterator is None
            if shard.is_over:
                self._ended(shard)
            else:
                self._again(shard, soon=bool(body["Records"]))

        self._ask("GetRecords", members, got)

    def _ended(self, shard: Shard) -> None:
        """Handle the end of a shard. This reader finds its children with the next listing."""

    def _find_place(self, shard: Shard) -> None:
        """As a reader that was started anew: with nothing but the last sequence number."""
        members = {"StreamArn": shard.stream, "ShardId": shard.name}
        if shard.last is None:
            members["ShardIteratorType"] = "TRIM_HORIZON"
        else:
            members |= {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": shard.last}

        def found(status: int, body: Json) -> None:
            if status == 200:
                shard.iterator = body["ShardIterator"]
            else:
                self._judge_refusal("GetShardIterator", status, body)
            self._again(shard)

        self._ask("GetShardIterator", members, found)

    def _again(self, shard: Shard, *, soon: bool = False) -> None:
        delay = 0.01 if soon else 0.1 + 0.4 * self._env.rng.random()
        self._env.after(delay, self._read, shard)
