"""Each kind of sync is held on each node, and on all at once. Meanwhile strong reads are answered."""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from itertools import count

import pytest

from tests.cluster.encryption.operating import quorate, wait_until_settled
from tests.cluster.fault_table import TABLE, create_table, get, groups_of_table, put
from tests.cluster.harness import http_get, running_cluster
from tests.cluster.operators import start_node
from tests.cluster.workload import Answer, WireClient
from tests.damage.faulty_disk import HOLD, Fault
from tests.damage.supervised import NODES, Supervised
from tests.support.erasing import erase_arguments
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("cc"), pytest.mark.timeout(900)]

EACH_AND_ALL = (*((name,) for name in NODES), NODES)
LOG, ENGINE_LOG = "log/*.raftlog", "engine/[0-9]*.log"
BEYOND_A_LEASE_S = 0.3
"""A lease that is not renewed has ended by then."""
FAILURES = (Answer, OSError, HTTPException)


class Site:
    """A cluster with a table of one partition, whose nodes' syncs can be held."""

    def __init__(self, nodes: Supervised) -> None:
        self.nodes, self.cluster = nodes, nodes.cluster
        (self.group,) = groups_of_table(self.cluster)
        self.numbers = count()
        self.write("unchanged", 7)

    def call(self, request: Callable[[WireClient], object]) -> object:
        """Repeat a request until it is answered, and return the answer."""
        answers = []

        def is_answered() -> bool:
            with closing(WireClient(self.cluster.http)) as client, suppress(*FAILURES):
                answers.append(request(client))
            return bool(answers)

        wait_until(is_answered, 120, "an answer")
        return answers[0]

    def write(self, key: str, value: int) -> None:
        self.call(partial(put, key=key, value=value))

    def write_large(self, table: str = TABLE) -> None:
        item = {
            "pk": {"S": f"large-{next(self.numbers) % 50}"},
            "s": {"S": os.urandom(40_000).hex()},
        }
        self.call(lambda client: client.call("PutItem", TableName=table, Item=item))

    def figure(self, name: str, series: str) -> int:
        """Ask a node's loop for one of its metrics; -1 if it does not answer."""
        page = http_get(self.cluster.process(name)["metrics"], 10)[1]
        rest = page.partition(f"\nquorate_storagenode_{series} ")[2]
        return int(float(rest.split()[0])) if rest else -1

    def applied_index(self, name: str) -> int:
        return self.figure(name, f'raft_applied_index{{group="{self.group}"}}')

    def leader(self) -> str:
        return wait_until(lambda: self.cluster.leader_of(self.group), 120, "a leader")

    @contextmanager
    def holding(self, names: Sequence[str], pattern: str) -> Iterator[None]:
        """Hold these nodes' syncs of some files, from now until the end of the context."""
        disks = [self.nodes.disks[name] for name in names]
        for name, disk in zip(names, disks, strict=True):
            disk.set(Fault(HOLD, "sync", f"{self.nodes.directories[name]}/{pattern}"))
        try:
            yield
        finally:
            for disk in disks:
                disk.set()
            wait_until(lambda: not any(disk.held() for disk in disks), 120, "the syncs go on")

    @contextmanager
    def held(self, names: Sequence[str], poke: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Begin once a sync waits on each of these nodes, and check that the same ones still do at the end."""
        disks = {name: self.nodes.disks[name] for name in names}

        def all_wait() -> bool:
            if all(disk.held() for disk in disks.values()):
                return True
            poke()
            return False

        wait_until(all_wait, 180, f"a sync on each of {names}", 0.01)
        calls = {name: disk.held() for name, disk in disks.items()}
        for name in names:
            loop = f"{self.cluster.pid(name)}."
            assert not any(each.startswith(loop) for each in calls[name]), f"{name}'s loop syncs"
        yield
        assert all(calls[name] <= disk.held() for name, disk in disks.items())

    def assert_serves(self, applying: Sequence[str] = NODES) -> None:
        """Write, read that strongly, and see these nodes' loops apply it."""
        for _ in range(3):
            before = {name: self.applied_index(name) for name in applying}
            assert min(before.values()) >= 0, before
            self.write("changed", number := next(self.numbers))
            assert self.call(partial(get, key="changed")) == number
            for name, index in before.items():
                wait_until(lambda n=name, i=index: self.applied_index(n) > i, 60, f"{name} applies")

    def serve_beside(self, names: Sequence[str], pattern: str, *command: str) -> None:
        """Run a command, and serve while a sync that it causes is held."""
        with ThreadPoolExecutor(1) as operator, self.holding(names, pattern):
            running = operator.submit(quorate, self.cluster, *command)
            with self.held(names, lambda: running.done() and running.result()):
                self.assert_serves()
        running.result()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    scratch = tmp_path_factory.mktemp("held")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_BLOBS_FROM_MB", "0")
        with running_cluster(scratch / "data", "--no-restart") as cluster:
            create_table(cluster, partitions=1)
            nodes = Supervised(cluster, scratch)
            nodes.stop(*NODES)
            nodes.start(*NODES)
            wait_until(cluster.is_ready, 120, "all are ready")
            yield Site(nodes)


def test_reads_and_writes_go_on_without_any_one_node_s_log(site: Site):
    """A leader whose log hangs is replaced."""
    for name in NODES:
        with site.holding([name], LOG), site.held([name], lambda: site.write("poke", 0)):
            site.assert_serves([each for each in NODES if each != name])
            assert site.applied_index(name) >= 0, "its loop answers"
        site.assert_serves()


@pytest.mark.parametrize("on_all", [False, True], ids=["the leader's", "all"])
def test_a_leader_answers_strong_reads_while_its_log_is_synced(site: Site, on_all: bool):
    """It does so only until its disk counts as hung. A crowded machine may miss that, and then tries again."""

    def has_answered() -> bool:
        site.assert_serves()
        names, term = NODES if on_all else [site.leader()], site.cluster.terms()[site.group]
        with (
            closing(WireClient(site.cluster.http, 1.0)) as reader,
            ThreadPoolExecutor(1) as writer,
            site.holding(names, LOG),
        ):
            writing = writer.submit(site.write, "waits", next(site.numbers))
            with site.held(names), suppress(*FAILURES):
                ends_at = time.monotonic() + BEYOND_A_LEASE_S
                while True:
                    is_last = time.monotonic() >= ends_at
                    assert get(reader, "unchanged") == 7
                    if is_last:
                        # Without a new leader, the write shows that its own group has been waiting all along.
                        return not writing.done() and site.cluster.terms().get(site.group) == term
        return False

    wait_until(has_answered, 600, "reads for longer than a lease, from the same leader")


@pytest.mark.parametrize(
    "pattern", ["engine/[0-9]*.ldb", "engine/MANIFEST-*", "engine/blobs/*.blob", "watermarks.json*"]
)
def test_beside_the_syncs_of_puts_and_their_checkpoints(site: Site, pattern: str):
    poke = (lambda: site.write("poke", 0)) if "json" in pattern else site.write_large
    for names in EACH_AND_ALL:
        with site.holding(names, pattern), site.held(names, poke):
            site.assert_serves()


def test_beside_the_deletion_of_a_table(site: Site):
    for names in EACH_AND_ALL:
        create_table(site.cluster, partitions=1, name=(table := f"doomed-{next(site.numbers)}"))
        with site.holding(names, ENGINE_LOG):
            site.cluster.client().delete_table(TableName=table)
            with site.held(names):
                site.assert_serves()
        # Its last syncs must not pass for those of the next command.
        site.cluster.client().get_waiter("table_not_exists").wait(
            TableName=table, WaiterConfig={"Delay": 1, "MaxAttempts": 120}
        )
        wait_until(lambda: not any(site.figure(name, "replicas_being_deleted") for name in NODES))


def test_beside_the_rewrite_of_an_erasure(site: Site):
    create_table(site.cluster, partitions=1, name="erased")
    for names in EACH_AND_ALL:
        site.write_large("erased")
        erase = erase_arguments("erased", prefixes=["large-"])
        site.serve_beside(names, ENGINE_LOG, *erase, "--rewrite-now")


@pytest.mark.parametrize("pattern", ["keys*", ENGINE_LOG])
def test_beside_a_rotation_of_keys(site: Site, pattern: str):
    for names in EACH_AND_ALL:
        site.serve_beside(names, pattern, "encryption", "rotate")
        wait_until_settled(site.cluster, 300)


def test_beside_a_new_peer(site: Site):
    """It lies in a zone of its own, and ends soon, so that the other nodes keep their replicas."""
    for names in EACH_AND_ALL:
        with site.holding(names, "peers.json*"):
            peer = start_node(site.cluster, f"new-{next(site.numbers)}", "az4")
            try:
                with site.held(names):
                    peer.kill()
                    site.assert_serves()
            finally:
                peer.kill()
                peer.wait()
