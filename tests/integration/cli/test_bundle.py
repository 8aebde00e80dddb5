"""The command's side of a support bundle: the allow list, the limits, and the file."""

import asyncio
import io
import json
import zipfile
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from google.protobuf.descriptor import FieldDescriptor

from admin.control.diagnosis.bundle import GATHERING_S_MAX, gather_parts
from cli.diagnosing.bundle import running, status
from cli.diagnosing.bundle.archive import Archive
from cli.diagnosing.bundle.fields import ALLOWED, allowed_fields
from cli.main import main
from cli.up.cluster_file import ClusterFileError
from proto import admin_pb2
from runtime import system
from runtime.inspection.asking import ASKED_MAX, NoAnswer, Process
from runtime.inspection.bundle.wording import Wording

MADE_AT = datetime(2027, 1, 2, 3, 4, 5, tzinfo=UTC)


def files_of(archive):
    with zipfile.ZipFile(io.BytesIO(archive.finish([]))) as opened:
        assert {each.external_attr >> 16 & 0o777 for each in opened.infolist()} == {0o600}
        return {name.partition("/")[2]: opened.read(name).decode() for name in opened.namelist()}


def test_the_allow_list_names_real_fields_and_no_bytes():
    for kind, (shown, texts) in ALLOWED.items():
        fields = admin_pb2.DESCRIPTOR.pool.FindMessageTypeByName(
            f"quorate.admin.v1.{kind}"
        ).fields_by_name
        for field in (fields[name] for name in shown.split()):
            assert field.type != FieldDescriptor.TYPE_BYTES
            if field.message_type is not None:
                assert field.message_type.full_name.removeprefix("quorate.admin.v1.") in ALLOWED
        assert all(fields[name].type == FieldDescriptor.TYPE_STRING for name in texts.split())


def test_ranges_callers_texts_and_unlisted_messages_are_left_out():
    for message in (
        admin_pb2.PartitionState(start=b"MARKED", end=b"MARKED", not_split="MARKED"),
        admin_pb2.Job(progress="MARKED"),
        admin_pb2.ClusterStatusResponse(
            nodes=[{"error": "MARKED"}],
            access={"root_key_ids": ["MARKED"]},
            troubled_archives=[{"trouble": "MARKED"}],
            failed_verifications=[{"problems": ["MARKED"]}],
        ),
        admin_pb2.SlowRequestsResponse(requests=[{"caller": "MARKED", "source_ip": "MARKED"}]),
        admin_pb2.HotPartitionsResponse.Key(key="MARKED"),
    ):
        assert "MARKED" not in json.dumps(allowed_fields(message, Wording()))


def large_status(count):
    """The last partition has no leader, the one before lacks a replica, and the one before that is busy."""
    found = admin_pb2.ClusterStatusResponse()
    replicas = [admin_pb2.ReplicaState(role=role) for role in ("leader", "follower", "follower")]
    for group in range(count):
        found.partitions.add(
            group=group, leader_node_id="node", replicas=replicas, write_units_s=group % 2
        )
    found.partitions[-1].leader_node_id = ""
    found.partitions[-2].replicas[1].role = "missing"
    found.partitions[-3].read_units_s = 3000
    return found


def test_of_too_many_partitions_the_catalog_the_troubled_and_the_busy_are_kept(monkeypatch):
    monkeypatch.setattr(status, "ROWS_MAX", 4)
    status.add_status(archive := Archive(MADE_AT), large_status(20), Wording())
    files = files_of(archive)
    assert [json.loads(line)["group"] for line in files["partitions.jsonl"].splitlines()] == [
        0,
        17,
        18,
        19,
    ]
    assert "has 4 of 20 partitions" in files["README.txt"]


def test_the_files_of_a_hundred_thousand_partitions_are_small():
    status.add_status(archive := Archive(MADE_AT), large_status(100_000), Wording())
    files = files_of(archive)
    assert files["partitions.jsonl"].count("\n") == status.ROWS_MAX
    assert sum(map(len, files.values())) < 12 << 20


def test_names_of_processes_cannot_leave_the_folder_collide_or_steer_a_terminal():
    archive = Archive(MADE_AT)
    names = ("router-0", "Router-0", "router-0", "../../x", "")
    assert list(map(archive.new_folder, names)) == [
        "router-0",
        "Router-0.2",
        "router-0.3",
        "_x",
        "_",
    ]
    archive.missing.append(("\x1b[2J", "down\nNothing."))
    assert "\\u001b[2J: down\\nNothing.\n" in files_of(archive)["README.txt"]


def test_parts_beyond_the_limit_become_missing(monkeypatch):
    monkeypatch.setattr(running, "PARTS_BYTES_MAX", 5)
    parts = running._Parts()
    for _ in range(2):
        parts.add(admin_pb2.BundlePart(name="node", part=b"abc"))
    assert [(each.part, bool(each.error)) for each in parts.kept] == [(b"abc", False), (b"", True)]


def test_hanging_processes_end_the_gathering_in_time_and_each_is_listed():
    clock, asked = SimpleNamespace(s=0.0), []

    async def ask(process, _topic):
        asked.append(process)
        await asyncio.sleep(0)
        clock.s = GATHERING_S_MAX + 1
        raise NoAnswer("it does not answer")

    processes = [Process("router", str(number)) for number in range(100)]
    inspection = SimpleNamespace(
        processes=processes, ask=ask, platform=SimpleNamespace(now=lambda: clock.s)
    )

    async def gather():
        return [each async for each in gather_parts(inspection)]

    parts = asyncio.run(gather())
    assert (len(asked), len({each.name for each in parts if each.error})) == (ASKED_MAX, 100)


def test_a_bad_target_is_refused_before_anything_is_asked(tmp_path, capsys):
    (old := tmp_path / "old.zip").write_text("kept")
    (link := tmp_path / "link.zip").symlink_to(tmp_path / "nowhere")
    for path, more, said in (
        (old, [], "is not overwritten"),
        (link, [], "is not overwritten"),
        (tmp_path / "no" / "new.zip", [], "is not a directory"),
        (tmp_path / "new.zip", ["--json"], "does not go with"),
    ):
        assert main(["doctor", f"--data-dir={tmp_path}", f"--bundle={path}", *more]) == 1
        assert said in capsys.readouterr().err
    assert (old.read_text(), set(tmp_path.iterdir())) == ("kept", {old, link})


def test_a_terminal_gets_no_zip_file(capsys, monkeypatch):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert main(["doctor", "--bundle=-"]) == 1
    assert "redirect the output" in capsys.readouterr().err


def test_a_full_disk_leaves_no_file_and_a_newcomer_is_not_overwritten(tmp_path, monkeypatch):
    def fail(_descriptor):
        raise OSError(28, "No space left on device")

    (path := tmp_path / "bundle.zip").write_text("kept")
    with pytest.raises(ClusterFileError, match="created meanwhile"):
        running._write(path, b"zip")
    path.unlink()
    monkeypatch.setattr(system, "sync_file", fail)
    with pytest.raises(ClusterFileError, match="No space left"):
        running._write(path, b"zip")
    assert list(tmp_path.iterdir()) == []
