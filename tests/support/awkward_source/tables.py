"""A table of the awkward source: its description, its settings and its items."""

import hashlib
import json
import uuid
from bisect import bisect_left, bisect_right, insort

from datamodel.errors import ProvisionedThroughputExceededError, ValidationError
from datamodel.items.items import check_item_size, comparable_item, item_size, normalise_item
from tests.support.awkward_source.streams import HASHES, Stream

FIVE_YEARS_S = 5 * 365 * 86400
_INDEXES = ("GlobalSecondaryIndexes", "LocalSecondaryIndexes", "VectorIndexes")


class Table:
    """One table. A test writes to it as the application, from any thread, and is never throttled.

    Attributes:
        stream: Its latest stream, which may be disabled; None if it has never had one.
        time_to_live: The attribute's name, or None. Items expire only when a test calls `expire`.
        refuses: Whether it takes an item or a key for invalid, as a server that departs from AWS may.
        read_units: If set, reads are throttled once they have taken more than this many units a second.
        units_read: The time and the read units of each request.
        throttled_reads: The number of reads that `read_units` has refused.
    """

    def __init__(self, service, definition, changing_s):
        self._service, self.definition = service, definition
        self.name = definition["TableName"]
        self.arn = f"arn:aws:dynamodb:{service.region}:{service.account}:table/{self.name}"
        self.id = str(uuid.UUID(int=service.random.getrandbits(128)))
        self.created_at = service.clock.now_s()
        self.active_at = self.created_at + changing_s
        self._types = {
            each["AttributeName"]: each["AttributeType"]
            for each in definition["AttributeDefinitions"]
        }
        keys = sorted(definition["KeySchema"], key=lambda each: each["KeyType"])
        self.key_names = [each["AttributeName"] for each in keys]
        self.tags = {each["Key"]: each["Value"] for each in definition.get("Tags", ())}
        self.is_protected = definition.get("DeletionProtectionEnabled", False)
        self.time_to_live = self._time_to_live_changed_at = self.stream = self.read_units = None
        self.recovery_days, self.policy, self.earlier_policy = 0, "", ""
        self.refuses = lambda _item: False
        self.changed_at = {}  # by setting
        self.units_read, self.throttled_reads = [], 0
        self._units_paid_at = 0.0
        self._items = {}  # by place
        self._places = []  # sorted; those of deleted items stay
        self._earlier = {}  # by place: the time of the last write, and the item before it
        self._counts = (0, 0)
        if definition.get("StreamSpecification", {}).get("StreamEnabled"):
            self.enable_stream(definition["StreamSpecification"]["StreamViewType"])

    def put(self, item):
        with self._service.lock:
            item = self.checked(item)
            self.write(self.key_of(item), item)

    def delete(self, key):
        with self._service.lock:
            self.write(self.checked_key(key), None)

    def get(self, key):
        with self._service.lock:
            return self._items.get(self.place_of(self.checked_key(key)))

    def items(self):
        """All items, in an order and a form that are the same for equal tables."""
        with self._service.lock:
            items = [json.loads(comparable_item(item)) for item in self._items.values()]
        return sorted(items, key=lambda item: json.dumps(self.key_of(item)))

    def expire(self, limit=None):
        """Delete items whose time to live has passed, as AWS does up to days later. Returns their keys."""
        with self._service.lock:
            now = self._service.clock.now_s()
            due = [
                self.key_of(item)
                for item in self._items.values()
                if now - FIVE_YEARS_S < float(item.get(self.time_to_live, {}).get("N", 0)) < now
            ][:limit]
            for key in due:
                self.write(key, None, is_expiry=True)
            return due

    def refresh_counts(self):
        """Bring ItemCount and TableSizeBytes up to date, as AWS does about every six hours."""
        with self._service.lock:
            self._counts = (len(self._items), sum(map(item_size, self._items.values())))

    def enable_stream(self, view, changing_s=0.0):
        with self._service.lock:
            if self.stream and self.stream.status != "DISABLED":
                raise ValidationError(
                    f"Table already has an enabled stream: TableName: {self.name}"
                )
            self.stream = Stream(self._service, self, view, changing_s)
            self._service.streams[self.stream.arn] = self.stream

    def disable_stream(self, changing_s=0.0):
        with self._service.lock:
            if not self._has_stream():
                raise ValidationError(f"Table has no stream to disable: TableName: {self.name}")
            self.stream.disable(changing_s)

    def update_time_to_live(self, wish):
        now, last = self._service.clock.now_s(), self._time_to_live_changed_at
        if wish["Enabled"] == bool(self.time_to_live):
            raise ValidationError(
                f"TimeToLive is already {'enabled' if wish['Enabled'] else 'disabled'}"
            )
        if last is not None and now - last < self._service.quirks.time_to_live_interval_s:
            raise ValidationError(
                "Time to live has been modified multiple times within a fixed interval"
            )
        self.time_to_live = wish["AttributeName"] if wish["Enabled"] else None
        self._time_to_live_changed_at = now

    @property
    def status(self):
        if self._service.clock.now_s() < self.active_at:
            return "CREATING"
        return "UPDATING" if self.stream and self.stream.status.endswith("ING") else "ACTIVE"

    def described(self):
        definition = self.definition
        no_units = {"ReadCapacityUnits": 0, "WriteCapacityUnits": 0}
        table = {
            "TableName": self.name,
            "TableArn": self.arn,
            "TableId": self.id,
            "TableStatus": self.status,
            "CreationDateTime": self.created_at,
            "KeySchema": definition["KeySchema"],
            "AttributeDefinitions": definition["AttributeDefinitions"],
            "ProvisionedThroughput": definition.get("ProvisionedThroughput", no_units),
            "ItemCount": self._counts[0],
            "TableSizeBytes": self._counts[1],
            "DeletionProtectionEnabled": self.is_protected,
        }
        if definition.get("BillingMode") == "PAY_PER_REQUEST":
            table["BillingModeSummary"] = {"BillingMode": "PAY_PER_REQUEST"}
        if "TableClassSummary" in definition:
            table["TableClassSummary"] = definition["TableClassSummary"]
        for kind in filter(definition.get, _INDEXES):
            status = {} if kind == "LocalSecondaryIndexes" else {"IndexStatus": "ACTIVE"}
            table[kind] = [index | status for index in definition[kind]]
        if self.stream:  # the ARN stays after the stream is disabled
            table |= {"LatestStreamArn": self.stream.arn, "LatestStreamLabel": self.stream.label}
        if self._has_stream():
            view = self.stream.view
            table["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": view}
        return table

    def key_of(self, item):
        return {name: item[name] for name in self.key_names}

    def place_of(self, key):
        """Where a key comes in a scan: by a hash of the partition key that no other table shares."""
        texts = [next(iter(key[name].values())) for name in self.key_names]
        digest = hashlib.blake2b(f"{self.id}{texts[0]}".encode(), digest_size=8).digest()
        return (int.from_bytes(digest), *texts)

    def checked(self, raw):
        """An item in normal form. Raises `ValidationError` as AWS would."""
        item, size = normalise_item(raw)
        check_item_size(size)
        if self.refuses(item):
            raise ValidationError("This server does not take that")
        for name, kind in self._types.items():
            if (name in item or name in self.key_names) and not item.get(name, {}).get(kind):
                raise ValidationError(
                    f"One or more parameter values were invalid: Type mismatch for key {name} expected: {kind}"
                )
        return item

    def checked_key(self, raw):
        if set(raw) != set(self.key_names):
            raise ValidationError("The provided key element does not match the schema")
        return self.checked(raw)

    def write(self, key, new, *, is_expiry=False):
        """Replace or delete an item. A write that changes nothing has no record."""
        place = self.place_of(key)
        old = self._items.get(place)
        if (old and comparable_item(old)) == (new and comparable_item(new)):
            return
        if place not in self._earlier:
            insort(self._places, place)
        self._earlier[place] = (self._service.clock.now_s(), old)
        if new is None:
            del self._items[place]
        else:
            self._items[place] = new
        if self.stream:
            self.stream.record(key, old, new, is_expiry=is_expiry)

    def read(self, place, is_consistent):
        written_at, earlier = self._earlier.get(place, (0.0, None))
        is_stale = self._service.clock.now_s() - written_at < self._service.quirks.stale_s
        return earlier if is_stale and not is_consistent else self._items.get(place)

    def segment(self, number, total, after, is_consistent):
        """Yield the items of a segment that come after a key, or all."""
        low, high = HASHES * number // total, HASHES * (number + 1) // total
        start = bisect_left(self._places, (low,))
        if after is not None:
            place = self.place_of(self.checked_key(after))
            if not low <= place[0] < high:
                raise ValidationError("The provided starting key is invalid: not in this segment")
            start = bisect_right(self._places, place)
        for index in range(start, bisect_left(self._places, (high,))):
            if (item := self.read(self._places[index], is_consistent)) is not None:
                yield item

    def admit_read(self):
        """Refuse a read while earlier ones have taken more than a second's worth of `read_units` in advance."""
        if self.read_units and self._units_paid_at > self._service.clock.now_s() + 1:
            self.throttled_reads += 1
            raise ProvisionedThroughputExceededError

    def charge_read(self, size, is_consistent):
        """Note and return the units for reading `size` bytes."""
        now = self._service.clock.now_s()
        units = max(1, -(-size // 4096)) * (1.0 if is_consistent else 0.5)
        self.units_read.append((now, units))
        if self.read_units:
            self._units_paid_at = max(self._units_paid_at, now) + units / self.read_units
        return units

    def _has_stream(self):
        return self.stream is not None and self.stream.status in ("ENABLING", "ENABLED")
