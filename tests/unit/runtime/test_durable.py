"""After a power cut at any sync, what a command writes is old or new, and new once the command has returned."""

import errno
import os
import stat
import threading
from datetime import UTC, datetime
from pathlib import Path

import pytest

from cli.certificates.directory import CertificateDirectory
from cli.rewinding.starts import Start, Starts
from cli.up.data_folder import open_data_folder
from cli.up.held_nodes import held_nodes
from quorate._local.data_folder import check_regions
from runtime import durable, system
from runtime.process.key_files import (
    BadKey,
    append_master_key,
    read_master_keys,
    retire_master_key,
)
from runtime.process.tls.folder import CertificateFolder
from storagenode.data_directory import DataDirectory
from tests import file_calls
from tests.support.power_cuts import in_this_process, restored

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44


@pytest.fixture
def root(tmp_path):
    (tmp_path / "disk").mkdir()
    return tmp_path / "disk"


def test_the_model_loses_what_was_not_synced(root):
    with in_this_process(root) as disk:
        (root / "file").write_bytes(b"12")
        assert disk.cut() == {}
        system.sync_directory(root)
    assert disk.cut() == {"file": b""}
    assert {"file": b"\0\0"} in disk.cuts


def test_a_file_is_old_or_new(root):
    with in_this_process(root) as disk:
        durable.write_file(root / "a/b/file", "old")
        assert disk.cut() == {"a": None, "a/b": None, "a/b/file": b"old"}
        disk.cuts.clear()
        durable.write_file(root / "a/b/file", [b"n", b"ew"], draft="file.new")
        assert not durable.write_file(root / "a/b/file", "newer", replace=False)
    assert {each["a/b/file"] for each in disk.cuts} == {b"old", b"new"}
    assert disk.cut()["a/b/file"] == b"new"


def test_a_folder_whose_sync_failed_is_made_again(root, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, "failed")

    with monkeypatch.context() as patch, pytest.raises(OSError, match="failed"):  # noqa: PT012
        patch.setattr(system, "sync_file", fail)
        durable.make_folder(root / "a")
    with in_this_process(root) as disk:
        durable.make_folder(root / "a")
    assert disk.cut() == {"a": None}


def test_a_renewal_leaves_a_key_that_fits_its_certificate(root, tmp_path):
    def directory(path):
        return CertificateDirectory(path, datetime.now(UTC))

    def pair(path):
        found = CertificateFolder(path / "eu").current()
        return found.key_pem, found.chain_pem

    directory(root).create_region("eu", ["localhost"], 10)
    (root / "eu/tls.key").chmod(0o640)
    old, inode = pair(root), (root / "eu").stat().st_ino
    with in_this_process(root) as disk:
        directory(root).renew(10)
        cuts = [restored(each, tmp_path) for each in disk.cuts]
        assert {pair(each) for each in cuts} == {old, pair(root)}
        assert pair(restored(disk.cut(), tmp_path)) == pair(root) != old
    with in_this_process(cuts[0] / "authority"):  # only spares the real syncs
        for each in cuts:
            directory(each).renew(10)
    for each in (root, *cuts):
        assert pair(each) != old
        kept = [file for file in (each / "eu").iterdir() if not file.name.startswith(".tls.")]
        assert sorted(file.name for file in kept) == ["ca.crt", "tls.crt", "tls.key"]
        assert not any(map(Path.is_symlink, kept))
    assert (root / "eu").stat().st_ino == inode, "a mount of the folder would not see another one"
    assert stat.S_IMODE((root / "eu/tls.key").stat().st_mode) == 0o640


def test_without_links_files_are_written_in_turn(root, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EPERM, "no links")

    (root / "a").write_bytes(b"old")
    monkeypatch.setattr(Path, "symlink_to", refuse)
    with in_this_process(root) as disk:
        durable.write_together(root, {"a": (b"1", 0o600), "b": (b"2", 0o644)})
    assert disk.cut() == {"a": b"1", "b": b"2"}


def test_a_master_key_is_added_whole_or_not_at_all(root, tmp_path):
    (root / "real").write_text(f"{OLD_KEY}\n")
    (root / "real").chmod(0o640)
    (root / "link").symlink_to("real")
    with in_this_process(root) as disk:
        append_master_key(root / "link", NEW_KEY)
    found = {tuple(read_master_keys(restored(each, tmp_path) / "link")) for each in disk.cuts}
    assert found == {(OLD_KEY,), (OLD_KEY, NEW_KEY)}
    assert disk.cut() == {"link": "real", "real": f"{OLD_KEY}\n{NEW_KEY}\n".encode()}
    assert stat.S_IMODE((root / "real").stat().st_mode) == 0o640


def test_master_keys_that_are_added_at_once_all_stay(root):
    keys = [letter * 44 for letter in "abcdef"]
    threads = [threading.Thread(target=append_master_key, args=(root / "k", key)) for key in keys]
    for step in (threading.Thread.start, threading.Thread.join):
        list(map(step, threads))
    assert sorted(read_master_keys(root / "k")) == keys


@pytest.mark.parametrize("torn", ["\0" * 45, "n" * 5 + "\0" * 40])
def test_zero_bytes_are_never_the_newest_master_key(root, torn):
    (file := root / "master.key").write_text(f"{OLD_KEY}\n{torn}")
    with pytest.raises(BadKey, match="zero bytes"):
        read_master_keys(file)
    append_master_key(file, NEW_KEY)
    assert read_master_keys(file) == [OLD_KEY, torn, NEW_KEY], "data may be under that line"
    for key in (torn, OLD_KEY):
        retire_master_key(file, key, str)
    assert read_master_keys(file) == [NEW_KEY]


def test_new_folders_outlast_a_cut(root):
    start = Start(typed_to="1h", typed_until=None, to_ms=1, until_ms=2, started_ms=2)
    with in_this_process(root) as disk:
        open_data_folder(root / "new/up", ())
        DataDirectory(root / "other/node").close()
        append_master_key(root / "keys/here/master.key", NEW_KEY)
        Starts({"XDG_STATE_HOME": str(root / "home/state")}, "uuid", []).write(start)
    kept = disk.cut()
    assert {"new/up", "other/node", "keys/here/master.key"} <= kept.keys()
    (note,) = root.glob("home/**/*.json")
    assert kept[note.relative_to(root).as_posix()] == note.read_bytes()


@pytest.mark.parametrize(
    "look",
    [
        held_nodes,
        lambda path: check_regions(path, ()),
        lambda path: CertificateDirectory(path, datetime.now(UTC)).certificates(),
    ],
)
def test_a_folder_that_cannot_be_read_is_not_empty(root, monkeypatch, look):
    def refuse(_):
        raise PermissionError(errno.EACCES, "refused")

    assert not look(root)
    assert not look(root / "missing")
    with monkeypatch.context() as patch, pytest.raises(PermissionError):  # noqa: PT012
        for name in ("listdir", "scandir"):
            patch.setattr(os, name, refuse)
        look(root)


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        ("path.write_text(text, encoding='utf-8')", "write"),
        ("path.open('r+b' if offset else 'xb')", "write"),
        ("open(path, mode='a')", "write"),
        ("draft.replace(path)", "rename"),
        ("from os import replace", "rename"),
        ("path.mkdir(parents=True)", "mkdir"),
        ("path.glob('*')", "glob"),
        ("path.open('rb'); text.replace('a', 'b'); structs.replace(row, a=1)", None),
    ],
)
def test_lint_finds_bare_calls(code, kind):
    assert list(file_calls.bare_calls(code)) == ([(1, kind)] if kind else [])


def test_lint_has_no_exception_that_is_not_needed():
    for name, (kinds, _) in file_calls.EXCEPTIONS.items():
        found = file_calls.bare_calls((file_calls.ROOT / name).read_text("utf-8"))
        assert {kind for _, kind in found} == kinds, name
