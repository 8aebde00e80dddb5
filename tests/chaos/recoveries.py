"""`quorate recover` in a chaos run: a survivor that has every acknowledged write, and crashes in the middle."""

import random
import subprocess
import sys
import time
from collections.abc import Sequence

from tests.cluster.harness import ROOT, LocalCluster, node_id
from tests.support.waiting import wait_until

LEVEL_S_MAX = 60.0
COMMAND_S_MAX = 120.0
MIDDLE_S = (0.0, 0.25)
"""So long after it has shown its plan, the command is somewhere in its steps."""


def wait_until_level(cluster: LocalCluster, survivor: str) -> None:
    """With one of three nodes dead, wait until `survivor` has all that was acknowledged before that death.

    Later writes need its acknowledgement. So from then on a recovery from its disk must lose nothing.
    """
    disk = node_id(cluster, survivor)
    wanted: dict[str, int] = {}

    def is_level() -> bool:
        status, behind = cluster.status(), 0
        tables = [each for table in status["tables"] for each in table["partitions"]]
        for partition in [*tables, *status["catalog"]]:
            applied = {
                each["node_id"]: int(each["applied_index"]) for each in partition["replicas"]
            }
            leader = partition["leader_node_id"]
            if not leader or applied[disk] < wanted.setdefault(partition["group"], applied[leader]):
                behind += 1
        return bool(tables) and not behind

    wait_until(is_level, LEVEL_S_MAX, f"{survivor} level with the leaders", 0.5)


def recover_with_a_crash(
    cluster: LocalCluster, lost: Sequence[str], survivor: str, chance: random.Random
) -> str:
    """Run the command, kill it or the survivor in its middle, and run it again. Return the crash in words."""
    argv = [sys.executable, "-m", "admin", "recover", "--yes", "--data-dir", str(cluster.data_dir)]
    argv += [f"--lost={name}" for name in lost]
    pipes = {"cwd": ROOT, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(argv, **pipes) as command:
        command.stdout.readline()  # where it writes
        command.stdout.readline()  # the plan, after which the work begins
        time.sleep(chance.uniform(*MIDDLE_S))
        victim = chance.choice(("the command", survivor))
        if victim == survivor:
            cluster.kill(survivor)
            cluster.restart(survivor)
        command.kill()
    again = subprocess.run(argv, timeout=COMMAND_S_MAX, check=False, **pipes)
    assert again.returncode == 0, again.stdout
    return f"{victim} killed {'during' if 'Recovered.' in again.stdout else 'right after'} it"
