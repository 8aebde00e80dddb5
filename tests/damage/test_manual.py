"""The steps of docs/run/recovery.md, run as they are written, on real storage nodes."""

import errno
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from runtime.process.leveldb_binding import plyvel
from tests.chaos.disks import set_asides, small_disk, why_not_mount
from tests.cluster.harness import data_directory, node_id, running_cluster, scrub
from tests.damage.faulty_disk import Fault
from tests.damage.supervised import NODES, Supervised, supervised_cluster
from tests.docs.examples import ROOT
from tests.support.keyed_tables import definition, keep_history, settled
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(900)
FIRST, SECOND, THIRD = NODES


def section(heading: str) -> str:
    """The text from a heading to the next one."""
    text = (ROOT / "docs/run/recovery.md").read_text()
    return re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", text, re.MULTILINE | re.DOTALL)[1]


def scripts(heading: str) -> list[str]:
    return re.findall(r"```sh\n(.*?)```", section(heading), re.DOTALL)


def quoted(heading: str) -> list[str]:
    """The commands that a section's sentences name, in their order."""
    return re.findall(r"`(quorate [^`]+)`", section(heading))


def sh(script: str, folder: Path, status: int = 0, **variables: object) -> str:
    """Run a script in a folder, expect this exit code, and return the output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    given = {name: str(value) for name, value in variables.items()}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env={**os.environ, "PATH": path, **given},
        capture_output=True, text=True, timeout=280, check=False,
    )  # fmt: skip
    assert done.returncode == status, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def operate(nodes: Supervised, command: str, status: int = 0) -> str:
    data = nodes.cluster.data_dir
    return nodes.run(sh, f"{command} --data-dir {data}", data.parent, status)


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Supervised]:
    """A cluster whose third node has the root of a volume."""
    assert not why_not_mount()
    with small_disk(tmp_path / "data" / THIRD, 4000), supervised_cluster(tmp_path) as cluster:
        yield cluster


def logged(nodes: Supervised, text: str) -> int:
    return nodes.cluster.log_path.read_text(errors="replace").count(text)


@pytest.mark.needs("cc", "mount")
def test_data_is_put_back_when_a_second_disk_is_lost(nodes: Supervised):
    cluster = nodes.cluster
    (admin,) = (each["name"] for each in cluster.processes("admin"))
    put_back = scripts("Putting data back")
    for name, script in zip((FIRST, THIRD), put_back, strict=True):
        path, old = nodes.directories[name], node_id(cluster, name)
        cluster.kill(admin)  # so that nothing is rebuilt yet
        nodes.disks[name].set(Fault(errno.EIO, "read", f"{path}/log/*.raftlog", lasts=True))
        nodes.until(lambda at=path: any((a / "reason").exists() for a in set_asides(at)), "aside")
        nodes.disks[name].set()
        assert nodes.exits[name] == [74], "one restart has shown that the error lasts"
        assert "Input/output error" in (set_asides(path).pop() / "reason").read_text()
        nodes.until(lambda n=name, o=old: node_id(cluster, n) not in ("", o), "a new disk")
        nodes.assert_serves("without the damaged disk")
        nodes.stop(SECOND, name)
        shutil.rmtree(nodes.directories[SECOND])

        sh(script, cluster.data_dir, DATA_DIR=path)
        nodes.start(name)
        # The writes that only the lost disk and the remaining one had are there too.
        nodes.assert_serves("with the data that was put back")
        assert node_id(cluster, name) == old

        cluster.restart(admin)
        nodes.start(SECOND)
        assert quoted("Lost disks")[:2] == ["quorate status", "quorate wait"]
        operate(nodes, "quorate wait")
        operate(nodes, "quorate status")
        for aside in set_asides(path):
            shutil.rmtree(aside)
    nodes.assert_serves("in the end")
    operate(nodes, quoted("Scrubbing")[0])


def damage_harmlessly(nodes: Supervised, name: str) -> None:
    """Change the padding in the footers of a node's tables, which only its own check reads, until it notices."""
    path = nodes.directories[name]

    def has_noticed() -> bool:
        for table in (path / "engine").glob("*.ldb"):
            with suppress(FileNotFoundError), table.open("r+b") as file:
                if file.seek(0, os.SEEK_END) > 48 and time.time() > table.stat().st_mtime + 1:
                    file.seek(-9, os.SEEK_END)
                    file.write(os.urandom(1))
        return (path / "damaged").exists()

    nodes.until(has_noticed, "the check finds a changed table")


def open_files(pid: int) -> list[str]:
    found = []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            found.append(str(link.readlink()))
    return found


@pytest.mark.needs("cc", "mount")
def test_a_damaged_disk_is_kept_while_it_is_needed(nodes: Supervised):
    cluster, path = nodes.cluster, nodes.directories[FIRST]
    old, pid = node_id(cluster, FIRST), cluster.pid(FIRST)
    nodes.stop(SECOND)
    assert [each for each in open_files(pid) if "/engine/" in each]
    damage_harmlessly(nodes, FIRST)
    nodes.until(lambda: logged(nodes, "asking the other nodes"), "it has started again")
    assert not [each for each in open_files(pid) if "/engine/" in each], "LevelDB's were closed"
    nodes.until(lambda: nodes.exits[FIRST], "it gives up asking")
    assert (nodes.exits[FIRST], set_asides(path)) == ([74], set())
    assert "`is kept because`" in section("A damaged disk that is needed")
    assert logged(nodes, "is kept because") == 1

    # Step 3.
    (script,) = scripts("A damaged disk that is needed")
    sh(script, cluster.data_dir, DATA_DIR=path)
    nodes.assert_serves("with what can still be read")
    assert node_id(cluster, FIRST) == old

    # Step 1.
    damage_harmlessly(nodes, FIRST)
    nodes.start(SECOND)
    nodes.until(lambda: node_id(cluster, FIRST) not in ("", old), "it sets its data aside")
    operate(nodes, "quorate wait")
    nodes.assert_serves("after the rebuild")

    # Step 4, with the commands for compose.
    nodes.writer.is_over.set()
    nodes.until(lambda: scrub(cluster)[0] == 0, "all replicas are level")
    nodes.stop(SECOND, THIRD)
    for name in (SECOND, THIRD):
        (nodes.directories[name] / "node.json").unlink()
    kept = logged(nodes, "is kept because")
    nodes.start(SECOND, THIRD)
    nodes.until(lambda: logged(nodes, "is kept because") >= kept + 2, "both keep their data")
    assert not set_asides(nodes.directories[SECOND]) | set_asides(nodes.directories[THIRD])
    commands, in_kubernetes = (
        re.findall(r" (quorate (?:recover|wait).*)", scripts(heading)[0])
        for heading in ("Compose", "Kubernetes")
    )
    assert commands == in_kubernetes
    for command, status in zip(commands, (3, 0, 0), strict=True):
        operate(nodes, command, status)
    assert all(set_asides(nodes.directories[name]) for name in (SECOND, THIRD))
    nodes.assert_has_all("after the recovery")


def test_a_table_is_restored_when_its_only_copy_is_damaged(tmp_path: Path):
    items = [{"pk": {"S": f"order-{n}"}} for n in range(10)]
    items[3]["text"] = {"S": "x" * 20_000}  # keys are digests, so this item is found by its size
    heading = "When the only copy is damaged"
    with running_cluster(tmp_path / ".quorate", "--no-restart") as cluster:
        client = cluster.client(retries={"total_max_attempts": 1})
        client.create_table(**definition("orders"))
        settled(client, "orders")
        keep_history(client, "orders")
        for item in items:
            client.put_item(TableName="orders", Item=item)
        written = time.time()

        def latest_time():
            found = client.describe_continuous_backups(TableName="orders")
            window = found["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return window.get("LatestRestorableDateTime")

        wait_until(
            lambda: (at := latest_time()) and at.timestamp() > written + 1, 120, "archived", 1
        )
        wait_until(lambda: scrub(cluster)[0] == 0, 60, "all replicas are level")
        # On all disks, or the replica would be repaired before the others are lost.
        for name in NODES:
            cluster.terminate(name)
            with plyvel().DB(str(data_directory(cluster, name) / "engine")) as engine:
                key, value = max(engine.iterator(prefix=b"d"), key=lambda each: len(each[1]))
                engine.put(key, value[:-1] + bytes([value[-1] ^ 1]))
        for name in NODES:
            cluster.restart(name)

        def has_met_damage() -> bool:
            with suppress(ClientError):
                client.get_item(TableName="orders", Key={"pk": items[3]["pk"]})
            log = cluster.log_path.read_text(errors="replace")
            return len(re.findall(r"storagenode\S*: replica out of service", log)) == len(NODES)

        wait_until(has_met_damage, 90, "reads meet the damage")
        for name in (SECOND, THIRD):
            cluster.kill(name)
            shutil.rmtree(data_directory(cluster, name))
        preview, recover = scripts("A local cluster")[0].splitlines()
        assert "the only copy is damaged" in sh(preview, tmp_path, 1)
        sh(recover, tmp_path, 1)
        for name in (SECOND, THIRD):
            cluster.restart(name)

        backups, restore, discard = quoted(heading)
        wait_until(lambda: cluster.leader_of(0), 60, "the catalog serves")
        print(sh(backups, tmp_path))
        sh(restore.replace("TIME", latest_time().isoformat()), tmp_path)
        settled(client, "orders-restored")
        sh(discard, tmp_path, 3)
        sh(f"{discard} --yes --lost {SECOND} --lost {THIRD}", tmp_path)
        client.delete_table(TableName="orders")
        sh("quorate wait", tmp_path)
        found = client.scan(TableName="orders-restored", ConsistentRead=True)["Items"]
        assert sorted(found, key=str) == items
