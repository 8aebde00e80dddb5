"""Storage nodes that join and leave a cluster during a chaos run.

A change begins before a round and is not waited for, so the faults meet its moves. All changes are made between
rounds, and so no fault finds that its victim has gone.
"""

import random
import shutil
from collections import Counter
from pathlib import Path
from typing import Any

from admin.control.placing.order_names import LEFT
from cli.up.ports import PortBook
from tests.chaos.faults import HEALED_S, wait_whole
from tests.cluster.copysets import wait_for_copysets, zones_of
from tests.cluster.harness import LocalCluster, data_directory
from tests.cluster.operators import quorate
from tests.support.waiting import wait_until

NODES_MIN = 6
"""With two nodes in each zone, one of them can leave."""
REPLACE_AFTER = {"QUORATE_REPLACE_AFTER": "20"}
"""The admin gives a silent node up so soon that repair meets the drain of a lost one."""
STAYING = ("storage-az1-1", "storage-az2-1", "storage-az3-0")
"""Every command line names these nodes, so each process still finds the cluster. The last has the small disk."""
LEAVING_MAX = 2
"""How many nodes may be on their way out at a time."""
DIFFERENCE_MAX = 2
"""By how many nodes the cluster may be larger or smaller than it began."""


class ScalingCluster(LocalCluster):
    """A cluster of our own whose storage nodes are not only, and not always, those that `quorate up` started."""

    environment = REPLACE_AFTER

    def __init__(self, data_dir: Path, *flags: str) -> None:
        super().__init__(data_dir, *flags)
        self._ports = PortBook(data_dir, is_temporary=True)
        self._added: list[dict[str, Any]] = []
        self._removed: set[str] = set()

    def description(self) -> dict[str, Any]:
        """The content of cluster.json, with the storage nodes that there are now."""
        described = super().description()
        processes = [*described["processes"], *self._added]
        return described | {"processes": [p for p in processes if p["name"] not in self._removed]}

    def start(self, timeout_s: float = HEALED_S) -> None:
        """Start the cluster. So many processes take long on a busy machine."""
        super().start(timeout_s)

    def stop(self) -> None:
        """Stop all processes, and give the ports of the added nodes back."""
        super().stop()
        self._ports.close()

    def add_node(self, az: str) -> str:
        """Start a storage node with the flags of the others and an empty disk. Return its name when it is ready."""
        name = f"storage-{az}-new{len(self._added)}"
        link, grpc, metrics = (
            f"127.0.0.1:{self._ports.reserve(f'{name}/{use}', '127.0.0.1')}"
            for use in ("link", "grpc", "metrics")
        )
        own = {"--name": name, "--az": az, "--data-dir": str(self.data_dir / name)}
        own |= {"--link-listen": link, "--grpc-listen": grpc, "--metrics-listen": metrics}
        model = self.process(STAYING[0])
        argv = model["argv"]
        entry = model | {
            "name": name,
            "az": az,
            "address": link,
            "grpc": grpc,
            "metrics": f"http://{metrics}/metrics",
            "argv": [own.get(flag, word) for flag, word in zip(["", *argv], argv, strict=False)],
        }
        self._added.append(entry)
        self.restart(name)
        entry["pid"] = self.pid(name)
        self.wait_process_ready(name, HEALED_S)
        return name

    def remove_node(self, name: str) -> None:
        """Kill a storage node for good, and delete its data."""
        directory = data_directory(self, name)
        self.kill(name)
        self._removed.add(name)
        shutil.rmtree(directory)


class Turnover:
    """Lets nodes join, decommissions others, and loses the machines of some."""

    def __init__(self, cluster: ScalingCluster, chance: random.Random) -> None:
        self._cluster = cluster
        self._chance = chance
        self._first_zones = Counter(zones_of(cluster).values())
        self._leaving: set[str] = set()
        self._replicas: dict[str, set[str]] = {}
        self._done: Counter[str] = Counter()
        self._rest = "not at rest"

    def __str__(self) -> str:
        done = ", ".join(f"{count} {what}" for what, count in sorted(self._done.items()))
        return f"{done}; {self._rest}"

    def change(self) -> str:
        """Begin the next change, if one is possible now. Return it in words."""
        self._follow()
        staying = self._staying()
        surplus = len(staying) - self._first_zones.total()
        spare = sorted(staying.keys() - STAYING)
        may_leave = spare and surplus > -DIFFERENCE_MAX and len(self._leaving) < LEAVING_MAX
        if may_leave and (surplus >= DIFFERENCE_MAX or self._chance.random() < 0.5):
            return self._leave(self._chance.choice(spare), is_lost=self._chance.random() < 0.4)
        if surplus >= DIFFERENCE_MAX:
            return ""
        return self._join(self._chance.choice(sorted(self._first_zones)))

    def violations(self) -> list[str]:
        """Give each zone its first size again. The cluster must then come to rest on the copysets of its nodes."""
        try:
            for az, wanted in sorted(self._first_zones.items()):
                names = sorted(name for name, zone in self._staying().items() if zone == az)
                for _ in range(wanted - len(names)):
                    self._join(az)
                spare = [name for name in names if name not in STAYING]
                for name in spare[: max(len(names) - wanted, 0)]:
                    self._leave(name, is_lost=False)
            wait_until(self._follow, HEALED_S, "the decommissioned nodes have left", 1.0)
            self._rest = wait_for_copysets(self._cluster)
            self._follow()
        except AssertionError as error:
            return [f"copysets: {error}"]
        return []

    def _staying(self) -> dict[str, str]:
        zones = zones_of(self._cluster)
        return {name: az for name, az in zones.items() if name not in self._leaving}

    def _join(self, az: str) -> str:
        self._done["nodes joined"] += 1
        return f"{self._cluster.add_node(az)} joins"

    def _leave(self, name: str, *, is_lost: bool) -> str:
        if is_lost:
            wait_whole(self._cluster)
            self._cluster.remove_node(name)
        self._done["nodes lost" if is_lost else "nodes decommissioned"] += 1
        self._leaving.add(name)
        wait_until(lambda: self._order(name), HEALED_S, f"the order to decommission {name}", 1.0)
        return f"{name} is lost for good" if is_lost else f"{name} is being decommissioned"

    def _order(self, name: str) -> bool:
        return quorate(self._cluster, "decommission", name)[0] == 0

    def _follow(self) -> bool:
        """Count the replicas that have moved, and stop the nodes that have left. Return whether all have."""
        status = self._cluster.status()
        for partition in (each for table in status["tables"] for each in table["partitions"]):
            disks = {replica["node_id"] for replica in partition["replicas"]}
            self._done["replicas moved"] += len(
                disks - self._replicas.get(partition["group"], disks)
            )
            self._replicas[partition["group"]] = disks
        orders = {node["name"]: node["order"] for node in status["nodes"] if node["is_current"]}
        for name in sorted(self._leaving) if status["is_catalog_current"] else ():
            order = orders.get(name, LEFT)
            if order == LEFT:
                self._leaving.remove(name)
                if name in zones_of(self._cluster):
                    self._cluster.remove_node(name)
            elif not order:  # a fault has wiped its disk after it had left, so it is a new node
                self._order(name)
        return not self._leaving
