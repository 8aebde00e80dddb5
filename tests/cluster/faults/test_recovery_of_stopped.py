"""What `quorate recover` leaves as it is on a stopped local cluster, whose flags it does not know."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from catalog.rows import FIRST_USER_GROUP
from cli.main import main as command
from cli.up.copied import PLACE_FILE
from runtime.process.leveldb_binding import plyvel
from runtime.process.privacy import IGNORE_FILE
from storagenode.encryption.inventory import FILES, KEY_KINDS
from storagenode.engines.engine import DATA, EXPIRY, FEED, group_of_key
from tests.cluster.harness import ROOT, running_cluster, scrub
from tests.support.hidden_keys import RECORDS, true_key
from tests.support.keyed_tables import STREAM, definition, keep_history, settled
from tests.support.stored_bytes import node_keys_of
from tests.support.waiting import wait_until

NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
CONSENT = ("--yes", *(f"--lost={name}" for name in NODES[1:]))
DAY_S = 86_400
ITEMS = 20
TEXT = "x" * 20_000
"""Keys are digests, so the items are found by a size that no other record has."""
LATER = f"import time\nnow = time.time\ntime.time = lambda: now() + {2 * DAY_S}\n"
REWRITTEN_AT_A_START = ("engine", "log", "lock")


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A cluster with a master key of the operator's. In two days, default flags would trim and expire its data."""
    folder = tmp_path_factory.mktemp("stopped")
    assert command(["auth", "new-master-key", str(folder / "key")]) == 0
    flags = (f"--master-key-file={folder / 'key'}", f"--stream-retention={7 * DAY_S}")
    with running_cluster(folder / "data", *flags) as cluster:
        client = cluster.client()
        client.create_table(**definition("songs", **STREAM))
        settled(client, "songs")
        keep_history(client, "songs")
        expiry = {"Enabled": True, "AttributeName": "until"}
        client.update_time_to_live(TableName="songs", TimeToLiveSpecification=expiry)
        wait_until(lambda: not cluster.status()["jobs"], 60, "no jobs", 0.5)
        until = {"N": str(int(time.time()) + DAY_S)}
        for number in range(ITEMS):
            item = {"pk": {"S": f"song-{number}"}, "until": until, "text": {"S": TEXT}}
            client.put_item(TableName="songs", Item=item)
        wait_until(lambda: scrub(cluster)[0] == 0, 60, "all replicas are level")
    (folder / "sitecustomize.py").write_text(LATER)
    return folder


@pytest.fixture
def data(stopped, tmp_path):
    """A copy of that cluster, which has lost one disk."""
    shutil.copytree(stopped / "data", tmp_path / "data")
    shutil.rmtree(tmp_path / "data" / NODES[2])
    return tmp_path / "data"


def recover_two_days_later(stopped, data, *flags, has_key=True):
    argv = [sys.executable, "-m", "admin", "recover", f"--data-dir={data}", *flags]
    argv += [f"--master-key-file={stopped / 'key'}"] * has_key
    variables = {"PYTHONPATH": str(stopped), "QUORATE_BACKUP_STORE": str(data / "backups")}
    done = subprocess.run(
        argv,
        cwd=ROOT,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


def records_of(node: Path) -> dict[bytes, bytes]:
    with tempfile.TemporaryDirectory() as scratch:  # opening an engine rewrites its files
        shutil.copytree(node / "engine", f"{scratch}/engine")
        with plyvel().DB(f"{scratch}/engine", compression=None) as engine:
            return dict(engine.iterator())


def files_of(folder: Path) -> dict[Path, bytes]:
    return {
        file: file.read_bytes()
        for file in folder.rglob("*")
        if file.is_file() and set(file.relative_to(folder).parts).isdisjoint(REWRITTEN_AT_A_START)
    }


def songs_of(stopped: Path, node: Path) -> dict[bytes, bytes]:
    """Return the items, their times of expiry, and the records of all feeds but the catalog's."""
    stored, node_keys = records_of(node), node_keys_of(node, stopped / "key")
    records = {
        (key.startswith(RECORDS) and true_key(key, stored, node_keys)) or key: value
        for key, value in stored.items()
    }
    return {
        key: value
        for key, value in records.items()
        if (key[:1] == DATA and len(value) > len(TEXT))
        or key[:1] == EXPIRY
        or (key[:1] == FEED and group_of_key(key) >= FIRST_USER_GROUP)
    }


@pytest.mark.parametrize("is_copy", [False, True])
def test_without_yes_every_record_and_file_stays_as_it_is(stopped, data, is_copy):
    if not is_copy:
        (data / PLACE_FILE).unlink()  # it names the original

    def stored():
        return [records_of(data / name) for name in NODES[:2]], files_of(data)

    before = stored()
    code, text = recover_two_days_later(stopped, data)
    assert (code, "there is nothing to recover" in text) == (0, True), text
    assert stored() == before


@pytest.mark.parametrize("disks_left", [2, 1])
def test_with_yes_nothing_is_trimmed_expired_or_archived(stopped, data, disks_left):
    for name in NODES[disks_left:2]:
        shutil.rmtree(data / name)
    before, archives = songs_of(stopped, data / NODES[0]), files_of(data / "backups")
    assert sorted(key[:1] for key in before) == [DATA] * ITEMS + [EXPIRY] * ITEMS + [FEED] * ITEMS
    assert archives
    code, text = recover_two_days_later(stopped, data, *CONSENT)
    assert (code, "Recovered." in text) == (0, disks_left == 1), text
    assert songs_of(stopped, data / NODES[0]).items() >= before.items()
    assert files_of(data / "backups") == archives


def test_every_file_and_key_of_a_recovered_node_is_in_the_inventory(stopped, data):
    shutil.rmtree(data / NODES[1])
    assert recover_two_days_later(stopped, data, *CONSENT)[0] == 0
    assert {entry.name for entry in (data / NODES[0]).iterdir()} <= {*FILES, IGNORE_FILE}
    assert {key[:1] for key in records_of(data / NODES[0])} <= KEY_KINDS.keys()


def test_a_missing_master_key_is_not_taken_for_a_lost_disk(stopped, data):
    code, text = recover_two_days_later(stopped, data, has_key=False)
    assert code == 1
    assert "Give it that key with --master-key-file" in text
    assert "move its folder away" not in text
