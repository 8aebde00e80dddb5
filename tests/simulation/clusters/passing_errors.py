"""Simulate errors of disks that pass: python -m tests.simulation passing-errors --seeds 0:1000 [--mutations].

As `clusters`, but one call fails once, mostly on all nodes at the same time, as where they share a disk. The bytes
of a failed sync of the log stay readable, and are lost at a power cut or when the periodic check drops them.
Nothing is damaged meanwhile, so no node may set its disk aside.
"""

import errno
import os
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial

from raft.node_log import NodeLog
from storagenode.assembly.supervisor import Supervisor
from storagenode.engines.engine import EngineFailure
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.disk import EXIT_DISK, LogFile, LogFiles, Machine, SimEngine
from tests.simulation.clusters.faults import Fate
from tests.simulation.patching import Patch, nothing
from tests.simulation.planted import Harm
from tests.simulation.raft.disk import Unwritten
from tests.simulation.raft.mutations import trust_the_page_cache

ERRORS = {
    "log": (errno.EIO,),  # any error of its sync ends the process alike
    "check": (errno.EIO, errno.EMFILE),
    "engine": (errno.EIO, errno.ENOSPC, errno.EMFILE),
    "small file": (errno.EIO, errno.ENOSPC, errno.EMFILE),
}
"""Where a call can fail, and with what."""


class PassingErrors(Fate):
    """The faults, and what the disks need for them."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._due: dict[tuple[Machine, str], int] = {}
        self._unwritten: defaultdict[LogFile, Unwritten] = defaultdict(Unwritten)

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        errors = [(0.4 if place == "log" else 0.2, partial(self._fail, place)) for place in ERRORS]
        return (*errors, (0.2, self._crash), (0.1, self._crash_many), (0.2, self._kill))

    def end(self) -> None:
        self._due.clear()
        super().end()

    def _fail(self, place: str) -> None:
        world = self._world
        number = world.rng.choice(ERRORS[place])
        for node in self._cluster.nodes if world.rng.random() < 0.7 else [self._node()]:
            world.log("ERROR DUE", node.name, place, errno.errorcode[number])
            self._due[node.machine, place] = number
            node.machine.may_end_process = world.has_broken_disks = True

    def _take(self, machine: Machine, place: str) -> OSError | None:
        if (number := self._due.pop((machine, place), None)) is None:
            return None
        self._world.stats[f"errors that pass: {place}"] += 1
        return OSError(number, os.strerror(number))

    def _drop_cache(self, machine: Machine) -> None:
        for file in machine.log.values():
            if self._unwritten[file].lose(self._world.rng, file.data):
                self._world.log("LOST WITH THE PAGE CACHE", machine.name)

    def patches(self) -> Iterator[Patch]:
        """Yield the calls of the simulated disks that can fail, or that lose what a failed sync has left."""
        synced, rewrite_tail, check_next = (
            LogFiles._synced,
            LogFiles.rewrite_tail,
            LogFiles.check_next,
        )
        crash, write_small, write_engine = (
            Machine.crash,
            Machine._sync,
            SimEngine._check_space,
        )

        def sync_log(files: LogFiles, life: int, *rest: object) -> None:
            if files._process.life != life or not self._take(files._machine, "log"):
                synced(files, life, *rest)
                return
            took_effect("a failed sync of the log left its bytes readable")
            file, data, files.in_flight = files._files[files._open], files.in_flight, None
            file.data += data
            self._unwritten[file].add(file.synced, len(file.data))
            file.synced = len(file.data)
            files._process.exited(EXIT_DISK)

        def rewriting(files: LogFiles, segment: int, offset: int, data: bytes) -> None:
            rewrite_tail(files, segment, offset, data)
            self._unwritten[files._files[segment]].written_from(offset)

        def checking(files: LogFiles) -> None:
            if error := self._take(files._machine, "check"):
                took_effect("the check of the log met an error that passes")
                raise error
            self._drop_cache(files._machine)
            check_next(files)

        def crashing(machine: Machine, rng: object) -> None:
            self._drop_cache(machine)
            crash(machine, rng)

        def writing_small(machine: Machine) -> None:
            if error := self._take(machine, "small file"):
                took_effect("a write of a small file met an error that passes")
                raise error
            write_small(machine)

        def writing_engine(engine: SimEngine) -> None:
            if error := self._take(engine._machine, "engine"):
                took_effect("a write of the engine met an error that passes")
                engine._is_failed = True
                raise EngineFailure(str(error)) from error
            write_engine(engine)

        yield LogFiles, "_synced", sync_log
        yield LogFiles, "rewrite_tail", rewriting
        yield LogFiles, "check_next", checking
        yield Machine, "crash", crashing
        yield Machine, "_sync", writing_small
        yield SimEngine, "_check_space", writing_engine


class Run(workload.Run):
    """One seed."""

    fate_class = PassingErrors

    def patches(self) -> Iterator[Patch]:
        yield from self.fate.patches()
        yield from super().patches()


simulate = partial(workload.simulate, preset=Run)
MUTATIONS = {
    "a last batch that is synced, but not written again": (
        NodeLog,
        "_read_segment",
        trust_the_page_cache,
    ),
    "every error is taken for damage": (
        Supervisor,
        "disk_failed",
        lambda supervisor, error: supervisor.disk_damaged(str(error)),
    ),
}


def only_errors_of(*places: str) -> list[Patch]:
    """Return the patches with which a short run has frequent errors in these places, and crashes."""

    def begin(fate: PassingErrors) -> None:
        for place in places:
            fate._repeat(1.0, partial(fate._fail, place))
        fate._repeat(0.5, fate._crash)

    return [(PassingErrors, "begin", begin), (Run, "faults_s", 5.0), (Run, "_break_one", nothing)]


HARMS = {
    "a last batch that is synced, but not written again": Harm(
        "set-aside: segment", aim=only_errors_of("log")
    ),
    "every error is taken for damage": Harm("set-aside: Errno", aim=only_errors_of("check")),
}
