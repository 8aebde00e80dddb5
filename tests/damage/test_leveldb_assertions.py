"""A LevelDB that aborts on damaged files: the node sets them aside, and never does so for another crash."""

import os
import signal
import subprocess
import sys
from contextlib import closing
from unittest import mock

import pytest

from storagenode import crashes
from storagenode.data_directory import DataDirectory
from storagenode.engines.engine import EngineDamage
from storagenode.engines.leveldb import log_files
from storagenode.engines.leveldb import probe as leveldb_probe
from storagenode.engines.leveldb.engine import LevelEngine
from tests.cluster.fault_table import create_table, get, put
from tests.cluster.harness import ROOT, data_directory, is_alive, is_whole, node_id, running_cluster
from tests.cluster.workload import WireClient
from tests.damage import debian_leveldb, harm
from tests.support.waiting import wait_until

ABORTED = -signal.SIGABRT
WORKS = "the library works\n"
SKIPLIST = (
    "python: ./db/skiplist.h:344: void leveldb::SkipList<Key, Comparator>::Insert(const Key&): "
    "Assertion `x == nullptr || !Equal(key, x->key)' failed."
)
ON_MACOS = "Assertion failed: (x == nullptr), function Insert, file skiplist.h, line 344."


@pytest.mark.parametrize(
    ("status", "output", "errors", "is_damage"),
    [
        (ABORTED, WORKS, SKIPLIST, True),
        (ABORTED, WORKS, ON_MACOS, True),
        (ABORTED, WORKS, "overlapping ranges in same level 'b' @ 2 : 1 vs. 'a' @ 1 : 1", True),
        (ABORTED, "", SKIPLIST, False),
        (ABORTED, WORKS, "terminate called after throwing an instance of 'std::bad_alloc'", False),
        (ABORTED, WORKS, "python: malloc.c:2617: sysmalloc: Assertion `old_top' failed.", False),
        (ABORTED, WORKS, "", False),
        (-signal.SIGKILL, WORKS, "", False),
        (1, WORKS, "MemoryError", False),
        (0, WORKS, "", False),
    ],
)
def test_only_an_assertion_of_leveldb_on_the_files_is_damage(status, output, errors, is_damage):
    found = leveldb_probe.assertion_in(status, output, f"{errors}\n")
    assert found == (errors if is_damage else None)


@pytest.mark.parametrize("value_bytes", [10, 3 * log_files.BLOCK_BYTES])
def test_a_log_is_cut_where_it_repeats_itself_and_nowhere_else(tmp_path, value_bytes):
    engine = LevelEngine(tmp_path)
    engine.write([(b"da", b"1"), (b"db", b"2")])
    (log,) = tmp_path.glob("*.log")
    first = log.read_bytes()
    engine.write([], sync=True)  # the next batch has the same sequence number
    engine.write([(b"dc", b"3" * value_bytes)])
    engine.close()
    sound = log.read_bytes()
    assert log_files.cut_to_prefix(tmp_path, 0, ends_no_empty_log=True) == []
    log.write_bytes(sound + first)
    assert log_files.cut_to_prefix(tmp_path, 0, ends_no_empty_log=True) == [log.name]
    assert log.read_bytes() == sound


@pytest.fixture
def directory(tmp_path):
    """A data directory whose earlier process has crashed."""
    directory = DataDirectory(tmp_path / "data")
    (directory.path / crashes.CRASH_FILE).write_text("Fatal Python error: Aborted")
    yield directory
    directory.close()


@pytest.fixture(autouse=True)
def pytests_own_fault_handler(monkeypatch):
    monkeypatch.setattr(crashes.faulthandler, "enable", lambda *_: None)


def test_the_files_are_probed_once_after_a_crash(directory, monkeypatch, caplog):
    probed = []
    monkeypatch.setattr(crashes, "failed_assertion", probed.append)
    for _ in range(2):
        with crashes.watching_for_crashes(directory):
            assert probed == [directory.engine]
    assert [record.stacks for record in caplog.records] == ["Fatal Python error: Aborted"]


def test_a_probe_that_takes_too_long_has_found_nothing(directory, monkeypatch, caplog):
    directory.engine.mkdir()
    monkeypatch.setattr(leveldb_probe, "PROBE_S_MAX", 0.001)
    with crashes.watching_for_crashes(directory):
        assert "could not be probed" in caplog.text
    assert not list(directory.engine.iterdir())


class StarvedLevelDB:
    """Stands for a database whose thread gets to a due compaction only after three manual ones."""

    def __init__(self, level, sizes):
        self.level, self.sizes, self.manual = level, sizes, 0

    def compact_range(self, **_):
        self.manual += 1
        if self.manual == 3:
            self.sizes = []

    def get_property(self, _):
        tables = b"".join(b" %d:%d[]\n" % each for each in enumerate(self.sizes))
        return b"".join(b"--- level %d ---\n" % n + tables * (n == self.level) for n in range(7))


@pytest.mark.parametrize(
    ("level", "sizes", "is_due"),
    [
        (0, [1] * 3, False),
        (0, [1] * 4, True),
        (1, [(10 << 20) - 1], False),
        (1, [5 << 20] * 2, True),
        (2, [(100 << 20) - 1], False),
        (2, [100 << 20], True),
    ],
)
def test_the_probe_waits_for_a_due_compaction_that_begins_late(tmp_path, level, sizes, is_due):
    starved = StarvedLevelDB(level, sizes)
    with closing(LevelEngine(tmp_path)) as engine, mock.patch.object(engine, "_db", starved):
        engine.finish_compactions()
    assert starved.sizes == ([] if is_due else sizes)


def test_the_probe_does_not_wait_for_a_compaction_that_has_failed(tmp_path):
    debian_leveldb.swap_blocks(tmp_path)
    harm.overwrite(10, b"harm", "overwritten").do(max(tmp_path.glob("*.ldb")))
    with closing(LevelEngine(tmp_path)) as engine, pytest.raises(EngineDamage, match="checksum"):
        engine.finish_compactions()


@pytest.fixture(scope="module")
def debian_path(tmp_path_factory):
    return debian_leveldb.build(tmp_path_factory.mktemp("debian"))


@pytest.fixture
def debians_leveldb(debian_path, monkeypatch):
    """Child processes use Debian's library."""
    monkeypatch.setenv("PYTHONPATH", debian_path)


def files_of(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.needs("g++")
def test_an_abort_in_a_compaction_is_damage(debians_leveldb, directory):
    debian_leveldb.swap_blocks(directory.engine)
    before = files_of(directory.engine)
    for _ in range(2):  # as with --keep-damaged
        with (
            pytest.raises(EngineDamage, match="TableBuilder"),
            crashes.watching_for_crashes(directory),
        ):
            pass
    assert files_of(directory.engine) == before


@pytest.mark.needs("g++")
def test_a_log_that_a_power_cut_has_torn_is_no_damage(debians_leveldb, directory):
    engine = LevelEngine(directory.engine)
    for number in range(600):
        engine.write([(b"d%05d" % number, bytes(number))])
    engine.close()
    (log,) = directory.engine.glob("*.log")
    data = log.read_bytes()
    log.write_bytes(data[:-9000] + bytes(4096) + data[-4904:])
    before = files_of(directory.engine)
    with crashes.watching_for_crashes(directory):
        assert files_of(directory.engine) == before


@pytest.mark.needs("g++")
def test_gross_damage_is_cut_or_reported_without_an_abort(debians_leveldb, tmp_path):
    test = "tests/damage/test_engine_files.py::test_gross_damage_to_every_file"
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", test]
    command.append(f"--basetemp={tmp_path / 'temp'}")
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.needs("g++")
def test_a_node_that_aborts_on_its_files_is_rebuilt_and_no_other(debians_leveldb, tmp_path):
    victim, bystander = "storage-az1-0", "storage-az2-0"
    with running_cluster(tmp_path / "cluster", "--no-restart") as cluster:

        def end(name, number):
            pid = cluster.process(name)["pid"]
            os.kill(pid, number)
            wait_until(lambda: not is_alive(pid), 60, "ended")

        create_table(cluster)
        client = WireClient(cluster.http)
        for n in range(50):
            put(client, f"before-{n}", n)
        kept, lost = node_id(cluster, bystander), node_id(cluster, victim)

        end(bystander, signal.SIGABRT)
        cluster.restart(bystander)
        cluster.wait_process_ready(bystander, 90)
        assert "the earlier process crashed" in cluster.log_path.read_text()
        assert node_id(cluster, bystander) == kept

        end(victim, signal.SIGTERM)
        folder = data_directory(cluster, victim)
        debian_leveldb.swap_blocks(folder / "engine")
        cluster.restart(victim)
        wait_until(lambda: not is_alive(cluster.pid(victim)), 60, "aborted")
        cluster.kill(victim)  # collects its exit status
        cluster.restart(victim)
        wait_until(
            lambda: node_id(cluster, victim) not in ("", lost) and is_whole(cluster, {lost}),
            120,
            "set aside and rebuilt",
            0.3,
        )
        (aside,) = folder.parent.glob("*.damaged-*")
        assert aside.name == f"{victim}.damaged-1"
        assert "LevelDB aborts" in (aside / "reason").read_text()
        assert [get(client, f"before-{n}", strong=False) for n in range(50)] == list(range(50))
        client.close()
