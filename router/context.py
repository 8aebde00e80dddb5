"""Everything that the handlers of a router may use, and how transports pass requests to them.

`Services` is built once, by `composition.py`. `call.py` has the request on its way to its reply.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, Protocol, TypeAlias

from catalog.tables.change_limits import CHANGE_INTERVAL_S, SERVICE_CHANGE_LIMITS, ChangeLimits
from catalog.tables.table_descriptions import TableDescription
from router.access_control import AccessControl
from router.admission.answer_budget import (
    ANSWER_BYTES_MAX,
    WRITE_BYTES_MAX,
    AnswerBudget,
    ByteBudget,
)
from router.admission.flows import Admission
from router.admission.throughput import Throughput
from router.metrics import RouterMetrics
from router.request_context import RequestContext as RequestContext
from router.routing.clusters import Cluster
from router.routing.partition_map import PartitionMap
from router.routing.token_partitions import TokenPartitions
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.history.history import History
from runtime.objects.store import ObjectStore
from runtime.process import channels
from runtime.process.admin_line import AdminLine
from runtime.settings.listeners import DaxOptions
from services.metrics.series import Series

Reply: TypeAlias = Callable[[int, bytes], None]

Dispatch: TypeAlias = Callable[[str, bytes, RequestContext, Reply], None]
"""How a transport passes requests on: operation, body, context, and a reply that is called exactly once, now or
later, on the same loop (`dispatch.Dispatcher.dispatch`)."""


class Caller(Protocol):
    """A caller and its request: all that a decision about a table can rest on, beside the table's name.

    Attributes:
        services: The router's services.
        operation: Name of the operation; `datamodel.api.operations` says of clients' operations whether they read,
            write or manage.
        request: The request, of the operation's type. For PartiQL operations the statement (`datamodel.partiql`),
            or all statements of a transaction, once they have been read.
        context: What the transport knows of the caller.
    """

    @property
    def services(self) -> "Services": ...  # noqa: D102 - above
    @property
    def operation(self) -> str: ...  # noqa: D102
    @property
    def request(self) -> Any: ...  # noqa: D102
    @property
    def context(self) -> RequestContext: ...  # noqa: D102


Authorise: TypeAlias = Callable[[Any, str, TableDescription | None], None]
"""A function that takes a `call.Call`, a name, and that table if it exists, and refuses by raising a
`DynamoDBError`. The call is typed `Any`, because its module imports this one."""


NoteSlow: TypeAlias = Callable[[Caller, float, str, Sequence[str] | None], None]
"""A function that takes a slow call that ends now, as `router.slow_requests.log.SlowLog.note`."""


@dataclass(slots=True)
class Services:
    """Everything that handlers may use.

    Attributes:
        regional: The region's own cluster.
        tables: Which tables there are and where their keys live.
        metrics: Counters of this router.
        region: Region name in ARNs.
        account_id: Account number in ARNs.
        now: Monotonic seconds, the clock of deadlines.
        wall_clock: Unix seconds.
        is_time_agreed: Whether those are the cluster's time, and not just this machine's.
        stretch: The cluster that holds strong tables; None if this router is not connected to one.
        ttl_change_interval_s: Least seconds between two changes of a table's time to live.
        has_aws_strong_limits: Whether strong tables refuse what they refuse at AWS.
        audit_table: The table of the audit trail; empty if there is none.
        throughput: What tables may use.
        change_limits: How often throughput and mode of a table may be changed.
        random_bytes: Returns that many random bytes, for ids and tables' secrets.
        open_channel: Opens a gRPC channel to another region, as `channels.open_channel`.
        answer_bytes_max: The size of the answer budget (`admission/answer_budget.py`).
        authorise: Asked before a table is opened for somebody (`tables`); None: everybody may do everything.
        access: The mode, the identities, and the observers of refusals.
        archive_store: Where archives and backups lie; None: nowhere. `backup_hold` says why none may begin.
        is_in_memory: Whether the cluster keeps neither data nor backups on a disk.
        count_event: Adds an event that belongs to no table to its series.
        history: Metrics and other records of the past.
        admin_line: Asks the acting admin for the console.
        trigger_line: Asks it for triggers. Slow functions must not use up the calls of the console.
        dax: How this router serves DAX.
        admission: Decides when requests on items and reads of streams begin.
        slow_s: The duration from which a call is slow.
        note_slow: Takes such a call.
        client: The client of the region's own cluster.
        catalog: The catalog of the region's own cluster.
        clients: For each cluster, the client through which requests on items go.
        token_partitions: For each cluster, its table of tokens.
        answers: The answer budget.
        writes: The budget for large writes.
    """

    regional: Cluster
    tables: PartitionMap
    metrics: RouterMetrics
    region: str
    account_id: str
    now: Callable[[], float]
    wall_clock: Callable[[], float]
    throughput: Throughput
    random_bytes: Callable[[int], bytes]
    access: AccessControl[Caller]
    history: History
    count_event: Callable[[Series], None]
    stretch: Cluster | None = None
    ttl_change_interval_s: float = CHANGE_INTERVAL_S
    has_aws_strong_limits: bool = False
    audit_table: str = ""
    change_limits: ChangeLimits = SERVICE_CHANGE_LIMITS
    open_channel: Callable[..., Any] = channels.open_channel
    answer_bytes_max: int = ANSWER_BYTES_MAX
    authorise: Authorise | None = None
    archive_store: ObjectStore | None = None
    backup_hold: Callable[[], str] = str
    is_in_memory: bool = False
    is_time_agreed: Callable[[], bool] = lambda: True
    admin_line: AdminLine = field(default_factory=lambda: AdminLine(channels.open_channel))
    trigger_line: AdminLine = field(default_factory=lambda: AdminLine(channels.open_channel))
    dax: DaxOptions = field(default_factory=DaxOptions)
    admission: Admission | None = None
    slow_s: float = inf
    note_slow: NoteSlow = lambda *_: None
    token_partitions: dict[Cluster, TokenPartitions] = field(default_factory=dict)
    client: ClusterClient = field(init=False)
    catalog: CatalogClient = field(init=False)
    clients: dict[Cluster, ClusterClient] = field(init=False)
    answers: AnswerBudget = field(init=False)
    writes: ByteBudget = field(init=False)

    def __post_init__(self) -> None:
        def call_later(delay_s: float, run: Callable[[], None]) -> object:
            return self.client.call_later(delay_s, run)

        self.client, self.catalog = self.regional.client, self.regional.catalog
        self.clients = {each: each.client for each in (self.regional, self.stretch) if each}
        if not self.token_partitions:  # a copy shares them
            self.token_partitions = {
                each: TokenPartitions(each, self.wall_clock) for each in self.clients
            }
        self.answers = AnswerBudget(self.now, call_later, self.answer_bytes_max)
        self.writes = ByteBudget(self.now, call_later, WRITE_BYTES_MAX)

    def with_clients(self, client_of: Callable[[Cluster], ClusterClient]) -> "Services":
        """Return a shallow copy that sends its requests through other clients."""
        # Each traced request needs a copy, and `copy` is slow for a class with slots.
        copied = object.__new__(Services)
        for name in self.__slots__:
            setattr(copied, name, getattr(self, name))
        copied.clients = {cluster: client_of(cluster) for cluster in self.clients}
        copied.client = copied.clients[self.regional]
        return copied
