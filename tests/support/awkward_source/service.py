"""The awkward source as a whole: it takes requests, and fails them by chance or when a test says so."""

import math
import re
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random

import msgspec

from cli.client.endpoints import Endpoint
from datamodel import errors
from runtime.process.key_files import KeyPair
from tests.support.awkward_source import item_operations, settings
from tests.support.awkward_source.clock import Clock
from tests.support.awkward_source.quirks import Quirks
from tests.support.awkward_source.streams import Stream
from tests.support.awkward_source.tables import Table

TABLES_API = "DynamoDB_20120810"
STREAMS_API = "DynamoDBStreams_20120810"
_READS = ("Describe", "List", "Get", "BatchGet", "Scan")


@dataclass
class Call:
    """A request, with its time on the service's clock. `error` is the code of its answer; empty for success."""

    api: str
    operation: str
    request: dict
    key_id: str
    at: float
    error: str = ""

    @property
    def is_write(self):
        return not self.operation.startswith(_READS)


@dataclass
class Refusal:
    """A standing order to refuse an operation. Setting `times` to 0 ends it."""

    operation: str
    error: errors.DynamoDBError
    times: float
    hits: int = 0


class AwkwardSource:
    """One region of one account. It checks no signature. Any thread may use it.

    The seed decides each chance, so a test with one thread and a clock that stands still repeats exactly.

    Attributes:
        tables: By name.
        streams: By ARN, also the disabled ones.
        calls: Each request that has arrived, in order.
        expired_keys: Access key ids that get ExpiredTokenException.
        url: The address that its endpoints in this process show. Nothing listens there.
    """

    def __init__(self, seed=0, quirks=None, clock=None, region="us-east-1", account="111122223333"):
        self.random = Random(seed)
        self.quirks = quirks or Quirks()
        self.clock = clock or Clock()
        self.region, self.account = region, account
        self.url = f"http://{account}.{region}.invalid"
        self.lock = threading.RLock()
        self.tables: dict[str, Table] = {}
        self.streams: dict[str, Stream] = {}
        self.calls: list[Call] = []
        self.expired_keys: set[str] = set()
        self._refusals: list[Refusal] = []
        self._back_at = 0.0
        self._listed_at: deque[float] = deque()
        self._operations = {
            TABLES_API: {
                **{name: partial(run, self) for name, run in item_operations.OPERATIONS.items()},
                "ListTables": self._list_tables,
                "CreateTable": self._create_table,
                "DescribeTable": lambda it: {"Table": self.table(it["TableName"]).described()},
                "UpdateTable": self._update_table,
                "DeleteTable": lambda it: {"TableDescription": self.delete_table(it["TableName"])},
                "DescribeTimeToLive": self._describe_time_to_live,
                "UpdateTimeToLive": self._update_time_to_live,
                "ListTagsOfResource": self._list_tags,
                **{name: partial(run, self) for name, run in settings.OPERATIONS.items()},
            },
            STREAMS_API: {
                "DescribeStream": self._describe_stream,
                "GetShardIterator": lambda it: self._stream(it["StreamArn"]).get_iterator(it),
                "GetRecords": self._get_records,
            },
        }

    def create_table(self, name, keys=None, view="NEW_AND_OLD_IMAGES", **more) -> Table:
        """Make a table that is ACTIVE at once.

        Args:
            name: Its name.
            keys: The types of the key attributes by their names, the partition key first; by default a string `pk`.
            view: Its stream's view type; None for no stream.
            more: Further members of CreateTable.
        """
        keys = keys or {"pk": "S"}
        definition = {
            "TableName": name,
            "KeySchema": [
                {"AttributeName": key, "KeyType": kind}
                for key, kind in zip(keys, ("HASH", "RANGE"), strict=False)
            ],
            "AttributeDefinitions": [
                {"AttributeName": key, "AttributeType": kind} for key, kind in keys.items()
            ],
            "BillingMode": "PROVISIONED" if "ProvisionedThroughput" in more else "PAY_PER_REQUEST",
            "StreamSpecification": {"StreamEnabled": bool(view), "StreamViewType": view},
        }
        with self.lock:
            self.tables[name] = Table(self, definition | more, 0.0)
            return self.tables[name]

    def delete_table(self, name):
        """Delete a table, and return its last description. Its stream stays readable."""
        with self.lock:
            table = self.table(name)
            if table.stream and table.stream.status == "ENABLED":
                table.disable_stream()
            return self.tables.pop(name).described() | {"TableStatus": "DELETING"}

    def refuse(self, operation, error=None, times=math.inf) -> Refusal:
        """Answer an operation with an error of `datamodel.errors`, by default AccessDeniedException."""
        error = error or errors.AccessDeniedError(
            f"User: arn:aws:iam::{self.account}:user/mover is not authorized to perform: dynamodb:{operation}"
        )
        self._refusals.append(Refusal(operation, error, times))
        return self._refusals[-1]

    def go_away(self, seconds=math.inf):
        """Drop every connection for that long; 0 ends an outage. The application's writes go on."""
        self._back_at = self.clock.now_s() + seconds

    def endpoint(self, stop=None, around: Callable | None = None, key=None) -> Endpoint:
        """A client in this process, on the service's clock.

        Args:
            stop: The client's stop event.
            around: Is called for each request with the `Call` and a function that delivers it, and returns what
                that function returns. It may block, raise, or deliver the request later.
            key: What signs.
        """
        return Endpoint(
            self.url,
            self.region,
            key or KeyPair("AKIAAWKWARD", "secret"),
            stop or threading.Event(),
            timing=self.clock.timing(),
            transport=_Transport(self, around or (lambda _call, deliver: deliver())),
        )

    def call_of(self, headers, body) -> Call:
        api, _, operation = headers.get("x-amz-target", "").partition(".")
        signed = re.search(r"Credential=([^/]*)", headers.get("authorization", ""))
        request = msgspec.json.decode(body)
        return Call(api, operation, request, signed[1] if signed else "", self.clock.now_s())

    def answer(self, call) -> tuple[int, bytes]:
        """Return the status and the body for a request. Raises `ConnectionError` during an outage."""
        with self.lock:
            if self.clock.now_s() < self._back_at:
                raise ConnectionResetError("Connection reset by peer")
            self.calls.append(call)
            try:
                return 200, msgspec.json.encode(self._run(call))
            except errors.DynamoDBError as error:
                call.error = error.code
                members = {"__type": error.type_name, error.message_key: error.message}
                return error.http_status, msgspec.json.encode(members | error.extra)

    def active_table(self, name):
        table = self.table(name)
        if table.status == "CREATING":
            raise errors.ResourceNotFoundError("Requested resource not found")
        return table

    def shown(self, item):
        """An item as an answer has it."""
        if not self.quirks.shuffles:
            return item
        names = self.random.sample(list(item), len(item))
        return {name: self._shown_value(item[name]) for name in names}

    def _shown_value(self, value):
        ((kind, content),) = value.items()
        if kind in ("SS", "NS", "BS"):
            return {kind: self.random.sample(content, len(content))}
        if kind == "L":
            return {kind: [self._shown_value(each) for each in content]}
        return {kind: self.shown(content)} if kind == "M" else value

    def _run(self, call):
        if call.key_id in self.expired_keys:
            raise errors.ExpiredTokenError("The security token included in the request is expired")
        for refusal in self._refusals:
            if refusal.operation == call.operation and refusal.hits < refusal.times:
                refusal.hits += 1
                raise refusal.error.with_traceback(None)
        run = self._operations.get(call.api, {}).get(call.operation)
        if run is None:
            raise errors.UnknownOperationError
        if self.random.random() < self.quirks.throttle_chance:
            if call.operation in item_operations.OPERATIONS:
                raise errors.ProvisionedThroughputExceededError
            if call.operation == "GetRecords":
                raise errors.LimitExceededError("Rate exceeded for shard")
        if self.random.random() < self.quirks.error_chance:
            if self.random.random() < 0.5:
                run(call.request)
            raise errors.InternalServerError
        return run(call.request)

    def table(self, name):
        table = self.tables.get(name.rpartition("table/")[2])
        if table is None:
            raise errors.ResourceNotFoundError(
                f"Requested resource not found: Table: {name} not found"
            )
        return table

    def _stream(self, arn):
        if arn not in self.streams:
            raise errors.ResourceNotFoundError(
                f"Requested resource not found: Stream: {arn} not found"
            )
        return self.streams[arn]

    def _list_tables(self, request):
        after, limit = request.get("ExclusiveStartTableName", ""), request.get("Limit", 100)
        names = sorted(name for name in self.tables if name > after)[:limit]
        more = {"LastEvaluatedTableName": names[-1]} if len(names) == limit else {}
        return {"TableNames": names, **more}

    def _create_table(self, request):
        name = request["TableName"]
        if name in self.tables:
            raise errors.ResourceInUseError(f"Table already exists: {name}")
        self.tables[name] = Table(self, request, self.quirks.changing_s)
        return {"TableDescription": self.tables[name].described()}

    def _update_table(self, request):
        served = {"TableName", "StreamSpecification", "DeletionProtectionEnabled"}
        capacity = {"BillingMode", "ProvisionedThroughput"}
        assert set(request) <= served | capacity, "the awkward source lacks this"
        table = self.table(request["TableName"])
        if table.status != "ACTIVE":
            raise errors.ResourceInUseError(
                f"Attempt to change a resource which is still in use: Table: {table.name}"
            )
        if wish := request.get("StreamSpecification"):
            if wish["StreamEnabled"]:
                table.enable_stream(wish["StreamViewType"], self.quirks.changing_s)
            else:
                table.disable_stream(self.quirks.changing_s)
        table.definition = table.definition | {
            name: request[name] for name in capacity & set(request)
        }
        if "DeletionProtectionEnabled" in request:
            settings.protect(self, table, request["DeletionProtectionEnabled"])
        return {"TableDescription": table.described()}

    def _describe_time_to_live(self, request):
        name = self.table(request["TableName"]).time_to_live
        enabled = {"TimeToLiveStatus": "ENABLED", "AttributeName": name}
        return {"TimeToLiveDescription": enabled if name else {"TimeToLiveStatus": "DISABLED"}}

    def _update_time_to_live(self, request):
        wish = request["TimeToLiveSpecification"]
        self.active_table(request["TableName"]).update_time_to_live(wish)
        return {"TimeToLiveSpecification": wish}

    def _list_tags(self, request):
        tags = self.table(request["ResourceArn"]).tags
        return {"Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}

    def _describe_stream(self, request):
        now = self.clock.now_s()
        while self._listed_at and self._listed_at[0] <= now - 1:
            self._listed_at.popleft()
        if len(self._listed_at) >= self.quirks.listings_per_s:
            raise errors.ThrottlingError("Rate exceeded")
        self._listed_at.append(now)
        return self._stream(request["StreamArn"]).describe(request)

    def _get_records(self, request):
        return self._stream(request["ShardIterator"].partition("|")[0]).get_records(request)


class _Transport:
    def __init__(self, service, around):
        self._service, self._around = service, around

    def post(self, headers, body):
        self._service.clock.travel()
        call = self._service.call_of(headers, body)
        answer = self._around(call, partial(self._service.answer, call))
        self._service.clock.travel()
        return answer

    def close(self):
        """Nothing is open."""
