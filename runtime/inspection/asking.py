"""Finds the processes of a cluster and asks them about themselves, whether or not the catalog answers.

An inspection dials links of its own, so it shares no queue with requests and leaves nothing open. Storage nodes
name each other, and the routers and admins that have links to them. So a router or an admin is found only if it
has a link to a node that can be asked; one that is down leaves no trace.

An admin that cannot check callers serves no inspection, since a deleted key could work again. The command then asks
the nodes itself, with an admin's certificate.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, Self, TypeVar

from msgspec import DecodeError, json

from proto.wire.features import INSPECTIONS
from proto.wire.inspection_messages import CLOCK, CONTACTS, Contact, Inspect, Inspected
from proto.wire.link import Link
from proto.wire.messages import PROTOCOL_VERSION, Hello, Message
from runtime.cluster.environment import Dial
from runtime.process.platform import Platform
from runtime.settings.setting import ADMIN, STORAGE

T = TypeVar("T")

TIMEOUT_S: Final = 10.0
"""Default time that a process gets for an answer. It is twice what a link allows for a hello."""
ASKED_MAX: Final = 32
"""Maximum number of processes that are asked at once, so that few answers wait in memory."""
DIAL_FAILURES_MAX: Final = 2
"""Failed connections after which a node counts as down, without waiting for the timeout."""
DIAL_POLL_S: Final = 0.05
"""How often a dialler is asked whether it has failed. It is the dialler's own first pause."""
TRANSIT_S: Final = 1.0
"""How much longer than its timeout an answer is awaited, so that a process can say that its time ran out."""

NOT_INSPECTED: Final = "it takes no questions"
UNREACHABLE: Final = "it cannot be reached"
SILENT: Final = "it does not answer"


class NoAnswer(Exception):
    """A process has not answered. The text says why, and holds nothing of users."""


@dataclass(frozen=True, slots=True)
class Process:
    """A process of the cluster.

    Attributes:
        role: `storagenode`, `router` or `admin`.
        name: Its `--name`, which routers may share. A node that is known only by its address has that as its name.
        az: Its zone, if it has one.
        address: The link address of a storage node; empty for others.
        error: Why it cannot be asked; empty if it can.
        node_id: The id in its hello.
        host: The machine that a storage node names.
    """

    role: str
    name: str
    az: str = ""
    address: str = ""
    error: str = ""
    node_id: str = ""
    host: str = ""


class NodeLine:
    """A link to one storage node, for questions and their answers."""

    def __init__(self, dial: Dial, address: str, asker: str = "") -> None:
        """Begin to dial. `asker` is for the logs of those who are asked."""
        self._asker = asker
        self._link: Link | None = None
        self._is_up = asyncio.Event()
        self._waiting: dict[int, asyncio.Future[Inspected]] = {}
        self._last_id = 0
        self._dialer = dial(address, self)
        self._dialer.start()

    async def greeting(self, timeout_s: float) -> Hello:
        """Wait for the node's hello. Raises `NoAnswer`, early if connections are refused."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._link is None:
                    if self._dialer.failures >= DIAL_FAILURES_MAX:
                        raise NoAnswer(UNREACHABLE)
                    with suppress(TimeoutError):
                        await asyncio.wait_for(self._is_up.wait(), DIAL_POLL_S)
                return self._link.peer
        raise NoAnswer(f"{SILENT}, or does not accept the certificate or the cluster id")

    async def ask(self, topic: str, question: bytes, timeout_s: float, process: str = "") -> bytes:
        """Return the answer of the node, or of the router or admin with the id `process`. Raises `NoAnswer`."""
        link = self._link
        if link is None:
            raise NoAnswer(UNREACHABLE)
        if not link.peer.features & INSPECTIONS:
            raise NoAnswer(NOT_INSPECTED)
        self._last_id = number = self._last_id + 1
        answered: asyncio.Future[Inspected] = asyncio.get_running_loop().create_future()
        self._waiting[number] = answered
        link.send(Inspect(number, topic, question, int(timeout_s * 1000), process, self._asker))
        try:
            answer = await asyncio.wait_for(answered, timeout_s + TRANSIT_S)
        except TimeoutError:
            raise NoAnswer(SILENT) from None
        finally:
            self._waiting.pop(number, None)
        if answer.error:
            raise NoAnswer(answer.error)
        return answer.answer

    def close(self) -> None:
        """Close the link, and dial no more."""
        self._dialer.stop()

    def on_up(self, link: Link) -> None:
        """Use a link that has come up."""
        self._link = link
        self._is_up.set()

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Hand answers to the questions that still wait."""
        for message in messages:
            if isinstance(message, Inspected):
                self._settle(message)

    def on_part(self, link: Link) -> None:
        """Ignore part of a long answer."""

    def on_down(self, link: Link) -> None:
        """Fail the questions that wait."""
        self._link = None
        self._is_up.clear()
        for number in list(self._waiting):
            self._settle(Inspected(number, error="the link has closed"))

    def _settle(self, answer: Inspected) -> None:
        answered = self._waiting.pop(answer.id, None)
        if answered is not None and not answered.done():
            answered.set_result(answer)


class Inspection:
    """The processes of a cluster, and the links to ask them on. Use it with `async with`, which finds them.

    Attributes:
        processes: Storage nodes, routers and admins, each by name.
        platform: The asker's platform.
        timeout_s: How long a process may take to answer, unless a question says otherwise.
        cluster_id: As given, or else as the first node has named it.
    """

    def __init__(
        self,
        platform: Platform,
        asker: str,
        *,
        seeds: Iterable[str] = (),
        nodes: Sequence[Process] | None = None,
        cluster_id: str = "",
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        """Create it; nothing is dialled yet.

        Args:
            platform: Has an admin's certificate, if the cluster uses them.
            asker: Who wants to know, for the logs of those who are asked.
            seeds: Link addresses of some storage nodes, which name the others.
            nodes: All storage nodes, if the catalog has told them. Seeds are then not used.
            cluster_id: The cluster, if it is known. Nodes of another one do not answer.
            timeout_s: See the attribute.
        """
        self.processes: list[Process] = []
        self.platform = platform
        self.timeout_s = timeout_s
        self.cluster_id = cluster_id
        self._asker = asker
        self._seeds = list(seeds)
        self._nodes = nodes
        # The empty id keeps this link out of a node's contacts.
        self._dial = platform.network.dial(
            lambda: Hello(PROTOCOL_VERSION, self.cluster_id, ADMIN, "", asker, "")
        )
        self._lines: list[NodeLine] = []
        self._line_of: dict[str, NodeLine] = {}  # by the id of each process that can be asked
        self._slots = asyncio.Semaphore(ASKED_MAX)

    async def __aenter__(self) -> Self:
        try:
            await self._find_processes()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        for line in self._lines:
            line.close()

    async def ask(
        self, process: Process, topic: str, question: bytes = b"", timeout_s: float | None = None
    ) -> bytes:
        """Return a process's answer. Raises `NoAnswer`."""
        if process.error:
            raise NoAnswer(process.error)
        relayed_to = "" if process.role == STORAGE else process.node_id
        line = self._line_of[process.node_id]
        return await line.ask(topic, question, timeout_s or self.timeout_s, relayed_to)

    async def for_each(
        self, work: Callable[[Process], Awaitable[T]]
    ) -> list[tuple[Process, T | NoAnswer]]:
        """Do some work for each process, for `ASKED_MAX` at a time. The work may raise `NoAnswer`."""

        async def one(process: Process) -> tuple[Process, T | NoAnswer]:
            async with self._slots:
                try:
                    return process, await work(process)
                except NoAnswer as reason:
                    return process, reason

        return list(await asyncio.gather(*map(one, self.processes)))

    async def _find_processes(self) -> None:
        """Dial in rounds, each for the nodes that the last one has named, until no new one turns up."""
        seeds = [Process(STORAGE, address, address=address) for address in self._seeds]
        due = list(seeds if self._nodes is None else self._nodes)
        dialled: set[str] = set()
        nodes: dict[str, Process] = {}  # by name, so a node's earlier disks do not count
        others: dict[str, Process] = {}
        while due := list({n.address: n for n in due if n.address not in dialled}.values()):
            dialled.update(node.address for node in due)
            met, named = await asyncio.gather(*map(self._meet, due)), []
            for node, line, contacts in met:
                if node.name not in nodes or not node.error:
                    nodes[node.name] = node
                named += [each for each in contacts if each.role == STORAGE]
                for each in contacts:
                    if each.role != STORAGE and each.node_id not in others:
                        others[each.node_id] = _process_of(each)
                        self._line_of[each.node_id] = line
            _name_silent_seeds(nodes, {each.address: each for each in named})
            unmet = (c for c in named if c.name not in nodes or nodes[c.name].error)
            due = [] if self._nodes is not None else [_process_of(each) for each in unmet]
        self.processes = [
            *sorted(nodes.values(), key=lambda node: node.name),
            *sorted(others.values(), key=lambda each: (each.role == ADMIN, each.name)),
        ]

    async def _meet(self, node: Process) -> tuple[Process, NodeLine, list[Contact]]:
        """Dial a node, and return what it says about itself and about others."""
        line = NodeLine(self._dial, node.address, self._asker)
        self._lines.append(line)
        try:
            hello = await line.greeting(self.timeout_s)
            self.cluster_id = self.cluster_id or hello.cluster_id
            if hello.cluster_id not in ("", self.cluster_id):
                return replace(node, error="its address leads to another cluster"), line, []
            if node.name not in (hello.name, node.address):
                return replace(node, error="its address leads to another node"), line, []
            node = Process(
                STORAGE, hello.name, hello.az, node.address, "", hello.node_id, hello.host
            )
            contacts = json.decode(
                await line.ask(CONTACTS, b"", self.timeout_s), type=list[Contact]
            )
        except NoAnswer as reason:
            return replace(node, error=str(reason)), line, []
        except DecodeError:
            return replace(node, error="its answer cannot be read"), line, []
        self._line_of[node.node_id] = line
        return node, line, contacts


@dataclass(frozen=True, slots=True)
class ClockReading:
    """Another process's clock, read across the network.

    Attributes:
        ahead_s: How far it is ahead of the reader's. That is wrong by half the round trip at most.
        round_trip_s: The shortest of several round trips. Longer ones have waited for a core or a loop.
    """

    ahead_s: float
    round_trip_s: float


CLOCK_READINGS: Final = 8
"""Round trips of which the shortest counts, as in the clock filter of NTP."""


async def read_clock(ask: Callable[[str], Awaitable[bytes]], platform: Platform) -> ClockReading:
    """Read the clock of the process to which `ask` sends a topic. Raises `NoAnswer`."""
    readings = []
    for _ in range(CLOCK_READINGS):
        sent_at, began = platform.wall_clock(), platform.now()
        theirs = json.decode(await ask(CLOCK), type=float)
        round_trip_s = platform.now() - began
        readings.append(ClockReading(theirs - sent_at - round_trip_s / 2, round_trip_s))
    return min(readings, key=lambda each: each.round_trip_s)


def _process_of(contact: Contact) -> Process:
    error = "" if contact.role == STORAGE or contact.features & INSPECTIONS else NOT_INSPECTED
    return Process(contact.role, contact.name, contact.az, contact.address, error, contact.node_id)


def _name_silent_seeds(nodes: dict[str, Process], named: Mapping[str, Contact]) -> None:
    """Give their names to the nodes that are known only by their address, where another node knows them."""
    for address in [name for name in nodes if name in named and nodes[name].address == name]:
        seed, contact = nodes.pop(address), named[address]
        nodes.setdefault(contact.name, replace(_process_of(contact), error=seed.error))
