"""The fate of a simulated cluster: faults, each kind at a rate of the seed's own.

    messages     delayed, cut anywhere, held back one way or both (`_block`, `_isolate`, `_split`), lost with their
                 connection, and heard from a connection that its other end has already replaced (`_reset`, and
                 long after that: `_strand`); calls of an admin that later ones overtake (`_hold_calls`)
    processes    killed, stopped in order, paused for longer than a lease (`_kill`, `_stop`, `_pause`), and back at
                 other addresses (`_move`)
    machines     gone with whatever was not synced, the last write torn; also just behind a sync, also most of them
                 at once (`_crash`, `_at_sync`, `_crash_many`)
    groups       partitions leave shared groups and come back, logs are cut early (`_regroup`, `_cut_shared_logs`)
    clocks       every process drifts by up to 5 %, wall clocks are set (`_jump`) or a year off (`clocks.py`)
    disks        slow, full, empty, damaged (`_slow_disk`, `_fill_disk`, `_wipe`, `_damage`); slow for good,
                 or hanging (`_degrade_disk`, `_hang_disk`); all stalled at once (`_stall_disks`);
                 back in time (`_roll_back`); below their reserve (`_use_up_space`)

How much may be lost at once: the system's guarantees need a majority of each partition's copies. So a disk is
wiped or damaged only while all others are whole: running, undamaged, every copy on them sound and in service, and
no group with a voter on a lost disk. The log's last batch is damaged only once its receipt is durable.
"""

from collections.abc import Callable, Sequence
from typing import Any

from raft.group import GroupId
from runtime.settings.general import DISK_RESERVE
from storagenode.groups.generations import ALONE, SLOTS
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import clocks
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.rollbacks import roll_back_later
from tests.simulation.clusters.world import Process


class Fate:
    """Faults, each kind at a rate of this seed's own, until told to end."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self.is_on = True

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        """How often each kind happens in a second."""
        return (
            (0.8, self._block),
            (0.5, self._isolate),
            (1.0, self._reset),
            (0.5, self._kill),
            (0.4, self._crash),
            (0.1, self._crash_many),
            (0.6, self._pause),
            (0.4, self._slow_disk),
            (0.2, self._degrade_disk),
            (0.15, self._hang_disk),
            (0.2, self._stall_disks),
            (0.4, self._jump),
            (0.3, lambda: clocks.put_a_year_off(self._cluster)),
            (0.3, self._stop),
            (0.1, self._move),
            (0.4, self._split),
            (0.5, self._fill_disk),
            (0.15, self._use_up_space),
            (0.3, self._wipe),
            (0.8, self._damage),
            (0.5, self._roll_back),
            (1.5, self._strand),
            (0.2, self._hold_calls),
            (1.5, self._regroup),
            (4.0, self._cut_shared_logs),
        )

    def begin(self) -> None:
        rng = self._world.rng
        # One fault can mask another: a killed node never reads its late messages. So some seeds have few kinds.
        share_on = rng.choice((0.3, 0.8, 0.8))
        for rate, action in self.kinds():
            if rng.random() < share_on:
                self._repeat(rate * rng.choice((0.5, 1, 1, 2)), action)
        self._sync_crashes = rng.choice((0, 0, 0.05, 0.3))
        # With the default share no outage of a run would need a copy.
        log_share = rng.choice((0, 20_000, None))
        for node in self._cluster.nodes:
            node.set_log_share(log_share)
            node.on_sync = self._at_sync

    def _at_sync(self, node: StorageProcess) -> None:
        """A crash just behind a sync of the engine finds steps half done."""
        world, rng = self._world, self._world.rng
        if not self.is_on or rng.random() >= self._sync_crashes:
            return
        life, machine = node.life, rng.random() < 0.6

        def crash() -> None:
            if node.life == life and self.is_on:
                node.end(machine=machine)
                self._later(node)

        world.after(rng.choice((0.0005, 0.005, 0.05)) * rng.random(), crash)

    def strike(self, group: int) -> None:
        """End a storage node, mostly that which leads a group, at once or some moments from now."""
        rng = self._world.rng
        led = self._leading(group)
        node = rng.choice(led) if led and rng.random() < 0.7 else self._node()
        life, machine = node.life, rng.random() < 0.7

        def end() -> None:
            if node.life == life and self.is_on:
                node.end(machine=machine)
                self._later(node)

        self._world.after(rng.choice((0.0005, 0.005, 0.05, 0.5)) * rng.random(), end)

    def end_admins(self) -> None:
        """End all admins for a while."""
        for admin in self._cluster.admins:
            admin.end(machine=False)
            self._world.after(0.3 + 2.5 * self._world.rng.random(), admin.restart)

    def end_follower(self, group: int) -> None:
        """End a storage node that follows in a group, for so long that the log may be cut meanwhile."""
        followers = [
            node
            for node in self._cluster.nodes
            if (found := node.replicas.get(GroupId(group))) and not found.status.is_leading
        ]
        if followers:
            node = self._world.rng.choice(followers)
            node.end(machine=False)
            self._world.after(0.5 + 1.5 * self._world.rng.random(), node.restart)

    def cut_off(self, group: int) -> None:
        """Whoever leads a group is heard by no other storage node for a while, nor hears them."""
        duration = 0.5 + 2 * self._world.rng.random()
        for node in self._leading(group):
            for other in self._cluster.nodes:
                if other is not node:
                    self._cluster.network.block(node, other, duration)
                    self._cluster.network.block(other, node, duration)

    def hold_up(self, group: int, duration: float) -> None:
        """One follower hears nothing of a group's leader for a moment."""
        for node in self._leading(group):
            others = [other for other in self._cluster.nodes if GroupId(group) in other.replicas]
            follower = self._world.rng.choice(others)
            if follower is not node:
                self._cluster.network.block(node, follower, duration)

    def _leading(self, group: int) -> list[StorageProcess]:
        return [
            node
            for node in self._cluster.nodes
            if (found := node.replicas.get(GroupId(group))) and found.status.is_leading
        ]

    def _repeat(self, rate: float, action: Callable[[], None]) -> None:
        world = self._world

        def again() -> None:
            if self.is_on:
                action()
                world.after(world.rng.expovariate(rate), again)

        if rate > 0:
            world.after(world.rng.expovariate(rate), again)

    def end(self) -> None:
        """All faults end; whatever is down starts. A paused process that has work waiting sits out its pause."""
        self.is_on = False
        clocks.synchronise(self._cluster)
        self._world.log("HEAL")
        self._cluster.network.heal()
        for node in self._cluster.nodes:
            node.machine.is_full = False
            node.set_free_space(node.machine.SIZE_BYTES)
        for process in self._cluster.processes:
            process.paused_until = process.slow_until = 0.0
            process.hung_until = process.added_sync_s = 0.0
            process.arm()
            process.restart()

    def _any(self, processes: list[Any] | None = None) -> Any:
        return self._world.rng.choice(processes or self._cluster.processes)

    def _node(self) -> StorageProcess:
        """A storage node, one that leads something more often than not."""
        rng = self._world.rng
        leaders = [
            node
            for node in self._cluster.nodes
            if any(replica.status.is_leading for replica in node.replicas.values())
        ]
        return rng.choice(leaders if leaders and rng.random() < 0.6 else self._cluster.nodes)

    def _later(self, process: Process) -> None:
        rng = self._world.rng
        delay = rng.choice((0.05, 0.5, 3.0)) * (0.1 + rng.random())
        self._world.after(delay, process.restart)

    def _block(self) -> None:
        rng, network = self._world.rng, self._cluster.network
        a, b = self._node(), self._any()
        if a is b:
            return
        duration = rng.choice((0.2, 1.0, 4.0)) * rng.random()
        if rng.random() < 0.7:
            network.block(a, b, duration)
        if rng.random() < 0.6:
            network.block(b, a, duration)

    def _isolate(self) -> None:
        rng, network = self._world.rng, self._cluster.network
        a = self._node() if rng.random() < 0.8 else self._any()
        duration = 0.2 + 3 * rng.random()
        both, only_nodes = rng.random() < 0.6, rng.random() < 0.4
        inward = rng.random() < 0.5
        for b in self._cluster.nodes if only_nodes else self._cluster.processes:
            if b is not a:
                if both or inward:
                    network.block(b, a, duration)
                if both or not inward:
                    network.block(a, b, duration)

    def _reset(self) -> None:
        a, b = self._node(), self._any()
        if a is not b:
            self._cluster.network.reset(a, b)

    def _strand(self) -> None:
        """Copies of requests arrive when their senders have long had answers to others."""
        rng = self._world.rng
        sender = self._any(self._cluster.routers if rng.random() < 0.7 else None)
        patience, late = 0.2 * rng.random(), rng.choice((0.1, 0.5, 2.0, 20.0)) * rng.random()
        self._cluster.network.strand(sender, self._node(), patience, late)

    def _hold_calls(self) -> None:
        duration = self._world.rng.choice((1.0, 7.0)) * self._world.rng.random()
        self._cluster.network.hold_calls(self._any(self._cluster.admins), duration)

    def _regroup(self) -> None:
        """A partition changes its group, as load would make it; often its leader ends in the midst of that."""
        rng = self._world.rng
        groups = [node.product.node.groups for node in self._cluster.nodes if node.is_running]
        choices = [
            (node, each, log)
            for node, each in zip(
                (n for n in self._cluster.nodes if n.is_running), groups, strict=True
            )
            for log in each.logs.values()
            if log.home is not None and log.is_leader
        ]
        if choices:
            node, each, log = rng.choice(choices)
            slot = rng.choice((ALONE, *SLOTS))
            home = log.home

            def look() -> None:
                if log.home is not None and log.home is not home:
                    took_effect("a partition that was told to change its group is in another one")

            node.post(lambda: each.grouping.move(log, slot))
            self._world.after(0.5, look)
            self._world.log("REGROUP", node.name, log.group_id, slot)
            self._world.stats["regroupings"] += 1
            if rng.random() < 0.2:
                self.strike(log.group_id)

    def _cut_shared_logs(self) -> None:
        """Logs are no longer held for members that are away, as if they had grown too long."""

        def cut(node: StorageProcess) -> None:
            held = node.product.core.host.held
            if held.size_bytes:
                took_effect("a shared log was cut early")
            held.give_up()
            for shared in node.product.node.groups.shared.values():
                first = shared.raft.status().first_index
                shared._keep(shared._base, shared._kept)
                if shared.raft.status().first_index > first:
                    took_effect("a shared log was cut early")

        for node in self._cluster.nodes:
            node.post(lambda node=node: cut(node))

    def _kill(self) -> None:
        rng = self._world.rng
        process = self._node() if rng.random() < 0.6 else self._any()
        process.end(machine=False)
        self._later(process)
        if isinstance(process, StorageProcess) and rng.random() < 0.3:
            # What the machine outlived the process with is not durable by that.
            self._world.after(1.5 * rng.random(), self._crash_one, process)

    def _crash(self) -> None:
        process = self._node()
        process.end(machine=True)
        self._later(process)

    def _crash_many(self) -> None:
        rng = self._world.rng
        for process in self._cluster.nodes:
            if rng.random() < 0.75:
                process.end(machine=rng.random() < 0.8)
                self._later(process)

    def _pause(self) -> None:
        rng = self._world.rng
        process = self._node() if rng.random() < 0.7 else self._any()
        process.pause(rng.choice((0.2, 1.5, 5.0)) * rng.random())

    def _slow_disk(self) -> None:
        node, rng = self._node(), self._world.rng
        node.slow_until = self._world.now + 3 * rng.random()
        self._world.log("SLOW DISK", node.name)
        self._world.stats["slow disks"] += 1

    def _degrade_disk(self) -> None:
        """One disk stays slow until the faults end, or until it is another one's turn."""
        node = self._node()
        for each in self._cluster.nodes:
            each.added_sync_s = 0.0
        node.added_sync_s = self._world.rng.choice((0.1, 0.25, 0.5))
        self._world.log("DEGRADED DISK", node.name, node.added_sync_s)
        self._world.stats["degraded disks"] += 1

    def _hang_disk(self) -> None:
        """A disk completes nothing for seconds, while its process runs and answers."""
        node, duration = self._node(), 0.5 + 4 * self._world.rng.random()
        node.hung_until = max(node.hung_until, self._world.now + duration)
        self._world.log("HUNG DISK", node.name, round(duration, 2))
        self._world.stats["hung disks"] += 1

    def _stall_disks(self) -> None:
        """All disks complete nothing for a moment, as on an array that they share."""
        until = self._world.now + self._world.rng.random()
        for node in self._cluster.nodes:
            node.hung_until = max(node.hung_until, until)
        self._world.log("STALLED DISKS", round(until, 2))
        self._world.stats["stalls of all disks"] += 1

    def _jump(self) -> None:
        """The wall clock is set: by a little as by NTP, or by a lot as by hand."""
        node, rng = self._node(), self._world.rng
        jump = rng.choice((0.1, 3.0, 100.0, 3000.0)) * (2 * rng.random() - 1)
        if rng.random() < 0.5:  # ... while answers are waited for, and requests are sent again
            router = self._any(self._cluster.routers)
            self._cluster.network.block(node, router, 1.0 + 2 * rng.random())
        self._world.after(0.5 * rng.random(), self._set_clock, node, jump)

    def _set_clock(self, node: Process, jump: float) -> None:
        if not self.is_on:
            return
        self._world.read_clocks()
        node.wall_offset_s += jump
        node.wall_jumps_s += abs(jump)
        if isinstance(node, StorageProcess) and any(
            each.status.is_leading and each.timestamp > node.wall_s() * 1e6
            for each in node.replicas.values()
        ):
            took_effect("a leader's clock was behind its partition's last write")
        self._world.log("WALL CLOCK", node.name, f"{jump:+.3f}")
        self._world.stats["clock jumps"] += 1

    def _stop(self) -> None:
        process = self._node()

        def stopped() -> None:
            took_effect("a node completed a planned stop")
            self._later(process)

        process.stop_planned(stopped)

    def _move(self) -> None:
        """A storage node comes back at another address (always the same one: who runs has to know somebody); or all
        do, and everybody else is started anew, as after a restore on other machines.
        """
        cluster = self._cluster
        moved: Sequence[StorageProcess] = [cluster.nodes[self._world.seed % len(cluster.nodes)]]
        others: Sequence[Process] = ()
        if self._world.rng.random() < 0.5:
            moved, others = cluster.nodes, (*cluster.routers, *cluster.admins)
        for process in (*moved, *others):
            process.end(machine=False)
        cluster.move(moved)
        for process in (*moved, *others):
            self._later(process)

    def _split(self) -> None:
        """A leader with one router on one side, everybody else on the other."""
        rng, network = self._world.rng, self._cluster.network
        node, router = self._node(), self._any(self._cluster.routers)
        duration = 1.0 + 4 * rng.random()
        for other in self._cluster.processes:
            if other not in (node, router):
                for ours in (node, router):
                    network.block(ours, other, duration)
                    network.block(other, ours, duration)

    # what breaks disks

    def _fill_disk(self) -> None:
        """There is no space, for a while; the supervisor goes on to start the process again."""
        node, rng = self._node(), self._world.rng
        machine = node.machine
        if not machine.is_full:
            machine.is_full = machine.may_end_process = self._world.has_broken_disks = True
            self._world.log("DISK FULL", node.name)
            self._world.stats["full disks"] += 1
            self._world.after(rng.choice((0.3, 4.0)) * rng.random(), self._free_disk, node)

    def _free_disk(self, node: StorageProcess) -> None:
        if node.machine.is_full:
            self._world.log("DISK FREE", node.name)
            node.machine.is_full = False

    def _use_up_space(self) -> None:
        """Another program leaves a disk less than its reserve, or less than half of it, often until faults end."""
        node, world = self._node(), self._world
        node.set_free_space(int(world.rng.choice((0.9, 0.9, 0.4)) * DISK_RESERVE.default))
        world.log("BELOW RESERVE", node.name, node.machine.free_bytes)
        world.stats["disks below their reserve"] += 1

        def look() -> None:
            others = [each for each in self._cluster.nodes if each.is_running and each is not node]
            if any(node.node_id in each.product.core.reserve.full for each in others):
                took_effect("a node heard that another one's disk is below its reserve")

        world.after(0.5, look)
        world.after(
            world.rng.choice((1.0, 3.0, 20.0)), node.set_free_space, node.machine.SIZE_BYTES
        )

    def _wipe(self) -> None:
        """The machine comes back with an empty disk."""
        node = self._node()
        if self._cluster.is_whole_but_for(node):
            node.end(machine=True)
            node.machine.wipe()
            self._world.has_broken_disks = True
            self._world.stats["wiped disks"] += 1
            self._later(node)

    def _roll_back(self) -> None:
        """A snapshot of a disk is taken now, and the machine comes back with it later."""
        roll_back_later(self._cluster, self._node(), lambda: self.is_on, self._later)

    def _damage(self) -> None:
        """The disk does not return what was written. (One disk at a time: see the module.)"""
        world, rng = self._world, self._world.rng
        node = self._node()
        if not node.is_running or not self._cluster.is_whole_but_for(node):
            return
        machine, draw = node.machine, rng.random()
        if machine.held and draw < 0.25:
            what = machine.damage_held(rng)
        elif draw < 0.5:
            what = machine.flip_record(rng)
        elif draw < 0.7:
            what = machine.lose_block(rng)
        else:
            what = machine.flip_log(rng) if draw < 0.95 else machine.lose_segment(rng)
            if rng.random() < 0.6:  # before it is read again
                world.after(0.3 * rng.random(), self._crash_one, node)
        self._tell(node, what)

    def _tell(self, node: StorageProcess, what: str) -> None:
        if what:
            self._world.has_broken_disks = True
            self._world.log("DAMAGE", node.name, what)
            self._world.stats[f"damage: {what.split()[0]}"] += 1

    def _crash_one(self, node: StorageProcess) -> None:
        if self.is_on:
            node.end(machine=True)
            self._later(node)
