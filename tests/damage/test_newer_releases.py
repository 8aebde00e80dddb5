"""What a newer release has written is no damage: it stays as it is, and nobody mends it."""

import json
import struct
import subprocess
import sys
import zlib
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from catalog.cluster_version import NEWEST
from datamodel.errors import Corruption
from datamodel.items.stored_items import (
    _HEADER_SIZE,
    NewerRecord,
    check_record,
    open_feed_record,
    pack_record,
)
from proto.wire.feed_messages import FeedRecord
from raft.group import NewerRelease
from raft.node_log import SEGMENT_HEADER
from storagenode.data_directory import DataDirectory, needed_release
from storagenode.feed.records import encode_feed_record
from storagenode.replicas.log_entries import (
    DIGESTS_VERSION,
    Entry,
    NewerFormat,
    decode_entry,
    encode_entry,
)
from tests.damage.node_log import Log, OpenLog
from tests.damage.old_data import unpack

ROOT = Path(__file__).resolve().parents[2]
NODE = "import sys; from storagenode.main import main; sys.exit(main(sys.argv[1:]))"
NAME = "storage-az1-0"
EXIT_CONFIGURATION = 78


def contents(directory: Path) -> dict[str, bytes]:
    """Every file, but the lock that a look at the directory takes."""
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in sorted(directory.rglob("*"))
        if path.is_file() and path.name != "lock"
    }


def start(directory: Path, *flags: str) -> tuple[int, list[dict[str, str]]]:
    """Run a node on a directory until it ends; its exit status and critical log lines."""
    done = subprocess.run(
        [
            *(sys.executable, "-c", NODE, "--name", NAME, "--az", "az1", "--log-format", "json"),
            *("--data-dir", str(directory), *flags),
        ],
        cwd=ROOT, capture_output=True, text=True, timeout=60, check=False,
    )  # fmt: skip
    lines = [json.loads(line) for line in done.stderr.splitlines() if line.startswith("{")]
    return done.returncode, [line for line in lines if line["level"].lower() == "critical"]


def add_member(path: Path) -> None:
    fields = json.loads(path.read_text())
    path.write_text(json.dumps({**fields, "colour": "blue"}))


def next_version(path: Path) -> None:
    path.write_text('{"version": 99, "disk": ["of", "another", "form"], "needs_release": "7.1.0"}')


def newer_peers(path: Path) -> None:
    path.with_name("peers.json").write_text('{"version": 2, "nodes": []}')


def newer_segment(path: Path) -> None:
    directory = path.with_name("log")
    number = len(list(directory.iterdir())) + 1
    head = SEGMENT_HEADER.pack(b"quorlog3", number, 99, 0)[:-4]
    data = head + struct.pack("<I", zlib.crc32(head)) + b"of a form that nobody knows yet"
    (directory / f"{number:016d}.raftlog").write_bytes(data)


def newer_cluster_version(path: Path) -> None:
    with closing(DataDirectory(path.parent)) as directory:
        newer = {"cluster_version": NEWEST + 1, "needs_release": "7.1.0"}
        directory.store_identity(replace(directory.identity(), **newer))


@pytest.mark.parametrize(
    "newer", [add_member, next_version, newer_peers, newer_segment, newer_cluster_version]
)
def test_a_node_does_not_start_on_data_of_a_newer_release(tmp_path: Path, newer):
    """It says so in one sentence, with the release that is needed if that is known. It was set aside as damaged."""
    unpack("b06e3d6", tmp_path, NAME)
    directory = tmp_path / NAME
    newer(directory / "node.json")
    before = contents(tmp_path)
    code, said = start(directory)
    assert code == EXIT_CONFIGURATION
    assert len(said) == 1
    assert "a newer release has written" in said[0]["message"]
    assert ("7.1.0" in said[0]["message"]) == (newer in (next_version, newer_cluster_version))
    assert contents(tmp_path) == before


def test_a_note_of_damage_by_a_newer_release_is_left_to_it(tmp_path: Path):
    unpack("b06e3d6", tmp_path, NAME)
    next_version(tmp_path / NAME / "node.json")
    (tmp_path / NAME / "damaged").write_text("for the next start")
    before = contents(tmp_path)
    assert start(tmp_path / NAME)[0] == EXIT_CONFIGURATION
    assert contents(tmp_path) == before


def test_a_release_is_named_in_few_words(tmp_path: Path):
    assert needed_release(tmp_path) == ""
    for text in ("1.2.3", "x" * 100, "a\nb", ""):
        (tmp_path / "node.json").write_text(json.dumps({"needs_release": text}))
        assert needed_release(tmp_path) == ("1.2.3" if text == "1.2.3" else "")


def test_a_record_of_an_unknown_kind_in_the_log(tmp_path: Path):
    """It is whole, so it was meant: nothing is cut off, nothing removed."""
    written = Log(tmp_path / "log")
    opened = OpenLog(written.copy(tmp_path / "copy"))
    opened.log.recover()
    opened.log._records.append(struct.pack("<BQI", 8, 7, 3) + b"new")
    opened.sync()
    opened.files.close()
    before = contents(tmp_path / "copy")
    again = OpenLog(tmp_path / "copy")
    with pytest.raises(NewerRelease, match="kind 8"):
        again.log.recover()
    again.files.close()
    assert contents(tmp_path / "copy") == before


# --- records


def test_a_later_version_is_told_from_damage():
    record = bytearray(pack_record(b'{"a":1}', 2, 3, 4))
    record[0] = 2
    with pytest.raises(Corruption, match="checksum") as damaged:
        check_record(bytes(record), "item")
    assert not isinstance(damaged.value, NewerRecord)
    body = bytes(record[_HEADER_SIZE:])
    head = bytes(record[: _HEADER_SIZE - 4])
    with pytest.raises(NewerRecord):
        check_record(head + zlib.crc32(body, zlib.crc32(head)).to_bytes(4, "big") + body, "item")

    feed = encode_feed_record(FeedRecord(1, b"k", None, b"{}", 5))
    with pytest.raises(NewerRecord, match="version 2"):
        open_feed_record(b"\x02" + feed[1:])
    for data in (b"", bytes(30), b"\x02" + feed[1:-1]):
        with pytest.raises(Corruption) as damaged:
            open_feed_record(data)
        assert not isinstance(damaged.value, NewerRecord)


def test_a_later_log_entry_may_have_any_form():
    raw = msgspec.msgpack.decode(encode_entry(Entry(1, 2, 3, 4, 5, [])))
    version = DIGESTS_VERSION + 1
    for later in ([version, *raw[1:]], [version], [version + 1, {"all": "new"}, "x"]):
        with pytest.raises(NewerFormat):
            decode_entry(msgspec.msgpack.encode(later))
    with pytest.raises(Exception) as damaged:
        decode_entry(msgspec.msgpack.encode([1, "x"]))
    assert not isinstance(damaged.value, NewerRelease)
