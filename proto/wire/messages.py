"""Messages of the hot path: what routers, admins and storage nodes say over a framed link.

Every message is a msgpack array whose first element is its code (`tag`). msgspec checks every type while
decoding, so what reaches a handler has the shape written here. Codes are never reused (18 and 46 are spent); a
field is only ever added at the end, with a default, so that two versions understand each other. Opaque bytes inside
(item bodies, log entries) are never re-encoded on the way.

Requests carry an `id` that is unique on their link; the answer repeats it. `timeout_ms`: left when it was sent.
"""

from typing import Final, Literal, TypeAlias

import msgspec

from datamodel.items.erased_keys import ErasureRule
from proto.wire import region_messages
from proto.wire.answer_sizes import TooLarge
from proto.wire.archive_messages import ArchiveReport, AskArchive
from proto.wire.clock_messages import AskTime, Time
from proto.wire.copy_messages import AskCopy, CopyReport
from proto.wire.disk_messages import DiskReport
from proto.wire.erasure_messages import AskErasure, ErasurePage
from proto.wire.feed_messages import (
    CAUSE_CLIENT,
    Cause,
    DescribeFeed,
    FeedAt,
    FeedBatch,
    FeedDescription,
    FeedPage,
    LocalIndexRule,
    ReadFeed,
)
from proto.wire.group_messages import DiskFull, ManifestAt, Standing
from proto.wire.health_messages import AskHealth, Health
from proto.wire.inspection_messages import Inspect, Inspected, ProcessHeartbeat
from proto.wire.places import Child, ReplicaAddress
from proto.wire.route_messages import (
    AskLeaders,
    EndForwarding,
    ForwardingOpen,
    Leaders,
    OpenForwarding,
)
from proto.wire.throughput_messages import AskUse, Portions, TellUse, UseReply
from proto.wire.trace_messages import SpanId, TracedEntry, TraceId
from proto.wire.transaction_messages import (
    GetTogether,
    StepReceived,
    Together,
    TransactionAt,
    TransactionStep,
)
from proto.wire.vector_messages import Match, Nearest, VectorsKept

PROTOCOL_VERSION = 1

# --- parts -----------------------------------------------------------------------------------------------

PUT: Final = 0
UPDATE: Final = 1
DELETE: Final = 2
CHECK: Final = 3
ActionKind: TypeAlias = Literal[0, 1, 2, 3]

RETURN_NONE: Final = 0
RETURN_ALL_OLD: Final = 1
RETURN_UPDATED_OLD: Final = 2
RETURN_ALL_NEW: Final = 3
RETURN_UPDATED_NEW: Final = 4
ReturnKind: TypeAlias = Literal[0, 1, 2, 3, 4]


class Action(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """One item's write (or check) inside a `Write`.

    Attributes:
        kind: PUT, UPDATE, DELETE or CHECK (a condition without a write).
        key: Keyspace key of the item (`datamodel.items.key_encoding`).
        body: Normalised JSON: the whole item for PUT, the key attributes otherwise.
        size: Item size in bytes as DynamoDB counts it (PUT), else 0.
        condition: ConditionExpression text, or None.
        update: UpdateExpression text (UPDATE only), or None.
        names: ExpressionAttributeNames, or None.
        values: ExpressionAttributeValues as normalised JSON, or None.
        returns: Which attributes the answer carries.
        return_on_failure: Whether a failed condition's answer carries the item.
    """

    kind: ActionKind
    key: bytes
    body: bytes
    size: int = 0
    condition: str | None = None
    update: str | None = None
    names: dict[str, str] | None = None
    values: bytes | None = None
    returns: ReturnKind = 0
    return_on_failure: bool = False

    @property
    def is_change(self) -> bool:
        """Whether it may change the item."""
        return self.kind != CHECK


class ActionResult(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a write did.

    Attributes:
        old_size: Item size in bytes before, 0 if there was none.
        new_size: Item size in bytes after, 0 if there is none.
        attributes: ReturnValues as JSON.
        index_units: (number, write units) of each local index that changed; None for tables without any.
        collection_size: Bytes of the item collection after, index entries included; None for tables without local
            indexes.
        global_units: (number, write units) of each global index that changes; None if none does. A vector
            index counts bytes instead.
    """

    old_size: int
    new_size: int
    attributes: bytes | None = None
    index_units: list[tuple[int, int]] | None = None
    collection_size: int | None = None
    global_units: list[tuple[int, int]] | None = None


class Reason(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """Why one action of a write failed; `code` is "None" for an action that did not."""

    code: str
    message: str = ""
    item: bytes | None = None
    old_size: int = 0


# --- link ------------------------------------------------------------------------------------------------


class Hello(msgspec.Struct, array_like=True, tag=1, gc=False, frozen=True):
    """First message in each direction of a link. An empty cluster id means 'not known yet'.

    `address` and `grpc` are where a storage node's link and gRPC ports can be reached. `starts` counts the starts
    on its disk; 0: not known. `features` has a bit for each newer thing that the sender knows (`features`).
    `acts_for` is the role of the client whose requests a storage node passes on over this link. `host` is a storage
    node's machine, `runs` are as in `disk_messages.LogHistory`, and `batch` is the last durable batch of its log,
    which counts only with `runs`. A link over a socket fills in `release`, and `newest`, the newest cluster version
    that this release knows.
    """

    version: int
    cluster_id: str
    role: str
    node_id: str
    name: str
    az: str
    address: str = ""
    grpc: str = ""
    starts: int = 0
    features: int = 0
    acts_for: str = ""
    host: str = ""
    runs: tuple[tuple[str, int], ...] = ()
    batch: int = 0
    release: str = ""
    newest: int = 1


class RaftBatch(msgspec.Struct, array_like=True, tag=2, gc=False, frozen=True):
    """All raft messages one turn of a storage node has for a peer; opaque outside `raft`.

    `durable_batch` is the last durable batch of the sender's log. `has_clients`: they use the sender now.
    """

    payload: bytes
    durable_batch: int = 0
    has_clients: bool = False


# --- requests --------------------------------------------------------------------------------------------


class Discover(msgspec.Struct, array_like=True, tag=10, gc=False, frozen=True):
    """Ask a storage node where the catalog (partition group 0) is."""

    id: int


class Get(msgspec.Struct, array_like=True, tag=11, gc=False):
    """Read one stored item. `strong` asks the leader; otherwise any replica answers that has applied the group's
    log up to `after` (set by `cluster_client`; 0: any). `answer_max`: see `answer_sizes`. `attributes` are those
    of the key as JSON, if the sender has them: they name a hot key even if it has no item.
    """

    id: int
    group: int
    key: bytes
    strong: bool
    timeout_ms: int = 0
    after: int = 0
    answer_max: int = 0
    attributes: bytes = b""


class GetEach(msgspec.Struct, array_like=True, tag=19, gc=False):
    """Read several stored items as `Get` does, until they have `size_max` bytes, or would pass `answer_max`."""

    id: int
    group: int
    keys: list[bytes]
    strong: bool
    size_max: int
    timeout_ms: int = 0
    after: int = 0
    answer_max: int = 0
    attributes: list[bytes] = []

    @property
    def start(self) -> bytes:
        """The smallest of the keys."""
        return min(self.keys)

    @property
    def end(self) -> bytes:
        """The exclusive upper bound of the keys."""
        return max(self.keys) + b"\0"


class Write(msgspec.Struct, array_like=True, tag=12, gc=False, frozen=True):
    """Apply all actions atomically in one partition group, or none of them.

    The group remembers `request_id` (16 bytes) for a bounded time: the same id again returns the first
    outcome, so a retry inside the cluster never applies twice. A write to a table with local indexes carries
    their rules: their entries change in the same log entry as the items. A write with a `batch` is one of an
    index's entries; it has no request id, for the batch makes it safe to repeat. Nor has one that is a `step` of a
    transaction, save DECIDE and JOINT. A JOINT has the actions of further partitions in `others`. With CAUSE_LOAD,
    a batch names a round of a copy (`copy_messages`).
    A round or a backfill's batch that `catches_up` with clients' writes does not give way to clients.

    With `each` the actions have nothing to do with each other: each is done, or not, by itself. (Only in tables
    without local indexes.) `is_repeated`: an earlier copy may still arrive, and must find this one's outcome.
    With CAUSE_REGION there is a version for each action, which is done if that is newer than the item's. Such
    a write has no request id either. An expiry in a global table has a version too. The round of a replica's copy
    has one for each action, which is done in any case. `erased` has the keys whose items the other region has
    erased, which this one may not know yet. `unswept` are erasures that the partition's rules may lack, as after a
    restore. Streams must show the items of neither.

    With an index's batch, `growth` is the change in the count and bytes of the partition's entries, if the source
    knows what they replace. The leader then need not read them. `is_repair`: the index has differed from its table,
    so earlier `growth` may have been wrong, and it recounts.

    Unless `rules_max` is 0, a partition whose rules have a later version refuses (`datamodel.expressions.digests`).
    """

    id: int
    group: int
    request_id: bytes
    actions: list[Action]
    timeout_ms: int = 0
    local_indexes: list[LocalIndexRule] = []
    cause: Cause = CAUSE_CLIENT
    batch: FeedBatch | None = None
    step: TransactionStep | None = None
    each: bool = False
    versions: list[region_messages.Version] | None = None
    is_repeated: bool = False
    others: "list[Write] | None" = None
    growth: tuple[int, int] | None = None
    is_repair: bool = False
    rules_max: int = 0
    erased: list[bytes] = []
    unswept: list[ErasureRule] = []
    catches_up: bool = False


class Query(msgspec.Struct, array_like=True, tag=13, gc=False):
    """Read stored items in key order from `start` (inclusive) to `end` (exclusive); Scan uses it too.

    Attributes:
        reverse: From the end downwards.
        limit: Most items to evaluate, 0 for no limit.
        size_limit: Stop once this many bytes of items were evaluated (the crossing item is included).
        filter: FilterExpression text, or None.
        projection: ProjectionExpression text, or None; `names` and `values` serve both.
        count_only: Return no items.
        part: Which part of item collections to read (`key_encoding.part_of`): for a Scan of a table that has
            local indexes, or of such an index. -1 reads everything in the range.
        fetch: Read entries of a local index, but filter and return the items that they stand for.
        after: See `Get`.
        sources: For a global index, the table partitions' groups and feed positions that the answer shall
            hold.
        sources_wait_ms: How long to wait for that at most; then the answer is `Page.is_stale`.
        nearest: Search a vector index instead; only its leader does, or a follower that it asks.
        passes_fence: For the cluster's own reads, as of a copy: read also behind a fence, and count as no load.
        attributes: As of `Get`: the partition key that all of the range has.
    """

    id: int
    group: int
    start: bytes
    end: bytes
    strong: bool
    reverse: bool = False
    limit: int = 0
    size_limit: int = 1 << 20
    filter: str | None = None
    projection: str | None = None
    names: dict[str, str] | None = None
    values: bytes | None = None
    count_only: bool = False
    timeout_ms: int = 0
    part: int = -1
    fetch: bool = False
    after: int = 0
    sources: list[tuple[int, int]] = []
    sources_wait_ms: int = 0
    answer_max: int = 0
    nearest: Nearest | None = None
    passes_fence: bool = False
    attributes: bytes = b""


class Stats(msgspec.Struct, array_like=True, tag=15, gc=False, frozen=True):
    """Ask the leader for a partition's item count and size (table `table_id` part of it)."""

    id: int
    group: int


# --- answers ---------------------------------------------------------------------------------------------
#
# The `position` of an answer is an index of the group's log: what the answer says, or did, is in every state that
# has applied the log up to there. 0: not known.


class Catalog(msgspec.Struct, array_like=True, tag=30, gc=False, frozen=True):
    """Answer to `Discover`: the catalog group's voters. `replicas` is empty while the cluster is not bootstrapped.

    They were the voters at `position` of the group's log: of two answers the one with the higher position is
    true, for a node that left the group may go on giving the old one. `starts_of_asker` is the `Hello.starts` that
    the node last heard from a storage node with the asker's id. `given_up` are the node ids of the disks that
    `quorate recover` has given up; a node that knows any also sends this message unasked. `is_encrypted` tells a
    new disk to encrypt from its start. `master_key_id` names the master key of the node's disk or, while the node
    knows no cluster, the one under which it would found one. `batch` is the present value of `Hello.batch`.
    `cluster_version` is the one that the node has adopted, so that a new disk begins with its formats.
    """

    id: int
    cluster_id: str
    replicas: list[ReplicaAddress]
    leader_node: str | None = None
    position: int = 0
    starts_of_asker: int = 0
    given_up: list[str] = []
    is_encrypted: bool = False
    master_key_id: str = ""
    batch: int = 0
    cluster_version: int = 0


class Value(msgspec.Struct, array_like=True, tag=31, gc=False, frozen=True):
    """Answer to `Get`: the item (`proto.wire.items`), None if there is none."""

    id: int
    value: bytes | None
    position: int = 0


class Values(msgspec.Struct, array_like=True, tag=47, gc=False, frozen=True):
    """Answer to `GetEach`: the items that were read, each as in `Value`, in the order of the keys."""

    id: int
    values: list[bytes | None]
    position: int = 0


class Written(msgspec.Struct, array_like=True, tag=32, gc=False, frozen=True):
    """Answer to `Write`: committed and applied; one result per action. `feed_position` is the newest position of
    the partition's feed then, 0 if that is not known. Of a write with `each` there is a reason per action if some
    failed. `is_idle`: there was nothing to do, so a copy of the request that comes later may do it.
    `timestamp` is that of the intent or the decision that a step of a transaction made; 0 if it is not known.
    A JOINT has the results of all its actions, and position and feed position of its `others` if they are known.
    """

    id: int
    results: list[ActionResult]
    position: int = 0
    feed_position: int = 0
    reasons: list[Reason] = []
    is_idle: bool = False
    timestamp: int = 0
    others: list[tuple[int, int]] | None = None


class Page(msgspec.Struct, array_like=True, tag=33, gc=False, frozen=True):
    """Answer to `Query`.

    Attributes:
        items: Matching items' JSON bodies joined by commas (empty when `count_only`).
        count: Items that passed the filter.
        scanned: Items evaluated.
        size: Bytes of all evaluated items, as DynamoDB counts them.
        last: Body of the last evaluated item (or entry) when the page stopped before `end`, else None.
        fetched_size: Bytes of all items read for `fetch`; they count for `size_limit` too.
        fetched_units: Read units of those, each rounded up by itself, strongly consistent.
        is_stale: Whether `Query.sources` are not all in it.
        rest: Keyspace key of the first item that `answer_max` left out, if one was: the page is not at its end.
        matches: What a search found, instead of `items`.
    """

    id: int
    items: bytes
    count: int
    scanned: int
    size: int
    last: bytes | None
    fetched_size: int = 0
    fetched_units: int = 0
    position: int = 0
    is_stale: bool = False
    rest: bytes | None = None
    matches: list[Match] | None = None


class StatsReply(msgspec.Struct, array_like=True, tag=35, gc=False, frozen=True):
    """Answer to `Stats`: item count and bytes by DynamoDB's size rule.

    `index_sizes` are count and bytes of the entries of each local index in turn. `sources` are what an index's
    partition remembers of its table's (`FeedBatch`). The feed ends at `feed_position`. For each other region,
    `sent` is its recorded progress, `sending` its present progress, and `unsent` the time of the oldest change that
    it lacks. All global indexes have the feed up to `indexed`. Only a global table has `deletions`.
    `jobs_give_way` says that clients use the node or a neighbour.
    """

    id: int
    item_count: int
    size_bytes: int
    index_sizes: list[int] = []
    sources: list[FeedBatch] = []
    sent: list[region_messages.SentTo] = []
    feed_position: int = 0
    unsent: list[int] = []
    sending: list[region_messages.Sending] = []
    indexed: int = 0
    repair: region_messages.RepairReport | None = None
    deletions: region_messages.DeletionStats | None = None
    jobs_give_way: bool = False


class Refused(msgspec.Struct, array_like=True, tag=40, gc=False, frozen=True):
    """A client error: a DynamoDB exception by its short name, with one reason per action if there are several.

    `limited` is set when the partition is at its throughput limit: its group, and whether writes are meant. A JOINT
    has reasons for all its actions, and the positions of its `others`.
    """

    id: int
    code: str
    message: str
    reasons: list[Reason] = []
    position: int = 0
    limited: tuple[int, bool] | None = None
    others: list[int] | None = None


class NotLeader(msgspec.Struct, array_like=True, tag=41, gc=False, frozen=True):
    """This replica does not lead the group; `leader_node` is a hint. The request was not executed."""

    id: int
    leader_node: str | None = None


class WrongPartition(msgspec.Struct, array_like=True, tag=42, gc=False, frozen=True):
    """This node has no replica of the group, or the key is outside it. The request was not executed.

    If that part of the partition was split off, `child` has the key, or knows who has. A partition behind a fence
    (`TableRules`) answers so too, so that the caller looks its table up again.
    """

    id: int
    group: int
    child: Child | None = None


class Unavailable(msgspec.Struct, array_like=True, tag=43, gc=False, frozen=True):
    """Not executed now (overload, no lease, shutting down); another try may succeed."""

    id: int
    reason: str


class OutcomeUnknown(msgspec.Struct, array_like=True, tag=44, gc=False, frozen=True):
    """A write that may or may not take effect; only a retry with the same request id is safe."""

    id: int
    reason: str


RESULTS_FORGOTTEN: Final = "done, but what it returned is forgotten"
"""The reason of an `OutcomeUnknown` for a request id that has had its outcome, or is too old to get one.

Repeating the request under that id does nothing. Other releases compare this text.
"""


class Behind(msgspec.Struct, array_like=True, tag=45, gc=False, frozen=True):
    """This replica timed out waiting to apply the log up to a read's `after`. Another one may have done so."""

    id: int


Request: TypeAlias = (
    Discover
    | Get
    | GetEach
    | GetTogether
    | Write
    | Query
    | ReadFeed
    | DescribeFeed
    | Stats
    | TellUse
    | AskUse
    | region_messages.AskVersions
    | region_messages.AskRepair
    | AskArchive
    | AskCopy
    | AskErasure
    | AskLeaders
)
Answer: TypeAlias = (
    Catalog
    | Value
    | Values
    | Written
    | Page
    | FeedPage
    | FeedDescription
    | FeedAt
    | StatsReply
    | TransactionAt
    | Together
    | Refused
    | NotLeader
    | WrongPartition
    | Unavailable
    | OutcomeUnknown
    | Behind
    | StepReceived
    | TooLarge
    | Portions
    | UseReply
    | region_messages.Versions
    | region_messages.RepairPage
    | ArchiveReport
    | CopyReport
    | ErasurePage
    | Leaders
)


class Forward(msgspec.Struct, array_like=True, tag=65, gc=False, frozen=True):
    """A request for the node at the far end of a forwarding (`route_messages.OpenForwarding`)."""

    forwarding: int
    request: Request


class Forwarded(msgspec.Struct, array_like=True, tag=66, gc=False, frozen=True):
    """An answer of the node at the far end of a forwarding."""

    forwarding: int
    answer: Answer


class Traced(msgspec.Struct, array_like=True, tag=80, gc=False, frozen=True):
    """A request that belongs to a span of a trace, for a node with `features.TRACES`. It is answered as usual."""

    trace_id: TraceId
    span_id: SpanId
    request: Request


Message: TypeAlias = (
    Hello
    | RaftBatch
    | Standing
    | ManifestAt
    | DiskFull
    | DiskReport
    | AskHealth
    | Health
    | VectorsKept
    | Request
    | Answer
    | OpenForwarding
    | ForwardingOpen
    | EndForwarding
    | Forward
    | Forwarded
    | Traced
    | TracedEntry
    | Inspect
    | Inspected
    | ProcessHeartbeat
    | AskTime
    | Time
)
