"""How processes are found and asked, over real links to stand-ins for nodes; and the probes of `quorate doctor`."""

import asyncio
import threading
import time
from contextlib import AsyncExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from proto.wire.features import INSPECTIONS
from proto.wire.inspection_messages import CLOCK, CONTACTS, Inspect, Inspected
from proto.wire.messages import PROTOCOL_VERSION, Hello
from runtime import system
from runtime.inspection import inspector as inspectors
from runtime.inspection.asking import (
    NOT_INSPECTED,
    SILENT,
    UNREACHABLE,
    Inspection,
    NoAnswer,
    NodeLine,
)
from runtime.inspection.checkup import disks, stores
from runtime.inspection.checkup.measurements import Question
from runtime.inspection.inspector import Inspector
from runtime.objects.directory import DirectoryStore
from runtime.process.platform import Platform
from storagenode.data_directory import Peer
from storagenode.serving.inspections import Inspections
from storagenode.serving.roster import Roster
from tests.support.ports import free_ports

PLATFORM = Platform(now=time.monotonic, wall_clock=time.time, random_bytes=bytes)
PATIENT_S = 60.0


def inspector_of(name):
    async def say_name(question):
        return name.encode() + question

    async def fail(_):
        raise KeyError("a secret")

    inspector = Inspector(time.time)
    inspector.add("name", say_name)
    inspector.add("bug", fail)
    inspector.add("slow", lambda _: asyncio.Event().wait())
    return inspector


class End:
    """One end of links. `take` gets each message; without it the process is silent."""

    def __init__(self, take=None, on_up=lambda link: None, on_down=lambda link: None):
        self.take, self.on_down, self._on_up = take, on_down, on_up
        self.links, self.is_up = [], asyncio.Event()

    def on_up(self, link):
        self._on_up(link)
        self.links.append(link)
        self.is_up.set()

    def on_messages(self, link, messages):
        for message in messages if self.take else ():
            self.take(link, message)

    def on_part(self, link):
        pass


class Cluster(AsyncExitStack):
    """Nodes that all know each other, with the real relay."""

    def __init__(self):
        super().__init__()
        self.peers, self.ends = [], {}
        self.push_async_callback(asyncio.sleep, 0.01)  # sockets close in later turns

    async def node(self, name, features=INSPECTIONS):
        book = SimpleNamespace(known=lambda: self.peers, given_up=set())
        relay = Inspections(book, inspector_of(name).take, Roster(float))
        end = self.ends[name] = End(relay.take, relay.accept, relay.forget)
        hello = Hello(
            PROTOCOL_VERSION, "c", "storagenode", f"{name}.1", name, "az", features=features
        )
        listener = await PLATFORM.network.serve_links("127.0.0.1:0", lambda: hello, end)
        self.callback(listener.close)
        self.callback(lambda: [link.close("over") for link in end.links])
        self.peers.append(Peer(hello.node_id, name, "az", listener.address))
        return listener.address

    async def client(self, role, name, node, features=INSPECTIONS):
        inspector = inspector_of(name)
        end = self.ends[name] = End(lambda link, message: inspector.take(message, link.send))
        hello = Hello(PROTOCOL_VERSION, "c", role, f"{name}.1", name, "", features=features)
        address = next(peer.address for peer in self.peers if peer.name == node)
        self.ends[node].is_up.clear()
        dialer = PLATFORM.network.dial(lambda: hello)(address, end)
        dialer.start()
        self.callback(dialer.stop)
        await self.ends[node].is_up.wait()
        await end.is_up.wait()
        return dialer


def run(scenario):
    async def main():
        async with Cluster() as cluster:
            await scenario(cluster)

    asyncio.run(main())


def test_one_node_leads_to_all_processes_and_each_that_cannot_be_asked_says_why():
    async def scenario(cluster):
        first = await cluster.node("n1")
        await cluster.node("n2")
        await cluster.node("n3", features=0)
        cluster.ends["n3"].take = lambda link, message: link.close("an unknown message")
        gone = f"127.0.0.1:{free_ports(1)[0]}"
        cluster.peers.append(Peer("n4.1", "n4", "az", gone))
        await cluster.client("router", "r1", "n2")
        await cluster.client("router", "r2", "n1", features=0)
        await cluster.client("admin", "a1", "n1")
        async with Inspection(PLATFORM, "t", seeds=[gone, first], timeout_s=PATIENT_S) as found:
            answers = await found.for_each(lambda each: found.ask(each, "name", b"?"))
        assert [(each.name, str(said)) for each, said in answers] == [
            *(("n1", "b'n1?'"), ("n2", "b'n2?'"), ("n3", NOT_INSPECTED), ("n4", UNREACHABLE)),
            *(("r1", "b'r1?'"), ("r2", NOT_INSPECTED), ("a1", "b'a1?'")),
        ]

    run(scenario)


def test_a_process_that_fails_hangs_or_ends_gives_a_reason(monkeypatch):
    async def scenario(cluster):
        seed = await cluster.node("n1")
        dialer = await cluster.client("router", "r1", "n1")
        async with Inspection(PLATFORM, "t", seeds=[seed], timeout_s=PATIENT_S) as found:
            _, router = found.processes

            async def why_not(topic, timeout_s=None):
                with pytest.raises(NoAnswer) as raised:
                    await found.ask(router, topic, b"", timeout_s)
                return str(raised.value)

            monkeypatch.setattr("runtime.inspection.asking.TRANSIT_S", PATIENT_S)
            assert await why_not("bug") == "it failed with KeyError, which its log explains"
            assert "does not know" in await why_not("future")
            assert "in time" in await why_not("slow", 0.001)
            monkeypatch.setattr("runtime.inspection.asking.TRANSIT_S", 0)
            cluster.ends["r1"].take = None
            assert await why_not("name", 0.001) == SILENT
            cluster.ends["r1"].take = lambda link, message: dialer.stop()
            assert await why_not("name") == "its link has closed"

    run(scenario)


@pytest.mark.parametrize("role", ["router", "client"])
def test_only_an_admin_may_ask_for_more_than_the_clock(role):
    async def scenario(cluster):
        address = await cluster.node("n1")
        await cluster.client("admin", "a1", "n1")
        dial = PLATFORM.network.dial(lambda: Hello(PROTOCOL_VERSION, "c", role, "", "x", ""))
        with closing(NodeLine(dial, address)) as line:
            await line.greeting(PATIENT_S)
            assert float(await line.ask(CLOCK, b"", PATIENT_S)) > 0
            for topic, process in (("name", ""), (CONTACTS, ""), (CLOCK, "a1.1")):
                with pytest.raises(NoAnswer, match="only an admin"):
                    await line.ask(topic, b"", PATIENT_S, process)

    run(scenario)


def test_an_inspector_works_on_a_few_questions_at_a_time():
    async def scenario():
        inspector, replies = inspector_of("n1"), []
        for number in range(inspectors.RUNNING_MAX + 1):
            inspector.take(Inspect(number, "slow", b"", 60_000), replies.append)
        assert replies == [Inspected(number, error="it is busy with other questions")]

    asyncio.run(scenario())


def test_a_disk_that_hangs_holds_one_thread_and_not_the_loop(tmp_path, monkeypatch):
    is_healed, syncing = threading.Event(), set()

    def sync(_):
        syncing.add(threading.current_thread())
        is_healed.wait()

    monkeypatch.setattr(system, "sync_data", sync)
    monkeypatch.setattr(disks, "SYNCING_S", 0)

    async def scenario():
        probe = disks.DiskProbe(tmp_path, time.monotonic)
        assert [(await probe.measure(0.001)).is_stuck for _ in range(3)] == [True] * 3
        healed = asyncio.create_task(probe.measure(PATIENT_S))
        await asyncio.sleep(0)
        is_healed.set()
        assert len((await healed).syncs_s) == len(syncing) == 1

    asyncio.run(scenario())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("path", "kind"),
    [("/var/lib", "overlay"), ("/data/n1", "xfs"), ("/database", "overlay"), ("/my disk", "nfs4")],
)
def test_the_file_system_is_that_of_the_nearest_and_latest_mount(path, kind):
    mounts = (
        "2 1 0:2 / /data rw - tmpfs none rw\n"
        "1 0 0:1 / / rw shared:1 master:2 - overlay overlay rw\n"
        "3 2 8:1 /volume /data rw - xfs /dev/sda1 rw\n"
        "4 1 0:3 / /my\\040disk rw - nfs4 host:/ rw\n"
    )
    assert disks.file_system_of(Path(path), mounts) == kind


def test_a_run_deletes_only_its_own_probe_and_abandoned_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(system, "sync_file", lambda descriptor: None)
    kept = ["doctor-probe-9000-aa-1", "doctor-probe-8000-bb-0", "doctor-probe-notes", "other"]
    for name in (*kept, "doctor-probe-1000-cc-0"):
        (tmp_path / name).touch()

    async def scenario():
        store, question = DirectoryStore(tmp_path), Question(PATIENT_S, "9000-aa", 0)
        assert (await stores.write_probe(store, question)).numbers == (0,)
        assert (await stores.list_probes(store, question)).numbers == (0, 1)
        assert not (await stores.delete_probe(store, question)).error

    asyncio.run(scenario())
    assert {path.name for path in tmp_path.iterdir() if path.is_file()} == set(kept)
