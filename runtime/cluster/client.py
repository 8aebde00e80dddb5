"""The cluster client: delivers each request to a replica that can answer it, and returns one answer.

Routers, the control plane and storage nodes use it to reach a group. It tracks which node leads a group, and
handles attempts, back-off and deadlines. The caller decides which group owns a key and what an answer means.

`call` reports exactly one final answer, at the latest one tick after the deadline:

 - the answer itself: `Value`, `Values`, `Together`, `Written`, `TransactionAt`, `Page`, `FeedPage`,
   `FeedDescription`, `FeedAt`, `StatsReply`, `Portions`, `UseReply`, `Refused`;
 - `WrongPartition`: the caller's map is stale, and this attempt executed nothing. Refresh the map and retry. It
   is a `WrongPartitionInDoubt` if an earlier attempt of a write may have been executed;
 - `Unavailable`: no replica took the request in time, or one is too busy for a client's request
   (`routing.retries`); a write was certainly not executed;
 - `OutcomeUnknown`: a write that may or may not take effect; with the reason `RESULTS_FORGOTTEN`, one that is over.

Eventual reads see everything that earlier answers to this process reflected, of writes and of reads. Each answer
carries its position in the group's log, and the highest one is sent with every eventual read. A replica that has
not reached it waits briefly and answers `Behind`, and another one is tried. If no such replica is found within
`SESSION_WAIT_S`, because the nodes that have the position are down, the read accepts the newest available state
(`waived_reads` counts these). Later reads see at least that state.

`NotLeader`, lost links, silent nodes and transient refusals are handled here. A write is resent with the same
request id, so the group recognises it. Each attempt has its own id. If an abandoned attempt is refused or finds
nothing to do, that says nothing about the next attempt, so the answer is dropped. One coarse timer wheel serves all
requests in flight; there is no timer and no task per request.

While a request for a leader is overdue or backs off, the group's replicas are asked who leads
(`routing.leader_search`). That begins later for a node that has just proved to be slow and alive, and while this
process is short of cores. A leader that only this process cannot reach is reached through another node
(`routing.forwarding`). A client may stop waiting once its zone is cut off (`routing.cut_off`).
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec

from proto.wire.clock_messages import Time
from proto.wire.feed_messages import ReadFeed
from proto.wire.inspection_messages import Inspect
from proto.wire.link import Link
from proto.wire.messages import (
    RESULTS_FORGOTTEN,
    Answer,
    Behind,
    Catalog,
    Discover,
    Forwarded,
    Get,
    GetEach,
    Message,
    NotLeader,
    OutcomeUnknown,
    Query,
    Unavailable,
    Write,
    WrongPartition,
)
from proto.wire.overload import IN_FLIGHT_FULL
from proto.wire.places import Child, ReplicaAddress
from proto.wire.route_messages import EndForwarding, ForwardingOpen, Leaders
from proto.wire.transaction_messages import StepReceived
from runtime.clocks.cluster_clock import ClusterClock
from runtime.cluster.environment import Dial, Environment
from runtime.cluster.groups import GroupRequest, GroupRoute, NodeLink, OnAnswer
from runtime.cluster.pending_request import (
    FINAL,
    POSITIONED,
    TRANSIENT,
    PendingRequest,
    WrappedRequest,
    WrongPartitionInDoubt,
)
from runtime.cluster.routing import cut_off
from runtime.cluster.routing.forwarding import ForwardedLink, ForwardedLinks
from runtime.cluster.routing.group_map import CATALOG_GROUP as CATALOG_GROUP
from runtime.cluster.routing.group_map import GroupMap
from runtime.cluster.routing.in_flight import InFlight, is_essential, with_time_left
from runtime.cluster.routing.leader_search import LeaderSearch
from runtime.cluster.routing.page_spread import PageSpread
from runtime.cluster.routing.retries import Retries
from runtime.cluster.routing.wheel import ATTEMPT_TIMEOUT_S, TICK_S, Wheel
from runtime.cluster.timeline import Timeline
from runtime.cpu_pressure import no_pressure

log = logging.getLogger(__name__)

# Maximum number of unanswered requests. More would only queue, so they get `Unavailable` at once.
IN_FLIGHT_MAX = 20_000
# The time for an attempt (`ATTEMPT_TIMEOUT_S`) doubles with each further one, up to this.
ATTEMPT_TIMEOUT_S_MAX = 4.0
# Back-off between attempts, in ticks: 20 ms, 40 ms, 80 ms, then 120 ms. The search for a leader cuts it short.
BACKOFF_TICKS = (1, 2, 4, 6)
# Maximum back-offs of one request that the search cuts short; fewer for the leader that has just refused it. A
# partition pauses twice on its way from one shared group to another.
HURRIED_MAX = 4
HURRIED_AGAIN_MAX = 2
# Number of requests in flight from which they back off longer, so that retries do not slow down an election. The
# first request that finds a leader wakes all others that wait for the same group.
CROWD = 2000
CROWD_BACKOFF_TICKS = (1, 2, 4, 8, 16)
# Maximum consecutive redirects that are followed at once. More mean that an election is still in progress.
REDIRECTS_MAX = 3
# Maximum silence of a link with overdue answers before it is closed and redialled: the peer is stopped or has
# vanished (half-open TCP).
SILENCE_S_MAX = 3.0
# How long an eventual read looks for a replica that has all that this process has seen. It exceeds an election.
SESSION_WAIT_S = 2.0
# How long other replicas are preferred to one that answered `Behind`.
LAGGING_S = 0.2
# A node that answers an overdue request counts as slow for a second. Under overload every request is overdue, and
# asking who leads would double the frames of a cluster that has no CPU for them.
SLOW_TICKS = 50
# How much later requests join the search for a leader if their node is slow, or cores are short here: 0.32 s.
# Elections on a starved machine take longer than that.
PATIENCE_TICKS = 16
REQUEST_ID_PREFIX_SIZE = 8


class ClusterClient:
    """Requests to partition groups, over one link per storage node.

    All methods are called on the loop's thread. At most `IN_FLIGHT_MAX` requests are unanswered at a time;
    beyond that `call` answers `Unavailable` at once, except for the catalog and the ends of transactions.

    Attributes:
        waived_reads: Eventual reads that were given something older than this process had seen.
        on_child: Called when a part of a group's range has moved to another group.
        on_inspect: Answers a question about this process that a node has relayed; None: it gets none.
        clock: Asks the nodes for the cluster's time; None: this client's links are not used for that.
        identity: The cluster's identity, as nodes have reported it.
        continuity: Notices that the cluster went back in time, or is another one.
        forwardings: Forwarded links to leaders through other nodes.
        pages: Spreads large eventual pages over replicas.
        now: The environment's clock.
        call_later: The environment's timers.
        stalls_since: Returns when this process's loop was late (`Wheel.stalls_since`).
    """

    def __init__(
        self,
        environment: Environment,
        dial: Dial,
        seeds: Iterable[str],
        az: str,
        request_id_prefix: bytes,
        round_trip_s: float = 0.0,
        cpu_pressure: Callable[[], bool] = no_pressure,
    ) -> None:
        """Create; `start` begins to dial.

        Args:
            environment: Clock and timers.
            dial: Makes links (`tcp_dial`).
            seeds: Link addresses of storage nodes to ask where the catalog is.
            az: Zone of this process: its replicas are preferred for eventually consistent reads.
            request_id_prefix: 8 random bytes, fresh for each process: they make write request ids unique.
            round_trip_s: The longest round trip between two zones, for which attempts get more time.
            cpu_pressure: Returns `CpuPressure.is_high`.
        """
        assert len(request_id_prefix) == REQUEST_ID_PREFIX_SIZE
        self.waived_reads = 0
        self.on_child: Callable[[int, Child], None] = lambda group, child: None
        self.on_inspect: Callable[[Inspect, Callable[[Message], None]], None] | None = None
        self.clock: ClusterClock | None = None
        self.now = environment.now
        self.call_later = environment.call_later
        self._environment = environment
        self._cpu_pressure = cpu_pressure
        self._request_id_prefix = request_id_prefix
        self._request_count = 0
        self._id = 0
        self._stopped = False
        self._cut_off: cut_off.CutOffWatch | None = None
        self._map = GroupMap(environment, dial, self, seeds, az, self.next_id)
        self._groups = self._map.groups
        self.identity = self._map.identity
        self.continuity = self._map.continuity
        self._in_flight = InFlight()
        self._calls = self._in_flight.calls
        self._wheel = Wheel(environment, self._calls, self._overdue, self._due, round_trip_s)
        self._retries = Retries(self._wheel, lambda: self._id)
        self.pages = PageSpread(environment.now)
        self.stalls_since = self._wheel.stalls_since
        self.forwardings = ForwardedLinks(environment, self.next_id, self._forward, round_trip_s)
        self._search = LeaderSearch(
            environment, self._groups, self._calls, self, self.forwardings.open
        )

    # --- life ---

    def start(self) -> None:
        """Dial the seeds and ask them for the catalog group until one knows it."""
        self._map.start()

    def watch_for_cut_off(self) -> cut_off.CutOffWatch:
        """From now on, while this zone is cut off, end requests for leaders and let eventual reads be old."""
        self._cut_off = cut_off.CutOffWatch(
            self._environment, self._wheel, self._groups, self._calls, self._handle_cut_off
        )
        return self._cut_off

    def watch_continuity(self, restart: Callable[[], None]) -> None:
        """Stop this client and call `restart` if the cluster turns out to have gone back, or to be another one."""

        def leave() -> None:
            self.stop()
            restart()

        self.continuity.on_broken = leave

    def stop(self) -> None:
        """Close all links. Requests still in flight end as at their deadline."""
        self._stopped = True
        for call in list(dict.fromkeys(self._calls.values())):
            self._give_up(call, "shutting down")
        self._map.stop()

    @property
    def cluster_id(self) -> str:
        """The cluster's id; empty until some node knows who leads the catalog."""
        return self.identity.cluster_id

    @property
    def presumed_id(self) -> str:
        """The id of the cluster whose catalog is being used. It is known as soon as any node has answered."""
        return self.identity.presumed_id

    @property
    def is_discovered(self) -> bool:
        """Whether the catalog group's replicas are known."""
        return CATALOG_GROUP in self._groups

    @property
    def in_flight(self) -> int:
        """Requests without a final answer (abandoned attempts that may still answer included)."""
        return len(self._calls)

    def direct_links(self) -> list[Link]:
        """Return the client's own links that are up."""
        return [node.direct for node in self._map.nodes.values() if node.direct is not None]

    def links(self) -> dict[str, bool]:
        """Every node's address, and whether its own link can be used right now."""
        return {at: node.usable and not node.is_forwarded for at, node in self._map.nodes.items()}

    async def hears_from(self, az: str, timeout_s: float) -> bool:
        """Ask the nodes of a zone for a sign of life, and return whether one gives it in time."""
        return await self._map.hears_from(az, timeout_s)

    # --- the map ---

    def update_groups(
        self, groups: Mapping[int, Sequence[ReplicaAddress]], removed: Iterable[int] = ()
    ) -> None:
        """Learn where groups' replicas are. Nodes are dialled as needed, and left when nothing is on them.

        Args:
            groups: Replicas of new or changed groups; groups not named stay as they are.
            removed: Groups that are no more.
        """
        self._map.update(groups, removed)

    def groups(self) -> Sequence[int]:
        """Ids of all groups whose replicas are known."""
        return list(self._groups)

    def replicas(self, group: int) -> tuple[ReplicaAddress, ...]:
        """Return the last known addresses of a group's replicas; empty if unknown."""
        known = self._groups.get(group)
        return known.addresses if known is not None else ()

    def route(self, group: int) -> GroupRoute | None:
        """Return the routing state of a group; None if the group is unknown."""
        return self._groups.get(group)

    def rediscover(self) -> None:
        """Ask where the catalog group is now, at most once per interval: its members may have changed."""
        self._map.rediscover()

    # --- requests ---

    def next_id(self) -> int:
        """An id for a request's first attempt, never used before in this process."""
        self._id += 1
        return self._id

    def next_request_id(self) -> bytes:
        """A fresh 16 byte id for a `Write`: what makes its retries safe."""
        self._request_count += 1
        return self._request_id_prefix + self._request_count.to_bytes(8, "big")

    def call(
        self,
        request: GroupRequest,
        on_answer: OnAnswer,
        deadline: float,
        leader: bool = True,
        timeline: Timeline | None = None,
    ) -> None:
        """Send a request; `on_answer` is called once with the final answer (see the module).

        The callback may come before this returns. What it raises is logged and harms no other request.

        Args:
            request: Its `id` must come from `next_id`.
            on_answer: Takes the final answer.
            deadline: On the environment's clock; no answer later than a tick after it.
            leader: Whether the leader is to be asked; otherwise the nearest replica that has what this process
                has seen of the group, or an idle one for a large page.
            timeline: Takes the attempts, and the waits for those that are not answered at once. A request that has
                one is a client's, and ends when a node is busy.
        """
        calls = self._calls
        if (len(calls) >= IN_FLIGHT_MAX or self._stopped) and self._refuses(request, on_answer):
            return
        call = PendingRequest(request, on_answer, deadline, leader, timeline)
        calls[request.id] = call
        wheel = self._wheel
        if not wheel.is_turning:
            wheel.start()
        group = self._groups.get(request.group)
        if group is not None:
            if leader:
                node = group.leader
            else:
                node = group.near()
                if type(request) is not ReadFeed:
                    request.after = group.position  # type: ignore[union-attr]  # only reads come here
            if (
                node is not None
                and node.usable
                and deadline > wheel.first_due_at
                and type(request) is not ReadFeed  # waits longer than an attempt
            ):
                if not leader and type(request) is Query:
                    node = self.pages.place(call, group, node)
                call.node = node
                call.attempts = 1
                call.sent_tick = wheel.tick
                wheel.first_attempts.append(request.id)
                if timeline is not None:
                    timeline.append(request.group)
                node.link.send(request)  # type: ignore[union-attr]  # (usable: it has one)
                return
        self._route(call)

    def call_wrapped(self, call: WrappedRequest) -> None:
        """Send a traced request, as `call` does."""
        if self._refuses(call.request, call.on_answer):
            return
        self._calls[call.request.id] = call
        if not self._wheel.is_turning:
            self._wheel.start()
        self._route(call)

    def _refuses(self, request: GroupRequest, on_answer: OnAnswer) -> bool:
        """Answer a new request that cannot be taken. False if it can."""
        if self._stopped or (
            self._in_flight.requests >= IN_FLIGHT_MAX and not is_essential(request)
        ):
            on_answer(Unavailable(request.id, "shutting down" if self._stopped else IN_FLIGHT_FULL))
            return True
        return False

    async def request(
        self,
        request: GroupRequest,
        timeout_s: float,
        leader: bool = True,
        timeline: Timeline | None = None,
    ) -> Answer:
        """`call` for cold paths: the final answer of `request`, whose own id does not matter. Cancelling the caller
        abandons the request; a write may still take effect.
        """
        future: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()

        def answered(answer: Answer) -> None:
            if not (future.done() or isinstance(answer, StepReceived)):
                future.set_result(answer)

        fresh = msgspec.structs.replace(request, id=self.next_id())
        if self._awaits_verdict(fresh):
            self._groups[CATALOG_GROUP].leader = None  # so that `call` takes no shortcut
        self.call(fresh, answered, self.now() + timeout_s, leader, timeline)
        return await future

    def _awaits_verdict(self, request: GroupRequest) -> bool:
        """Whether the request could carry rows of a lost history into the catalog."""
        is_of_catalog = request.group == CATALOG_GROUP and type(request) is Write
        return is_of_catalog and self.continuity.awaits_verdict

    def _route(self, call: PendingRequest) -> None:
        """Make the next attempt, or back off if nobody can be asked."""
        now = self.now()
        if now >= call.deadline:
            self._give_up(call, "no answer in time")
            return
        group_id = call.request.group
        group = self._groups.get(group_id)
        if group is None:
            if group_id != CATALOG_GROUP:
                self._finish(call, WrongPartition(call.request.id, group_id))
                return
            self._back_off(call)
            return
        node = None if self._awaits_verdict(call.request) else self._pick(call, group)
        if node is None:
            if group_id == CATALOG_GROUP:
                self.rediscover()
            self._back_off(call)
        else:
            self._attempt(call, node, now)

    def _pick(self, call: PendingRequest, group: GroupRoute) -> NodeLink | None:
        avoid, call.avoid = call.avoid, None
        preferred = group.leader if call.leader else group.near()
        if call.behind_since is not None and group.leader is not None and group.leader.usable:
            preferred = group.leader
        if preferred is not None and preferred.usable and preferred is not avoid:
            if type(call.request) is Query and not (call.leader or call.attempts):
                return self.pages.place(call, group, preferred)
            return preferred
        return group.any_but(avoid)

    def _attempt(self, call: PendingRequest, node: NodeLink, now: float) -> None:
        left_s = call.deadline - now
        if call.attempts:
            self._in_flight.renew(call, self.next_id())
        if call.attempts or call.backoffs:
            call.request = with_time_left(call.request, left_s)
        request = call.request
        if isinstance(request, Get | GetEach | Query) and not call.leader:
            group = self._groups[request.group]
            request.after = 0 if call.is_waived else group.position
        call.note_attempt(node, now)
        call.node = node
        silence_timeout_s = min(
            self._wheel.attempt_timeout_s * (1 << min(call.attempts, 2)), ATTEMPT_TIMEOUT_S_MAX
        )
        if isinstance(request, ReadFeed):
            silence_timeout_s += request.wait_ms / 1000
        call.attempts += 1
        call.was_overdue = False
        self._wheel.wake_after(request.id, min(silence_timeout_s, left_s))
        call.sent_tick = self._wheel.tick
        self._wheel.other_attempts.append(request.id)
        assert node.link is not None
        if type(call) is not WrappedRequest:
            node.link.send(request)
        else:
            node.link.send(call.wrap(node, request))

    def _back_off(self, call: PendingRequest) -> None:
        steps = BACKOFF_TICKS if len(self._calls) < CROWD else CROWD_BACKOFF_TICKS
        ticks = steps[min(call.backoffs, len(steps) - 1)]
        call.note_backoff(self.now())
        if self._cut_off is not None:
            self._cut_off.begin()
        call.backoffs += 1
        call.redirects = 0
        call.node = None
        group = self._groups.get(call.request.group)
        # A first attempt has no id that distinguishes its back-off from it, so it waits for its timeout.
        if group is not None and call.leader and call.attempts:
            if len(group.waiting) >= IN_FLIGHT_MAX:
                group.waiting.clear()  # mostly of calls that ended; the rest wake by themselves
            group.waiting.append(call.request.id)
            if call.hurried < HURRIED_MAX:
                self._search.add(call)
        left_s = call.deadline - self.now()
        self._wheel.wake_after(call.request.id, min(ticks * TICK_S, max(left_s, 0.0)))

    def _leader_found(self, group: GroupRoute, node: NodeLink) -> None:
        """This node has just answered as the group's leader. Send it the requests that wait for one."""
        group.leader = node
        waiting, group.waiting = group.waiting, []
        for call_id in waiting:
            call = self._calls.get(call_id)
            if call is not None and call.node is None and call.request.id == call_id:
                call.avoid = None
                self._route(call)

    def _finish(self, call: PendingRequest, answer: Answer) -> None:
        self._in_flight.forget(call)
        if call.uncertain and type(answer) is WrongPartition and isinstance(call.request, Write):
            # Probe: a write that may have been executed finds that its partition has moved.
            answer = WrongPartitionInDoubt(*msgspec.structs.astuple(answer))
        try:
            call.on_answer(answer)
        except Exception:  # one request's failure must not stop the wheel or the link
            log.exception("answer handler failed")

    def _give_up(self, call: PendingRequest, reason: str) -> None:
        call.note_outcome(reason, self.now())
        # A write that is out with a replica right now may be executed, whatever becomes of its answer.
        uncertain = call.uncertain or call.node is not None
        if uncertain and isinstance(call.request, Write):
            # Probe: a write is given up with an unknown outcome.
            reason = RESULTS_FORGOTTEN if call.is_forgotten else reason
            self._finish(call, OutcomeUnknown(call.request.id, reason))
        else:
            self._finish(call, Unavailable(call.request.id, reason))

    def take(self, node: NodeLink, messages: Sequence[Message]) -> None:
        """Deliver a node's answers to the requests that wait for them."""
        wheel = self._wheel  # whose tick stands still while it sleeps
        node.received_tick = wheel.tick if wheel.is_turning else int(self.now() / TICK_S)
        groups, pop = self._groups, self._calls.pop
        for message in messages:
            kind = type(message)
            if kind in FINAL:
                call = pop(message.id, None)  # type: ignore[union-attr]
                if call is None:
                    self.continuity.take(node, message)
                    continue  # ended already, by its deadline or by another attempt
                if call.old_ids is not None:
                    if not self._in_flight.accept(call, message):  # type: ignore[arg-type]
                        continue
                    if call.node is node and not call.was_overdue:
                        self._retries.refund(call)
                if call.wait is not None:
                    call.note_outcome(
                        "answered" if call.node is node else "answered by another", self.now()
                    )
                if call.was_overdue and call.node is node:
                    self._retries.note_late_answer(call, node)
                    if call.leader:
                        node.slow_until_tick = node.received_tick + SLOW_TICKS
                group = groups.get(call.request.group)
                if group is not None:
                    if kind in POSITIONED:
                        position = message.position  # type: ignore[union-attr]
                        if position > group.position or call.is_waived:
                            group.position = position
                    if call.leader and (group.leader is not node or group.waiting):
                        self._leader_found(group, node)
                try:
                    call.on_answer(message)  # type: ignore[arg-type]
                except Exception:  # one request's failure must not reach the shared link
                    log.exception("answer handler failed", extra={"peer": node.address})
            elif kind in TRANSIENT:
                self._on_transient_failure(node, message)  # type: ignore[arg-type]
            elif kind is StepReceived:  # the final answer comes later
                if (call := self._calls.get(message.id)) is not None:  # type: ignore[union-attr]
                    call.on_answer(message)  # type: ignore[arg-type]
            elif isinstance(message, Catalog):
                self._map.discovered(node, message)
            elif isinstance(message, Time):
                if self.clock is not None and node.direct is not None:
                    self.clock.take(node.direct, message)
            elif isinstance(message, Leaders):
                self._search.handle(node, message)
            elif isinstance(message, Forwarded | ForwardingOpen | EndForwarding):
                self.forwardings.handle(node, message)
            elif isinstance(message, Inspect) and self.on_inspect is not None:
                if node.link is not None and not node.is_forwarded:  # which carries only requests
                    self.on_inspect(message, node.link.send)
            else:
                log.warning(
                    "unexpected message", extra={"peer": node.address, "kind": kind.__name__}
                )

    def _on_transient_failure(
        self,
        node: NodeLink,
        message: NotLeader | WrongPartition | Unavailable | OutcomeUnknown | Behind,
    ) -> None:
        """Handle a transient failure: the attempt was not executed, or its outcome is unknown."""
        call = self._calls.get(message.id)
        if call is None:
            return
        if call.request.id != message.id:  # an abandoned attempt: its successor is under way
            self._in_flight.forget_attempt(call, message.id)
            return
        call.note_failure(message, self.now())
        group = self._groups.get(call.request.group)
        match message:
            case WrongPartition():
                if group is not None and group.leader is node:
                    group.leader = (
                        None  # another disk at that address, say: the next call asks others
                    )
                if call.request.group != CATALOG_GROUP:
                    if message.child is not None:
                        self.on_child(message.group, message.child)
                    elif group is not None and not call.leader:
                        # A node that has missed a split lacks the child until a snapshot of the parent is through.
                        self._note_lagging(group, node)
                    elif call.leader and self._is_cut_off:
                        # The caller cannot look the partition up, and would ask again until its deadline.
                        call.node = None
                        self._give_up(call, cut_off.REASON)
                        return
                    self._finish(call, message)
                    return
                call.avoid = node
                self.rediscover()
            case NotLeader():
                if group is not None and self._follow(call, node, group, message.leader_node):
                    return
                call.avoid = node
            case Unavailable():
                if not self.pages.is_away(message.id) and self._retries.is_final(
                    call, message.reason
                ):
                    self._finish(call, message)
                    return
                call.avoid = node
                if not call.leader and call.redirects < REDIRECTS_MAX:
                    call.redirects += 1
                    call.node = None
                    self._route(call)
                    return
            case OutcomeUnknown():
                call.uncertain = True
                call.is_forgotten |= message.reason == RESULTS_FORGOTTEN
            case Behind():
                if group is not None:
                    self._note_lagging(group, node)
                call.avoid = node
                if self._needs_fresh_replica(call) and call.redirects < REDIRECTS_MAX:
                    call.redirects += 1
                    call.node = None
                    self._route(call)
                    return
        self._back_off(call)

    @property
    def _is_cut_off(self) -> bool:
        return self._cut_off is not None and self._cut_off.is_cut_off

    def _note_lagging(self, group: GroupRoute, node: NodeLink) -> None:
        if node not in group.lagging:
            group.lagging.add(node)
            self._environment.call_later(LAGGING_S, lambda: group.lagging.discard(node))

    def _needs_fresh_replica(self, call: PendingRequest) -> bool:
        """Whether an eventual read still looks for a replica that has what was seen; else any state will do."""
        now = self.now()
        if call.behind_since is None:
            call.behind_since = now
        if (self._is_cut_off or now - call.behind_since > SESSION_WAIT_S) and not call.is_waived:
            # Probe: an eventual read accepts an older state than its process has seen.
            call.is_waived = True
            self.waived_reads += 1
        return not call.is_waived

    def _follow(
        self, call: PendingRequest, node: NodeLink, group: GroupRoute, hint: str | None
    ) -> bool:
        """Follow the leader hint of a `NotLeader`; return False if the hint is unusable."""
        leader = group.by_node_id.get(hint) if hint is not None else None
        if leader is None or leader is node or not leader.usable:
            if group.leader is node:
                group.leader = None
            if hint is not None and leader is not None and not leader.usable:
                self.forwardings.open(leader, hint, node)
            if call.request.group == CATALOG_GROUP:
                self.rediscover()  # it may have moved: nobody else says so
            return False
        group.leader = leader
        if call.redirects >= REDIRECTS_MAX:
            return False
        call.redirects += 1
        call.node = None
        call.avoid = None
        self._route(call)
        return True

    # --- the search for leaders (`leader_search.Seeker`) ---

    def _overdue(self, call_id: int) -> None:
        call = self._calls.get(call_id)
        if call is None or call.request.id != call_id:
            return
        call.note_late()
        if self._cut_off is not None:
            self._cut_off.begin()
        node, wheel = call.node, self._wheel
        if node is None or type(call.request) is ReadFeed:  # waits on purpose
            return
        call.was_overdue = True
        if not call.leader:
            return
        is_young = wheel.tick - call.sent_tick < wheel.overdue_ticks + PATIENCE_TICKS
        if is_young and (wheel.tick < node.slow_until_tick or self._cpu_pressure()):
            wheel.other_attempts.append(call_id)  # it is reported again
        else:
            self._search.add(call)

    def is_overdue(self, call: PendingRequest) -> bool:
        """Whether the request's attempt has had no answer for `Wheel.overdue_ticks`."""
        return self._wheel.tick - call.sent_tick >= self._wheel.overdue_ticks

    def is_silent(self, node: NodeLink, call: PendingRequest) -> bool:
        """Whether the node has the request, and has said nothing for `Wheel.silent_ticks` since it was sent."""
        if not self._wheel.is_turning:
            self._wheel.start()  # its tick stands still while it sleeps
        ticks = self._wheel.tick - max(node.received_tick, call.sent_tick)
        return call.node is node and ticks >= self._wheel.silent_ticks

    def redirect(self, call: PendingRequest, leader: NodeLink) -> None:
        """Send a request to the node that says it leads, if it backs off or waits in vain for another one."""
        node = call.node
        if node is None:
            # A leader that refuses again and again is overloaded, and needs the pause.
            if call.avoid is not leader or call.hurried < HURRIED_AGAIN_MAX:
                call.hurried += 1
                call.avoid = None
                self._route(call)
        elif self.is_overdue(call) or not node.usable:
            self._abandon(call, node)
            if self._wheel.tick - node.received_tick >= self._wheel.overdue_ticks:
                # Replaced and silent: requests for its other groups had better ask elsewhere first.
                # Probe: a request leaves a silent leader for its successor.
                self._suspect(node, keeps_writes=True)

    # --- links (`groups.NodeOwner`) and time ---

    def node_up(self, node: NodeLink) -> None:
        """A link to the node is up; the node may know where the catalog is."""
        node.received_tick = self._wheel.tick
        if self.clock is not None and node.direct is not None:
            self.clock.add(node.direct)  # first, so that the time is known before the catalog is
        if not self.is_discovered and node.link is not None:
            node.link.send(Discover(self.next_id()))

    def node_down(self, node: NodeLink) -> None:
        """Handle the loss of a node's link: retry its requests elsewhere."""
        self.forwardings.end_through(node)
        for group in self._groups.values():
            if group.leader is node:
                group.leader = None
        self._abandon_all(node)

    def repeater_of(self, node: NodeLink) -> Callable[[], None]:
        """Return a function that repeats the attempts which the node has now, if they are unanswered by then."""
        unanswered = self._in_flight.attempts_at(node)

        def repeat() -> None:
            for call in unanswered():
                call.note_outcome("link lost", self.now())
                call.uncertain = True
                call.node = None
                self._route(call)

        return repeat

    def _forward(self, link: ForwardedLink) -> None:
        """Reach a node through another one from now on, and repeat what its own link has swallowed."""
        node = link.node
        if node.usable:
            # Probe: a leader that is silent on its own link answers through another node.
            self._stop_using(node)
        node.use_forwarding(link)
        self._abandon_all(node)

    def _abandon_all(self, node: NodeLink, *, keeps_writes: bool = False) -> None:
        for call in dict.fromkeys(c for c in self._calls.values() if c.node is node):
            if keeps_writes and isinstance(call.request, Write):
                self._search.add(call)
            elif call.node is node:  # no callback has moved it meanwhile
                self._abandon(call, node)

    def _abandon(self, call: PendingRequest, node: NodeLink) -> None:
        call.note_outcome("link lost" if node.link is None else "no answer", self.now())
        call.uncertain = True
        call.avoid = None if call.leader and node.is_forwarded else node
        call.node = None
        self._route(call)

    def _due(self, call_id: int) -> None:
        """Handle the timeout of an attempt or the end of a back-off."""
        call = self._calls.get(call_id)
        if call is None or call.request.id != call_id:
            return
        if self.now() >= call.deadline:
            self._give_up(call, "no answer in time")
            return
        node = call.node
        if node is None:
            self._route(call)
            return
        wheel = self._wheel
        # A message received in the tick of sending was already in transit.
        is_silent = node.received_tick <= call.sent_tick
        is_alive = (
            not is_silent and (wheel.tick - node.received_tick) * TICK_S < wheel.attempt_timeout_s
        )
        if node.is_sending(wheel.tick, call.sent_tick) or (
            is_alive and not self._retries.may_repeat(call, node)
        ):
            wheel.wake_after(call_id, min(4 * TICK_S, call.deadline - self.now()))
            return
        group = self._groups.get(call.request.group)
        if group is not None and group.leader is node:
            group.leader = None
        if is_silent:
            self._suspect(node)
        if call.node is node and call.request.id == call_id:
            self._abandon(call, node)

    def _handle_cut_off(self, waiting: list[PendingRequest], silent: list[NodeLink]) -> None:
        for call in waiting:
            if not call.leader:
                self._needs_fresh_replica(call)  # which waives its position
            elif self._calls.get(call.request.id) is call:  # no callback has ended it meanwhile
                # Probe: a request ends early because its zone is cut off.
                self._give_up(call, cut_off.REASON)
        for node in silent:
            self._suspect(node)

    def _suspect(self, node: NodeLink, *, keeps_writes: bool = False) -> None:
        """Stop using a silent node until it sends something, and retry its requests elsewhere.

        With `keeps_writes`, each write stays until its group has another leader or its attempt times out.
        """
        if node.usable:
            self._stop_using(node)
            self._abandon_all(node, keeps_writes=keeps_writes)

    def _stop_using(self, node: NodeLink) -> None:
        self._environment.call_later(SILENCE_S_MAX - ATTEMPT_TIMEOUT_S, node.suspect())
        self.forwardings.end_through(node)
