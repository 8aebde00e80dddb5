"""A table's stream: shards with their lineage, records, iterators and trimming."""

import json
from bisect import bisect_left, bisect_right
from dataclasses import dataclass, field
from datetime import UTC, datetime

from datamodel.errors import (
    ExpiredIteratorError,
    ResourceNotFoundError,
    TrimmedDataAccessError,
    ValidationError,
)
from datamodel.items.items import item_size

HASHES = 1 << 64
PAGE_BYTES = 1 << 20
SHARDS_PER_PAGE = 100
RECORDS_PER_PAGE = 1000
EXPIRY = {"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"}


@dataclass(eq=False)
class Record:
    sequence: int
    written_at: float
    visible_at: float
    empty_pages: int
    members: dict


@dataclass(eq=False)
class Shard:
    """The changes of the partition keys whose hashes are in `hashes`, for some hours.

    Attributes:
        sequence: The last sequence number that it has given out.
        trimmed: How many of `records` can no longer be read.
        listed_at: When DescribeStream begins to show it. A test may change that.
    """

    id: str
    parent: "Shard | None"
    hashes: range
    opened_at: float
    listed_at: float
    first_sequence: int
    sequence: int
    records: list[Record] = field(default_factory=list)
    trimmed: int = 0
    closed_at: float | None = None
    is_gone: bool = False

    def described(self):
        numbers = {"StartingSequenceNumber": str(self.first_sequence)}
        if self.closed_at is not None:
            numbers["EndingSequenceNumber"] = str(self.sequence)
        parent = {"ParentShardId": self.parent.id} if self.parent else {}
        return {"ShardId": self.id, "SequenceNumberRange": numbers, **parent}


class Stream:
    """One stream of a table. Tests call `split`, `roll_over` and `trim`, from any thread.

    AWS does not say whether changes are recorded while a stream is ENABLING. Here they are not, which is worse.

    Attributes:
        shards: All that it has ever had, by their ids, oldest first.
        open_shards: Those that take records.
    """

    def __init__(self, service, table, view, changing_s):
        self._service, self._table, self.view = service, table, view
        self.created_at = service.clock.now_s()
        # A label has milliseconds, and must differ from the last although the clock may stand still.
        moment = datetime.fromtimestamp(self.created_at + len(service.streams) / 1000, UTC)
        self.label = moment.isoformat(timespec="milliseconds").removesuffix("+00:00")
        self.arn = f"{table.arn}/stream/{self.label}"
        self._enabled_at = self.created_at + changing_s
        self._disabled_at = None
        self.shards: dict[str, Shard] = {}
        count = service.quirks.shards
        self.open_shards = [
            self._open(None, range(HASHES * n // count, HASHES * (n + 1) // count), self.created_at)
            for n in range(count)
        ]

    @property
    def status(self):
        now = self._service.clock.now_s()
        if self._disabled_at is not None:
            return "DISABLING" if now < self._disabled_at else "DISABLED"
        return "ENABLING" if now < self._enabled_at else "ENABLED"

    def split(self, shard=None):
        """End an open shard, by default a random one, and return its two children."""
        with self._service.lock:
            shard = shard or self._service.random.choice(self._open_now())
            return self._succeed(shard, 2, self._service.clock.now_s())

    def roll_over(self, shard=None):
        """End an open shard, by default each, and return the children."""
        with self._service.lock:
            ending = [shard] if shard else self._open_now()
            now = self._service.clock.now_s()
            return [child for each in ending for child in self._succeed(each, 1, now)]

    def trim(self, until=None):
        """Drop the records and the closed shards up to a time, by default all."""
        with self._service.lock:
            until = self._service.clock.now_s() if until is None else until
            for shard in self.shards.values():
                old = bisect_right(shard.records, until, key=lambda each: each.written_at)
                shard.trimmed = max(shard.trimmed, old)
                shard.is_gone |= shard.closed_at is not None and shard.closed_at <= until

    def disable(self, changing_s):
        self._disabled_at = self._service.clock.now_s() + changing_s

    def shard_of(self, key):
        """The open shard that takes the changes of an item."""
        place = self._table.place_of(key)[0]
        return next(shard for shard in self.open_shards if place in shard.hashes)

    def record(self, key, old, new, *, is_expiry=False):
        self._catch_up()
        if self.status in ("ENABLING", "DISABLED"):
            return
        service, shard = self._service, self.shard_of(key)
        now, quirks, random = service.clock.now_s(), service.quirks, service.random
        images = {"Keys": key}
        if new is not None and "NEW" in self.view:
            images["NewImage"] = new
        if old is not None and "OLD" in self.view:
            images["OldImage"] = old
        shard.sequence = self._after(shard.sequence)
        members = {
            "eventID": f"{random.getrandbits(128):032x}",
            "eventName": "INSERT" if old is None else "REMOVE" if new is None else "MODIFY",
            "eventVersion": "1.1",
            "eventSource": "aws:dynamodb",
            "awsRegion": service.region,
            "dynamodb": {
                "ApproximateCreationDateTime": float(int(now)),
                **{name: service.shown(image) for name, image in images.items()},
                "SequenceNumber": str(shard.sequence),
                "SizeBytes": sum(map(item_size, images.values())),
                "StreamViewType": self.view,
            },
            **({"userIdentity": EXPIRY} if is_expiry else {}),
        }
        visible_at = now + random.uniform(0, quirks.record_delay_s)
        empty_pages = self._empty_pages() if random.random() < quirks.empty_page_chance else 0
        shard.records.append(Record(shard.sequence, now, visible_at, empty_pages, members))

    def describe(self, request):
        self._catch_up()
        service, now = self._service, self._service.clock.now_s()
        limit = request.get("Limit", SHARDS_PER_PAGE)
        if not 1 <= limit <= SHARDS_PER_PAGE:
            raise ValidationError(f"Limit must be from 1 to {SHARDS_PER_PAGE}")
        after = request.get("ExclusiveStartShardId", "")
        shards = [
            shard
            for _, shard in sorted(self.shards.items())
            if shard.id > after and shard.listed_at <= now and not shard.is_gone
        ]
        if "ShardFilter" in request and service.quirks.has_shard_filter:
            parent = request["ShardFilter"]["ShardId"]
            shards = [shard for shard in shards if shard.parent and shard.parent.id == parent]
        if not after and service.random.random() < service.quirks.empty_listing_chance:
            shards = []
        description = {
            "StreamArn": self.arn,
            "StreamLabel": self.label,
            "StreamStatus": self.status,
            "StreamViewType": self.view,
            "CreationRequestDateTime": self.created_at,
            "TableName": self._table.name,
            "KeySchema": self._table.definition["KeySchema"],
            "Shards": [shard.described() for shard in shards[:limit]],
        }
        if len(shards) >= limit:
            description["LastEvaluatedShardId"] = shards[limit - 1].id
        return {"StreamDescription": description}

    def get_iterator(self, request):
        self._catch_up()
        shard, kind = self._shard(request["ShardId"]), request["ShardIteratorType"]
        if kind == "TRIM_HORIZON":
            index = shard.trimmed
        elif kind == "LATEST":
            index = len(shard.records)
        elif kind in ("AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"):
            index = self._index_of(shard, request["SequenceNumber"], kind)
        elif kind == "AT_TIMESTAMP" and self._service.quirks.has_timestamps:
            if request["Timestamp"] > self._service.clock.now_s():
                raise ValidationError("The timestamp is in the future")
            index = bisect_left(
                shard.records, request["Timestamp"], key=lambda each: int(each.written_at)
            )
            index = max(index, shard.trimmed)  # without a word
        else:
            raise ValidationError(
                f"1 validation error detected: Value '{kind}' at 'shardIteratorType' failed to satisfy"
                " constraint: Member must satisfy enum value set: [AFTER_SEQUENCE_NUMBER, LATEST,"
                " AT_SEQUENCE_NUMBER, TRIM_HORIZON]"
            )
        return {"ShardIterator": self._iterator(shard, index, self._empty_pages())}

    def get_records(self, request):
        self._catch_up()
        service, now = self._service, self._service.clock.now_s()
        shard_id, index, empty_pages, made_at = json.loads(request["ShardIterator"].split("|")[1])
        if now - made_at > service.quirks.iterator_s:
            raise ExpiredIteratorError("Iterator expired")
        limit = request.get("Limit", RECORDS_PER_PAGE)
        if not 1 <= limit <= RECORDS_PER_PAGE:
            raise ValidationError(f"Limit must be from 1 to {RECORDS_PER_PAGE}")
        shard = self._shard(shard_id)
        if index < shard.trimmed:
            raise TrimmedDataAccessError("The data you are trying to access has been trimmed.")

        def page(records, index, empty_pages):
            iterator = self._iterator(shard, index, empty_pages)
            return {"Records": records, "NextShardIterator": iterator}

        waiting = shard.records[index] if index < len(shard.records) else None
        if (waiting.visible_at > now) if waiting else (shard.closed_at is None):
            return page([], index, empty_pages)
        if empty_pages is None:
            empty_pages = waiting.empty_pages if waiting else self._empty_pages()
        if empty_pages:
            return page([], index, empty_pages - 1)
        limit = min(limit, service.random.randint(1, service.quirks.page_records))
        records, size = [], 0
        for record in shard.records[index : index + limit]:
            size += record.members["dynamodb"]["SizeBytes"]
            if records and (record.empty_pages or record.visible_at > now or size > PAGE_BYTES):
                break
            records.append(record.members)
        index += len(records)
        has_ended = shard.closed_at is not None and index == len(shard.records)
        if has_ended and (
            not records or service.random.random() < service.quirks.ends_with_records
        ):
            return {"Records": records}
        return page(records, index, None)

    def _iterator(self, shard, index, empty_pages):
        """`empty_pages` are still to come before the record at `index`; None leaves it to that record."""
        position = [shard.id, index, empty_pages, self._service.clock.now_s()]
        return f"{self.arn}|{json.dumps(position)}"

    def _index_of(self, shard, text, kind):
        if not (text.isdigit() and 21 <= len(text) <= 40):
            raise ValidationError("A sequence number has 21 to 40 digits")
        if not shard.first_sequence <= int(text) <= shard.sequence:
            raise ValidationError("Invalid SequenceNumber for the shard")
        if shard.trimmed and int(text) <= shard.records[shard.trimmed - 1].sequence:
            raise TrimmedDataAccessError("The data you are trying to access has been trimmed.")
        find = bisect_left if kind == "AT_SEQUENCE_NUMBER" else bisect_right
        return find(shard.records, int(text), key=lambda each: each.sequence)

    def _shard(self, shard_id):
        shard = self.shards.get(shard_id)
        if shard is None or shard.is_gone:
            raise ResourceNotFoundError("Requested resource not found: Shard does not exist")
        return shard

    def _empty_pages(self):
        return self._service.random.randint(0, self._service.quirks.empty_pages)

    def _after(self, sequence):
        """The next sequence number. It often has another digit, so that texts compare wrongly, up to 40."""
        random = self._service.random
        if sequence < 10**39 and random.random() < 0.2:
            sequence *= random.randint(2, 9)
        return sequence + random.randint(1, 10**6)

    def _open(self, parent, hashes, at):
        random = self._service.random
        first = self._after(parent.sequence) if parent else random.randrange(10**20, 10**21)
        listed_at = at
        if parent:
            delay_s = random.uniform(0, self._service.quirks.child_delay_s)
            listed_at = max(parent.listed_at, at + delay_s)
        shard_id = f"shardId-{int(at * 1000):020d}-{random.getrandbits(32):08x}"
        self.shards[shard_id] = Shard(shard_id, parent, hashes, at, listed_at, first, first)
        return self.shards[shard_id]

    def _succeed(self, shard, count, at):
        """Close a shard, and open `count` children that share its keys."""
        self.open_shards.remove(shard)
        # The number at a shard's end need not be that of a record.
        shard.closed_at, shard.sequence = at, self._after(shard.sequence)
        start, width = shard.hashes.start, shard.hashes.stop - shard.hashes.start
        children = [
            self._open(
                shard, range(start + width * n // count, start + width * (n + 1) // count), at
            )
            for n in range(count)
        ]
        self.open_shards += children
        return children

    def _open_now(self):
        self._catch_up()
        return list(self.open_shards)

    def _catch_up(self):
        """Do what the passing of time has brought: rollovers, the end of a disabled stream, and trimming."""
        quirks, now = self._service.quirks, self._service.clock.now_s()
        until = min(now, self._disabled_at or now)
        while due := [it for it in self.open_shards if it.opened_at + quirks.rollover_s <= until]:
            for shard in due:
                self._succeed(shard, 1, shard.opened_at + quirks.rollover_s)
        if self.status == "DISABLED":
            for shard in list(self.open_shards):
                self._succeed(shard, 0, self._disabled_at)
        if now - quirks.retention_s >= self.created_at:
            self.trim(now - quirks.retention_s)
