"""The faults: what each does, what it needs, how it is undone.

`strike` does a fault and undoes it, whatever happens, and returns in words what was done. Each picks its victim and
how long it lasts by `chance`, unless the user named a victim. It also looks whether the fault took effect, and
says so to `Scene.expect`.
"""

import contextlib
import math
import random
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from storagenode.data_directory import Watermarks
from tests.chaos.blob_files import CHANGES, NEVER, blobs_from, has_blobs_always, wait_for_change
from tests.chaos.clusters import AttachedCluster
from tests.chaos.containers import ContainerCluster
from tests.chaos.disks import empty, flip_bits, full_disk, is_own_disk, remove_ballast, set_asides
from tests.chaos.keys import begin_rotation
from tests.chaos.network import Delay, Firewall, bad_network, find_firewall, is_slow_to_connect
from tests.chaos.overload import RETURN_S, crowd_beside
from tests.chaos.recoveries import recover_with_a_crash, wait_until_level
from tests.chaos.sick_machines import sick
from tests.cluster.encryption.operating import wait_until_settled
from tests.cluster.harness import (
    LocalCluster,
    data_directory,
    http_get,
    is_alive,
    is_whole,
    node_id,
    scrub,
    split_partitions,
)
from tests.support.waiting import wait_until

STARTED_S = 15.0
HEALED_S = 300.0
DISK_DIED_S = 60.0
"""A storage node without space must have noticed by then: it writes at its next log batch or checkpoint."""
NOTICED_S = 45.0
"""A wrong clock or a sick disk must have been noticed by then, even on a busy machine."""
YEAR_S = 365 * 86_400
FULL_BYTES = 64 << 20
"""A full disk has less space than this, although its node may have deleted some files."""

MIDDLE_S = (0.005, 0.06)
"""After so long some of many transactions that began together are prepared, some decided, some done."""


SPLIT_TABLES_MAX = 64
"""With more partitions only some are split: a few machines' worth of them is enough."""

ANY_PROCESS = "process"
ROUTER = "router"
STORAGE_NODE = "storage node"
ZONE = "zone"
NOBODY = ""


@dataclass
class Scene:
    """Where a fault happens.

    Attributes:
        cluster: The cluster.
        chance: Chooses victims and durations.
        groups: The groups of the table under load.
        tables: Names of all tables under load.
        call_crowd: Has many transactions begin.
        target: The victim that the user wants, empty for any.
        struck_at: Moment (`time.monotonic`) at which the fault proper began.
        effects: Whether each effect that the fault should have had was seen.
        violations: What the fault itself found wrong.
    """

    cluster: LocalCluster
    chance: random.Random
    groups: list[int]
    tables: tuple[str, ...] = ()
    call_crowd: Callable[[], None] = lambda: None
    target: str = ""
    struck_at: float = field(default=0.0)
    effects: dict[str, bool] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)

    def expect(self, effect: str, was_seen: object) -> None:
        """Record whether the fault had an effect that it should have."""
        self.effects[effect] = bool(was_seen) and self.effects.get(effect, True)

    def await_effect(self, effect: str, is_seen: Callable[[], object]) -> float:
        """Let the fault last until it has an effect, or for `NOTICED_S`. Return the seconds since it began."""
        was_seen = False
        with contextlib.suppress(AssertionError):
            was_seen = wait_until(is_seen, NOTICED_S, effect, 0.3)
        self.expect(effect, was_seen)
        return time.monotonic() - self.struck_at

    def leader(self) -> tuple[int, str]:
        """Return one of the groups under load, and the name of its leader."""
        group = self.chance.choice(self.groups)
        return group, wait_until(lambda: self.cluster.leader_of(group), 15, "a leader")

    def kill(self, name: str) -> None:
        """Kill a process. Clusters wait for its end, and a container engine refuses to kill what does not run."""
        cluster = self.cluster
        self.expect("a running process died", not cluster.is_local or is_alive(cluster.pid(name)))
        cluster.kill(name)

    def stop_and_start(self, name: str) -> None:
        """Restart a process in order, and wait until it is ready."""
        old = self.cluster.pid(name)
        self.cluster.terminate(name)
        self.cluster.restart(name)
        self.cluster.wait_process_ready(name, HEALED_S)
        self.expect("a new process took the old one's place", self.cluster.pid(name) != old)

    def answering_url(self, name: str) -> str:
        """Return the URL of a process's readiness, for `last_in_silence`."""
        url = self.cluster.process(name)["metrics"].removesuffix("/metrics") + "/readyz"
        self.expect("the victim answered before", http_get(url)[0])
        return url

    def last_in_silence(self, url: str, least_s: float, most_s: float) -> float:
        """Let the fault last, and ask the victim during its second half."""
        seconds = self.chance.uniform(least_s, most_s)
        end = time.monotonic() + seconds
        time.sleep(seconds / 2)
        self.expect("the victim did not answer", not http_get(url, seconds / 2)[0])
        time.sleep(max(0.0, end - time.monotonic()))
        return seconds

    def last_with_delays(self, port: int, least_s: float, most_s: float) -> float:
        """Let the fault last, and connect to the victim's port until that is slow once."""
        seconds = self.chance.uniform(least_s, most_s)
        end, was_slow = time.monotonic() + seconds, False
        while time.monotonic() < end:
            was_slow = was_slow or is_slow_to_connect(port)
            time.sleep(0.02)
        self.expect("packets of the victim came late", was_slow)
        return seconds

    def victim(self, role: str | None = None) -> str:
        """The name of a process."""
        names = [process["name"] for process in self.cluster.processes(role)]
        return self.target if self.target in names else self.chance.choice(names)

    def begin(self) -> None:
        """The fault happens now, in the middle of many transactions."""
        self.call_crowd()
        time.sleep(self.chance.uniform(*MIDDLE_S))
        self.struck_at = time.monotonic()

    def last(self, least_s: float, most_s: float) -> float:
        """Let it last."""
        seconds = self.chance.uniform(least_s, most_s)
        time.sleep(seconds)
        return seconds


@dataclass(frozen=True)
class Fault:
    """One kind of fault.

    Attributes:
        name: As typed by users.
        text: What it is.
        strike: Does and undoes it.
        why_not: What is missing for it on this cluster, empty if nothing.
        weight: How often a mixed run chooses it.
        victims: What the user may name as victim.
        harms_data: Whether it costs a storage node what it has. The others must make that good.
    """

    name: str
    text: str
    strike: Callable[[Scene], str]
    why_not: Callable[[LocalCluster], str] = lambda cluster: ""
    weight: int = 2
    victims: str = ANY_PROCESS
    harms_data: bool = False

    def why_not_target(self, cluster: LocalCluster, target: str) -> str:
        """Why `target` cannot be the victim, empty if it can."""
        if self.victims == ZONE:
            names = {process["az"] for process in cluster.processes("storagenode")}
        elif self.victims == NOBODY:
            return "it takes no --target"
        else:
            role = {STORAGE_NODE: "storagenode", ROUTER: "router"}.get(self.victims)
            names = {process["name"] for process in cluster.processes(role)}
        return "" if target in names else f"{target} is none of {', '.join(sorted(names))}"


def kill(scene: Scene) -> str:
    name = scene.victim()
    scene.begin()
    scene.kill(name)
    seconds = scene.last(0.2, 4.0)
    scene.cluster.restart(name)
    return f"killed {name} for {seconds:.1f} s"


def kill_leader(scene: Scene) -> str:
    group, name = scene.leader()
    scene.begin()
    scene.kill(name)
    seconds = scene.last(1.5, 4.0)
    scene.cluster.restart(name)
    return f"killed {name}, leader of group {group}, for {seconds:.1f} s"


def kill_coordinator(scene: Scene) -> str:
    name = scene.victim("router")
    scene.begin()
    scene.kill(name)
    seconds = scene.last(0.5, 3.0)
    scene.cluster.restart(name)
    return f"killed {name} in the middle of transactions, for {seconds:.1f} s"


def kill_in_rotation(scene: Scene) -> str:
    """Kill a storage node or the admin while the cluster changes to a new key."""
    name = scene.victim(scene.chance.choice(("storagenode", "storagenode", "admin")))
    what = begin_rotation(scene.cluster, scene.tables[0], scene.chance)
    scene.last(0.0, 1.0)
    scene.begin()
    scene.kill(name)
    try:
        seconds = scene.last(0.5, 3.0)
    finally:
        scene.cluster.restart(name)
    scene.cluster.wait_process_ready(name, HEALED_S)
    wait_until_settled(scene.cluster, HEALED_S)
    return f"killed {name} during the rotation of {what}, for {seconds:.1f} s"


def kill_in_blobs(scene: Scene) -> str:
    """Kill a node just when one of its blob files changes, every other time while it converts its partitions."""
    cluster, name = scene.cluster, scene.victim("storagenode")
    change, count, during = scene.chance.choice(list(CHANGES)), 1, ""
    scene.begin()
    if scene.chance.random() < 0.5:
        # For a while its large values stay in LevelDB, as under an earlier format.
        cluster.kill(name)
        with blobs_from(NEVER):
            cluster.restart(name)
        cluster.wait_process_ready(name, HEALED_S)
        scene.last(3.0, 6.0)
        cluster.kill(name)
        cluster.restart(name)
        cluster.wait_process_ready(name, HEALED_S)
        change, count, during = "grew", scene.chance.randint(1, 16), " in a conversion"
    for _ in range(count):
        wait_for_change(data_directory(cluster, name), change)
    scene.kill(name)
    seconds = scene.last(0.2, 2.0)
    cluster.restart(name)
    return f"killed {name} as a blob file {change}{during}, for {seconds:.1f} s"


def pause(scene: Scene) -> str:
    name = scene.victim()
    url = scene.answering_url(name)
    scene.begin()
    scene.cluster.pause(name)
    try:
        seconds = scene.last_in_silence(url, 0.3, 5.0)
    finally:
        scene.cluster.resume(name)
    return f"paused {name} for {seconds:.1f} s"


def restart(scene: Scene) -> str:
    name = scene.victim()
    scene.begin()
    scene.stop_and_start(name)
    return f"restarted {name}"


def rolling_restart(scene: Scene) -> str:
    scene.begin()
    names = [process["name"] for process in scene.cluster.processes()]
    for name in names:
        scene.stop_and_start(name)
    return f"restarted {len(names)} processes, one after the other"


def zone_loss(scene: Scene) -> str:
    cluster = scene.cluster
    zones = sorted({process["az"] for process in cluster.processes("storagenode")})
    zone = scene.target if scene.target in zones else scene.chance.choice(zones)
    names = [process["name"] for process in cluster.processes() if process["az"] == zone]
    scene.begin()
    for name in names:
        scene.kill(name)
    seconds = scene.last(2.0, 5.0)
    for name in names:
        cluster.restart(name)
    return f"lost {zone} ({len(names)} processes) for {seconds:.1f} s"


def blackout(scene: Scene) -> str:
    names = [process["name"] for process in scene.cluster.processes()]
    scene.begin()
    for name in names:
        scene.kill(name)
    time.sleep(0.5)
    for name in names:
        scene.cluster.restart(name)
    return "killed everything at once"


def split(scene: Scene) -> str:
    """No fault at all, but a moment that must not be noticed: partitions of tables, and of indexes, become two
    each.
    """
    tables = [t for t in scene.cluster.status()["tables"] if t["name"] in scene.tables]
    parts = [part for table in tables for part in table["partitions"]]
    of_indexes = [str(part["group"]) for part in parts if part["index_number"]]
    targets = [*scene.tables, *scene.chance.sample(of_indexes, min(len(of_indexes), 4))]
    if len(parts) > SPLIT_TABLES_MAX:
        targets = [str(part["group"]) for part in scene.chance.sample(parts, 8)]
    scene.begin()
    with ThreadPoolExecutor(max_workers=len(targets)) as pool:
        outcomes = list(pool.map(lambda target: split_partitions(scene.cluster, target), targets))
    scene.expect("a partition was split", sum(outcomes))
    return f"split {sum(outcomes)} of {len(parts)} partitions"


def overload(scene: Scene) -> str:
    with crowd_beside(scene.cluster, scene.tables[0]) as crowd:
        scene.begin()
        with crowd:
            seconds = scene.last(5.0, 10.0)
        scene.expect("most calls of the crowd waited or were throttled", crowd.has_overloaded())
        did = f"a crowd scanned for {seconds:.1f} s {crowd.outcomes()}"
        if (back_s := crowd.wait_for_service()) is None:
            scene.violations.append(f"service was not back {RETURN_S:.0f} s after an overload")
            return did
    return f"{did}: service was back after {back_s:.1f} s"


def undo_everything(cluster: LocalCluster) -> None:
    """Whatever fault was on, it is over: for a run that was interrupted, perhaps while it undid it itself."""
    firewall = find_firewall()
    if not isinstance(firewall, str):
        firewall.clear()
    for process in cluster.processes():
        with contextlib.suppress(OSError):
            cluster.resume(process["name"])
    if cluster.is_local:
        for process in cluster.processes("storagenode"):
            remove_ballast(data_directory(cluster, process["name"]))
    cluster.heal()


def _firewall() -> Firewall:
    firewall = find_firewall()
    assert not isinstance(firewall, str), firewall
    return firewall


def partition(scene: Scene) -> str:
    cluster, name = scene.cluster, scene.victim("storagenode")
    url = scene.answering_url(name)
    scene.begin()
    if isinstance(cluster, ContainerCluster):
        cut = cluster.cut_off(name)
    else:
        cut = bad_network(_firewall(), [cluster.pid(name)], 100)
    with cut:
        seconds = scene.last_in_silence(url, 2.0, 6.0)
    return f"cut {name} off for {seconds:.1f} s"


def slow_network(scene: Scene) -> str:
    name = scene.victim("storagenode")
    port = int(scene.cluster.process(name)["address"].rpartition(":")[2])
    delay = Delay()
    if not delay.why_not():
        delay_ms = scene.chance.randrange(20, 300)
        scene.begin()
        with delay.between([port], delay_ms, delay_ms // 4):
            seconds = scene.last_with_delays(port, 2.0, 6.0)
        return f"network of {name} {delay_ms} ms slow for {seconds:.1f} s"
    # Every lost packet is sent again by TCP, after 200 ms and more: slow, and unevenly so.
    loss = scene.chance.randrange(5, 35)
    scene.begin()
    with bad_network(_firewall(), [scene.cluster.pid(name)], loss):
        seconds = scene.last_with_delays(port, 2.0, 6.0)
    return f"network of {name} loses {loss} % for {seconds:.1f} s"


def wrong_clock(scene: Scene) -> str:
    name = scene.target or scene.chance.choice((scene.leader()[1], scene.victim()))
    url, years = scene.cluster.process(name)["metrics"], scene.chance.choice((1, 1, -1))

    def has_noticed() -> bool:
        offset = http_get(url)[1].partition("\nquorate_clock_offset_seconds ")[2].partition("\n")[0]
        return abs(float(offset or 0) - years * YEAR_S) < 60

    scene.begin()
    with sick(name, clock_s=years * YEAR_S):
        scene.await_effect("the process found its clock a year off", has_noticed)
        seconds = scene.last(3.0, 15.0)
    return f"set the clock of {name} a year {'ahead' if years > 0 else 'back'} for {seconds:.1f} s"


def slow_disk(scene: Scene) -> str:
    group, name = scene.leader()
    scene.begin()
    with sick(name, sync_s=0.5) as has_waited:
        scene.await_effect("a sync was slow", has_waited)
        seconds = scene.await_effect(
            "another node took over", lambda: scene.cluster.leader_of(group) not in (None, name)
        )
    return f"added 500 ms to the syncs of {name}, which led for {seconds:.1f} s more"


def hanging_disk(scene: Scene) -> str:
    name = scene.victim("storagenode")
    url = scene.answering_url(name)
    scene.begin()
    with sick(name, sync_s=math.inf) as has_waited:
        scene.await_effect("a sync hung", has_waited)
        scene.await_effect("the node was not ready", lambda: http_get(url)[0] != 200)
        seconds = scene.await_effect(
            "the cluster was not healthy", lambda: not scene.cluster.status()["is_healthy"]
        )
    return f"let the syncs of {name} hang: status and readiness said so after {seconds:.1f} s"


def disk_node(cluster: LocalCluster, wanted: str = "") -> tuple[str, Path] | None:
    """A storage node (the wanted one) whose data directory is a disk of its own, and that directory."""
    for process in cluster.processes("storagenode"):
        if wanted not in ("", process["name"]):
            continue
        directory = data_directory(cluster, process["name"])
        if is_own_disk(directory):
            return process["name"], directory
    return None


def disk_full(scene: Scene) -> str:
    cluster = scene.cluster
    found = disk_node(cluster, scene.target)
    if found is None:
        raise SystemExit(f"full-disk: the data directory of {scene.target} is no disk of its own")
    name, directory = found
    pid = cluster.pid(name)
    scene.begin()
    with full_disk(directory):
        metrics = cluster.process(name)["metrics"]
        wait_until(
            lambda: not is_alive(pid) or "storagenode_disk_full 1" in http_get(metrics)[1],
            DISK_DIED_S,
            f"{name} noticed its full disk",
        )
        scene.expect("the disk had no space", shutil.disk_usage(directory).free < FULL_BYTES)
        # A node that has noticed in time writes next to nothing, and may live on.
        scene.last(2.0, 6.0)
        if is_alive(pid):
            cluster.kill(name)
        ended_s = time.monotonic() - scene.struck_at
        said = said_of_disk(cluster.log())
        # Started on a disk that is still full it ends again, or does what it can; it must not do harm.
        cluster.restart(name)
        url = cluster.process(name)["metrics"].removesuffix("/metrics") + "/readyz"
        with contextlib.suppress(AssertionError):
            wait_until(
                lambda: not is_alive(cluster.pid(name)) or http_get(url)[0] == 200,
                STARTED_S,
                f"{name} ready, or ended again",
            )
    if not is_alive(cluster.pid(name)):
        cluster.restart(name)
    cluster.wait_process_ready(name, HEALED_S)
    return f"disk of {name} full: it ended after {ended_s:.1f} s{said}; back with space"


def wait_whole(cluster: LocalCluster) -> None:
    """Nothing may be taken from one disk before the others have everything."""
    wait_until(lambda: is_whole(cluster, set()), HEALED_S, "three good replicas everywhere", 0.5)


def wipe_disk(scene: Scene) -> str:
    cluster = scene.cluster
    name = scene.victim("storagenode")
    directory = data_directory(cluster, name)
    lost = node_id(cluster, name)
    aside = directory.with_name(f"{directory.name}.wiped-by-chaos")
    wait_whole(cluster)
    scene.begin()
    cluster.pause(name)  # it must not write what is not wiped any more
    try:
        empty(directory, aside)
    finally:
        cluster.kill(name)
        cluster.restart(name)
    wait_until(lambda: is_whole(cluster, {lost}), HEALED_S, f"what {name} had is rebuilt", 0.5)
    shutil.rmtree(aside, ignore_errors=True)
    scene.expect("the node came back as a new one", node_id(cluster, name) != lost)
    return f"wiped the disk of {name}: whole again after {time.monotonic() - scene.struck_at:.1f} s"


def has_told_of_a_write(cluster: LocalCluster, name: str) -> bool:
    """Whether a peer knows of a batch from the node's present run. Until then, a copy from before lacks nothing."""
    stored = {
        each["name"]: msgspec.json.decode(
            (data_directory(cluster, each["name"]) / "watermarks.json").read_bytes(),
            type=Watermarks,
        )
        for each in cluster.processes("storagenode")
    }
    (_, at_start), disk = stored[name].history.runs[-1], node_id(cluster, name)
    return any(disk in each.seen and each.seen[disk].batch > at_start for each in stored.values())


def old_disk(scene: Scene) -> str:
    """Put back a copy of a data directory, as the restore of a virtual machine does."""
    cluster = scene.cluster
    # By default it is always the same node, so that a long run leaves the others running.
    name = scene.target or cluster.processes("storagenode")[-1]["name"]
    directory, old = data_directory(cluster, name), node_id(cluster, name)
    copy, aside = (directory.with_name(f"{name}.{what}-by-chaos") for what in ("copied", "wiped"))
    wait_whole(cluster)
    cluster.kill(name)
    shutil.copytree(directory, copy)
    cluster.restart(name)
    cluster.wait_process_ready(name, HEALED_S)
    wait_until(lambda: has_told_of_a_write(cluster, name), HEALED_S, f"{name} has written", 0.2)
    scene.begin()
    scene.kill(name)
    empty(directory, aside)
    shutil.copytree(copy, directory, dirs_exist_ok=True)
    cluster.restart(name)
    wait_until(lambda: is_whole(cluster, {old}), HEALED_S, f"what {name} had is rebuilt", 0.5)
    scene.expect("the node set the old copy aside", node_id(cluster, name) != old)
    for path in (copy, aside, *set_asides(directory)):
        shutil.rmtree(path, ignore_errors=True)
    seconds = time.monotonic() - scene.struck_at
    return f"set the disk of {name} back: whole again after {seconds:.1f} s"


def lose_two_disks(scene: Scene) -> str:
    cluster = scene.cluster
    nodes = [process["name"] for process in cluster.processes("storagenode")]
    survivor, *lost = scene.chance.sample(nodes, len(nodes))
    disks = {node_id(cluster, name) for name in lost}
    wait_whole(cluster)
    scene.kill(lost[0])
    wait_until_level(cluster, survivor)
    scene.begin()
    scene.kill(lost[1])
    for name in lost:
        directory = data_directory(cluster, name)
        aside = directory.with_name(f"{directory.name}.wiped-by-chaos")
        empty(directory, aside)
        shutil.rmtree(aside, ignore_errors=True)
        cluster.restart(name)
    crash = recover_with_a_crash(cluster, lost, survivor, scene.chance)
    wait_until(lambda: is_whole(cluster, disks), HEALED_S, "three copies after the recovery", 0.5)
    seconds = time.monotonic() - scene.struck_at
    scene.expect(
        "both nodes came back as new ones", not disks & {node_id(cluster, n) for n in lost}
    )
    return f"a recovery from {survivor} alone, {crash}: whole again after {seconds:.1f} s"


def bit_rot(scene: Scene) -> str:
    cluster = scene.cluster
    name = scene.victim("storagenode")
    directory = data_directory(cluster, name)
    before = set_asides(directory)
    old = node_id(cluster, name)
    wait_whole(cluster)
    scene.begin()
    # A planned stop leaves tables to flip bits in.
    scene.stop_and_start(name)
    if scene.chance.random() < 0.5:
        what = flip_bits(sorted((directory / "engine").glob("*.ldb")), scene.chance)
    else:  # the log is read at the next start
        what = flip_bits(sorted((directory / "log").iterdir())[:1], scene.chance)
        cluster.kill(name)
        cluster.restart(name)

    def repaired() -> bool:
        status, _ = scrub(cluster)
        lost = {old} - {node_id(cluster, name)}
        return status == 0 and is_whole(cluster, lost)

    wait_until(repaired, HEALED_S, f"what was flipped on {name} is repaired", 0.5)
    scene.expect("the node found the damage, and set its disk aside", node_id(cluster, name) != old)
    for path in set_asides(directory) - before:
        shutil.rmtree(path, ignore_errors=True)
    seconds = time.monotonic() - scene.struck_at
    return f"flipped {what} of {name}: all replicas the same after {seconds:.1f} s"


def said_of_disk(log: str) -> str:
    """The words with which the log says that space was the reason, for the report; empty when it does not."""
    for line in reversed(log.splitlines()):
        if "No space left" in line or "ENOSPC" in line:
            return f', saying "{line.strip()[-90:]}"'
    return ""


def _needs_files(cluster: LocalCluster) -> str:
    if not cluster.is_local:
        return "the files of containers are out of reach"
    nodes = len(cluster.processes("storagenode"))
    return "" if nodes >= 3 else f"{nodes} storage nodes have no other copies to repair it from"


def _needs_our_own(cluster: LocalCluster) -> str:
    is_foreign = isinstance(cluster, AttachedCluster | ContainerCluster)
    return "it needs a cluster of our own" if is_foreign else ""


def _needs_three_nodes(cluster: LocalCluster) -> str:
    is_three = len(cluster.processes("storagenode")) == 3
    return _needs_our_own(cluster) or ("" if is_three else "it needs exactly three storage nodes")


def _needs_blobs(cluster: LocalCluster) -> str:
    return _needs_our_own(cluster) or ("" if has_blobs_always() else "it needs --large-items")


def _needs_firewall(cluster: LocalCluster) -> str:
    if not cluster.is_local:
        return "the network of containers is out of reach"
    firewall = find_firewall()
    return firewall if isinstance(firewall, str) else ""


def _needs_a_cut(cluster: LocalCluster) -> str:
    return _needs_firewall(cluster) if cluster.is_local else ""


def _needs_disk(cluster: LocalCluster) -> str:
    if not cluster.is_local:
        return "the disks of containers are out of reach"
    if disk_node(cluster) is None:
        return "no storage node has a file system of its own as data directory"
    return ""


FAULTS = {
    fault.name: fault
    for fault in (
        Fault("kill", "kill -9 of any process, started again after a while", kill, weight=3),
        Fault("kill-leader", "kill -9 of the leader of a partition", kill_leader, weight=6,
              victims=NOBODY),
        Fault("kill-coordinator", "kill -9 of a router in the middle of transactions",
              kill_coordinator, weight=4, victims=ROUTER),
        Fault("kill-in-rotation", "kill -9 of a storage node or the admin while keys are rotated",
              kill_in_rotation, _needs_our_own, 6, victims=NOBODY),
        Fault("kill-in-blobs", "kill -9 of a storage node that is changing its blob files",
              kill_in_blobs, _needs_blobs, 8, victims=STORAGE_NODE),
        Fault("pause", "SIGSTOP of any process, longer than leases now and then", pause, weight=4),
        Fault("restart", "planned stop (SIGTERM) and start of any process", restart),
        Fault("rolling-restart", "that of every process, one by one", rolling_restart,
              victims=NOBODY),
        Fault("zone-loss", "kill -9 of everything in one zone", zone_loss, victims=ZONE),
        Fault("blackout", "kill -9 of everything at once", blackout, weight=1, victims=NOBODY),
        Fault("partition", "a storage node that nobody reaches", partition, _needs_a_cut, 3,
              victims=STORAGE_NODE),
        Fault("slow-network", "a storage node behind a bad network", slow_network, _needs_firewall, 3,
              victims=STORAGE_NODE),
        Fault("overload", "more Scans than the cluster can serve", overload, victims=NOBODY),
        Fault("wrong-clock", "a process whose clock is a year off", wrong_clock, _needs_our_own),
        Fault("slow-disk", "a leader whose syncs take half a second", slow_disk, _needs_our_own, 1,
              victims=NOBODY),
        Fault("hanging-disk", "a storage node whose syncs hang", hanging_disk, _needs_our_own, 1,
              victims=STORAGE_NODE),
        Fault("old-disk", "a storage node that starts on an old copy of its disk", old_disk,
              _needs_our_own, 1, victims=STORAGE_NODE, harms_data=True),
        Fault("wipe-disk", "a storage node that loses everything it has", wipe_disk, _needs_files, 1,
              victims=STORAGE_NODE, harms_data=True),
        Fault("lose-two-disks", "`quorate recover` from the third, with a crash in its middle",
              lose_two_disks, _needs_three_nodes, victims=NOBODY, harms_data=True),
        Fault("bit-rot", "flipped bits in the files of a storage node", bit_rot, _needs_files, 1,
              victims=STORAGE_NODE, harms_data=True),
        Fault("split", "no fault: partitions become two each", split, _needs_files, 3, victims=NOBODY),
        Fault("full-disk", "a storage node without space", disk_full, _needs_disk, 1,
              victims=STORAGE_NODE),
    )
}  # fmt: skip
