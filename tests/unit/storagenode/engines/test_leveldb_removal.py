"""Second names of the engine's files: LevelDB's removals free nothing, ours do."""

import os
from queue import SimpleQueue

from storagenode.engines.leveldb import removal
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.leveldb.removal import SecondNames


def test_what_is_deleted_stays_until_the_next_look(tmp_path):
    for name in ("000001.ldb", "000002.log", "CURRENT", "MANIFEST-000003"):
        (tmp_path / name).write_text(name)
    left_behind = tmp_path / "names"
    left_behind.mkdir()
    (left_behind / "000001.ldb").write_text("of an earlier process")
    second = SecondNames(tmp_path, left_behind)
    second.look()
    assert {p.name: p.read_text() for p in left_behind.iterdir()} == {
        "000001.ldb": "000001.ldb",
        "000002.log": "000002.log",
    }
    (tmp_path / "000001.ldb").unlink()
    assert os.stat(left_behind / "000001.ldb").st_nlink == 1
    (tmp_path / "000004.ldb").write_text("new")
    second.look()
    assert {p.name for p in left_behind.iterdir()} == {"000002.log", "000004.ldb"}


def test_a_file_system_without_second_names_is_served_all_the_same(tmp_path, monkeypatch):
    tried = []

    def refuse(source, target):
        tried.append(target.name)
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(removal.os, "link", refuse)
    (tmp_path / "000001.ldb").write_text("x")
    second = SecondNames(tmp_path, tmp_path / "names")
    second.look()
    second.look()
    assert tried == ["000001.ldb"]  # once, not at each look
    (tmp_path / "000001.ldb").unlink()
    second.look()
    assert not list((tmp_path / "names").iterdir())


def test_a_directory_that_cannot_be_made_is_no_reason_not_to_start(tmp_path):
    (tmp_path / "names").write_text("not a directory")
    (tmp_path / "000001.ldb").write_text("x")
    second = SecondNames(tmp_path, tmp_path / "names")
    second.look()
    (tmp_path / "000001.ldb").unlink()
    second.look()


def test_an_engine_has_them_for_what_it_merges(tmp_path, monkeypatch):
    """Every table that a merge makes needless had its second name by then, and has none soon after."""
    monkeypatch.setattr(removal, "INTERVAL_S", 0.001)
    looked, look = SimpleQueue(), SecondNames.look

    def noting(self):
        look(self)
        looked.put({p.name for p in (tmp_path / "engine" / "names").glob("*.ldb")})

    monkeypatch.setattr(SecondNames, "look", noting)
    engine = LevelEngine(tmp_path / "engine")

    def tables():
        return {p.name for p in (tmp_path / "engine").glob("*.ldb")}

    had, count = set(), 0
    while not had > tables():  # (those that overlap are merged)
        assert (count := count + 1) < 100
        engine.write([(b"a", b"x" * 1000), (b"z", b"")])
        engine.make_durable()
        while (names := looked.get(timeout=10)) != tables():
            had |= names
        had |= names
    assert had > tables()
    engine.close()
    assert not (tmp_path / "engine" / "names").exists()
