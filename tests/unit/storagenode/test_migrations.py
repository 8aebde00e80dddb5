"""The migrations of `node.json` and of plain notes. Those of copies are in `snapshots/test_migrated_copies.py`."""

import asyncio
from contextlib import closing

import pytest
from msgspec.structs import replace

from storagenode.data_directory import DamagedDirectory, DataDirectory, Identity
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import RESTARTING, group_key
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.groups import restarts
from storagenode.migrations.steps import migrate_directory, migrate_engine

OWN = Identity(node_id="n.x", name="n", az="a")


@pytest.fixture
def directory(tmp_path):
    with closing(DataDirectory(tmp_path)) as opened:
        yield opened


def test_an_identity_without_a_checksum_gets_one(directory):
    (directory.path / "node.json").write_text('{"version":1,"node_id":"n.x","name":"n","az":"a"}')
    with pytest.raises(DamagedDirectory):
        directory.identity()
    migrate_directory(directory)
    assert directory.identity() == OWN


@pytest.mark.parametrize("rest", ['"version":5', '"version":1,"crc32":7', '"version":1,"crc33":7'])
def test_a_damaged_identity_gets_no_checksum(directory, rest):
    (directory.path / "node.json").write_text(f'{{{rest},"node_id":"n.x","name":"n","az":"a"}}')
    with pytest.raises(DamagedDirectory):
        migrate_directory(directory)


@pytest.mark.parametrize(("before", "after"), [(1, 4), (2, 4), (3, 4), (4, 4), (5, 5)])
def test_the_format_is_raised_and_never_lowered(directory, before, after):
    directory.store_identity(replace(OWN, version=before))
    for _ in range(2):
        migrate_directory(directory)
        assert directory.identity() == replace(OWN, version=after)


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_plain_note_of_a_restart_leaves_the_files_of_an_encrypted_disk(tmp_path, is_killed):
    cipher, work, note = DiskCipher(), [], {group_key(RESTARTING, 7): b"an item in plain text"}
    cipher.set_keys([bytes(32)], {}, {}, bytes)

    def is_in_files():
        return any(b"in plain text" in file.read_bytes() for file in tmp_path.glob("*.l*"))

    with closing(EncryptingEngine(LevelEngine(tmp_path), cipher)) as engine:
        engine.stored.write(note.items(), sync=True)
        migrate_engine(engine, None, work.append, {})
        if is_killed:
            work.pop().close()
            migrate_engine(engine, None, work.append, {})
        assert is_in_files()
        asyncio.run(work.pop())
        assert not is_in_files()
        assert restarts.left_notes(engine) == note
        migrate_engine(engine, None, work.append, {})
        assert not work
