"""Disks that fill up or fail in use. Acknowledged writes survive, and none is acknowledged after the failure."""

import errno
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from storagenode.engines.leveldb.engine import LevelEngine
from tests.chaos.disks import full_disk, small_disk, why_not_mount
from tests.damage.faulty_disk import Fault, FaultyDisk, build

ROOT = Path(__file__).resolve().parents[2]
NODE = "import sys; from storagenode.main import main; sys.exit(main(sys.argv[1:]))"


@pytest.fixture
def disk(tmp_path: Path) -> FaultyDisk:
    return FaultyDisk(build(tmp_path), tmp_path / "faults")


def run(script: str, *arguments: object, **environment: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [sys.executable, "-c", script, *map(str, arguments)],
        cwd=ROOT, env={**os.environ, **environment}, capture_output=True, text=True, timeout=60,
        check=False,
    )  # fmt: skip


# --- the engine

CHECKPOINT = """
import errno, os, resource, sys
from pathlib import Path
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb.engine import LevelEngine
from tests.damage.faulty_disk import Fault, arm

engine = LevelEngine(Path(sys.argv[1]))
engine.write([(b"d%04d" % n, os.urandom(4000)) for n in range(100)])
engine.make_durable()
engine.write([(b"e%04d" % n, os.urandom(4000)) for n in range(500)])
if sys.argv[2] == "limit":  # 2 MB must be written; as on a full disk, that cannot be done
    resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20,) * 2)
else:
    arm(Fault(errno.EIO, "sync", "*.ldb", lasts=True))
try:
    engine.make_durable()
except EngineFailure as error:
    print("failed:", type(error).__name__, error, flush=True)
    try:
        engine.write([(b"f", b"")])
    except EngineFailure:
        print("and goes on failing", flush=True)
    os._exit(74)
print("claims to have done it")
"""


def test_a_checkpoint_that_does_not_fit_the_disk_is_not_believed(tmp_path: Path):
    """LevelDB's call that flushes tells nothing."""
    done = run(CHECKPOINT, tmp_path / "engine", "limit")
    assert done.stdout.startswith("failed: EngineFailure"), done.stderr
    assert "and goes on failing" in done.stdout
    engine = LevelEngine(tmp_path / "engine")
    assert len(list(engine.iterate(b"d", b"e"))) == 100
    assert len(list(engine.iterate(b"e", b"f"))) == 500  # only a crash of the machine could cost it
    engine.close()


@pytest.mark.needs("cc")
def test_a_checkpoint_whose_sync_fails_is_not_believed(tmp_path: Path, disk: FaultyDisk):
    done = run(CHECKPOINT, tmp_path / "engine", "sync", **disk.environment)
    assert done.stdout.startswith("failed: "), done.stdout + done.stderr
    assert "Input/output error" in done.stdout
    assert "and goes on failing" in done.stdout
    engine = LevelEngine(tmp_path / "engine")
    assert len(list(engine.iterate(b"d", b"e"))) == 100
    engine.close()


# --- the log

SYNCED = """
import errno, queue, sys
from pathlib import Path
from raft.files import FileLogStorage
from tests.damage.faulty_disk import Fault, arm

calls = queue.SimpleQueue()
files = FileLogStorage(Path(sys.argv[1]), calls.put, 1 << 16)
files.roll(1)
for number in range(5):
    if number == 3:
        arm(Fault(errno.EIO, "sync", "*.raftlog"))
    done = lambda number=number: print("durable", number, flush=True)
    files.append(b"x" * 1000, done, b"receipt")
    calls.get(timeout=20)()
"""


@pytest.mark.needs("cc")
def test_after_a_failed_sync_of_the_log_nothing_is_acknowledged_or_tried_again(
    tmp_path: Path, disk: FaultyDisk
):
    done = run(SYNCED, tmp_path / "log", **disk.environment)
    assert done.returncode == 74
    assert done.stdout.split("\n")[:-1] == ["durable 0", "durable 1", "durable 2"]
    assert "the raft log cannot be written" in done.stderr
    assert "Input/output error" in done.stderr


# --- a whole storage node


def flags(data: Path, *more: str) -> list[str]:
    return [
        sys.executable, "-c", NODE, "--name", "a", "--az", "az1", "--data-dir", str(data),
        "--initial-cluster", "a@az1=127.0.0.1:1", "--encryption=off", *more,
    ]  # fmt: skip


def found_cluster(data: Path) -> None:
    """Let a node of its own live for a moment."""
    log = data.with_name("log")
    with log.open("wb") as stderr:
        process = subprocess.Popen(flags(data), cwd=ROOT, stderr=stderr)
    try:
        deadline = time.monotonic() + 30
        while "registered in the catalog" not in log.read_text():
            assert time.monotonic() < deadline, log.read_text()
            assert process.poll() is None, log.read_text()
            time.sleep(0.05)
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0, log.read_text()
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()


def started(data: Path, *more: str, **environment: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        flags(data, *more), cwd=ROOT, env={**os.environ, **environment}, capture_output=True,
        text=True, timeout=60, check=False,
    )  # fmt: skip


@pytest.mark.needs("mount")
def test_a_node_started_on_a_full_disk_ends_and_keeps_what_it_has(tmp_path: Path):
    assert not why_not_mount()
    data = tmp_path / "data"
    with small_disk(data, 200):
        found_cluster(data)
        identity = (data / "node.json").read_bytes()
        with full_disk(data):
            for _ in range(3):
                done = started(data)
                assert done.returncode == 74, done.stderr
                assert "No space left on device" in done.stderr
                assert "damaged" not in done.stderr
        found_cluster(data)
        assert (data / "node.json").read_bytes() == identity, "the same disk"


@pytest.mark.parametrize("file", [".raftlog", "node.json"])
@pytest.mark.needs("cc")
def test_a_file_that_cannot_be_read_at_two_starts_is_damage(
    tmp_path: Path, disk: FaultyDisk, file: str
):
    data = tmp_path / "data"
    found_cluster(data)
    disk.set(Fault(errno.EIO, "read", f"*{file}", lasts=True))
    for is_again in (False, True):
        done = started(data, "--keep-damaged", **disk.environment)
        assert done.returncode == 74, done.stderr
        assert ("the data directory is damaged" in done.stderr) == is_again
        assert "Input/output error" in done.stderr
    found_cluster(data)
    assert not (data / "failed").exists()


BAD_SECTOR = """
import errno, os, sys
from pathlib import Path
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb.engine import LevelEngine
from tests.damage.faulty_disk import Fault, arm

engine = LevelEngine(Path(sys.argv[1]))
engine.write([(b"d%04d" % n, os.urandom(1000)) for n in range(99)])
engine.make_durable()
engine.close()
engine = LevelEngine(Path(sys.argv[1]))
engine.get(b"d0001")  # the table is open
arm(Fault(errno.EIO, "read", "*.ldb", lasts=True))
views = engine, engine.snapshot()
for read in (lambda view: view.get(b"d0090"), lambda view: list(view.iterate(b"d", b"e"))):
    for view in views:
        try:
            print("read", read(view))
        except EngineFailure as error:
            print(f"{type(error).__name__}:", error)
"""


@pytest.mark.needs("cc")
def test_a_sector_under_an_open_table_that_cannot_be_read_fails_each_read(
    tmp_path: Path, disk: FaultyDisk
):
    """With mapped tables it would be the end of the process (SIGBUS), again and again."""
    done = run(BAD_SECTOR, tmp_path / "engine", **disk.environment)
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert len(lines) == 4
    assert all(
        line.startswith("EngineFailure: ") and ".ldb: Input/output error" in line for line in lines
    )


ONE_BAD_READ = """
import errno, os, sys
from pathlib import Path
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb.engine import LevelEngine
from tests.damage.faulty_disk import Fault, arm

engine = LevelEngine(Path(sys.argv[1]))
engine.write([(b"d%04d" % n, os.urandom(5000)) for n in range(3)])  # a block each
engine.make_durable()
whole, cursor = (engine.snapshot().iterate(b"d", b"e", reverse=sys.argv[2] == "True") for _ in "12")
assert (len(list(whole)), list(whole)) == (3, []), "the check leaves a cursor at its end"
next(cursor), next(cursor)
arm(Fault(errno.EIO, "read", "*.ldb"))
try:
    print("further items:", len(list(cursor)))
except EngineFailure as error:
    print("failed:", error)
"""


@pytest.mark.parametrize("is_reverse", [False, True])
@pytest.mark.needs("cc")
def test_a_read_that_fails_once_at_the_end_of_the_store_is_not_taken_for_its_end(
    tmp_path: Path, disk: FaultyDisk, is_reverse: bool
):
    done = run(ONE_BAD_READ, tmp_path / "engine", is_reverse, **disk.environment)
    assert done.stdout.startswith("failed: "), done.stdout + done.stderr
    assert "Input/output error" in done.stdout
