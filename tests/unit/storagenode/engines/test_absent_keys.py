"""The filter of a load spares reads of keys that are not there, and never hides one that is."""

import random
from contextlib import closing

import pytest

from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines import absent_keys
from storagenode.engines.absent_keys import (
    BULK_MUTATIONS,
    SMALL_BYTES,
    SMALL_KEYS,
    TRIES,
    AbsentKeys,
)
from storagenode.engines.engine import DATA, EngineDamage
from storagenode.engines.leveldb.engine import LevelEngine
from tests.support.blob_engine import EagerBlobEngine


def key(table: int, number: int) -> bytes:
    return DATA + (table << 16).to_bytes(10, "big") + b"%d" % number


def puts(table: int, numbers: range, value: bytes = b"x") -> list[tuple[bytes, bytes]]:
    return [(key(table, number), value) for number in numbers]


def reads_for(engine: LevelEngine, table: int, numbers: range) -> int:
    """How many of these keys, which are not there, LevelDB is asked for."""
    asked, get = [], engine._get
    engine._get = lambda key, **options: asked.append(key) or get(key, **options)
    assert not any(engine.get(key(table, number)) for number in numbers)
    engine._get = get
    return len(asked)


@pytest.fixture
def engine(tmp_path, monkeypatch):
    monkeypatch.setattr(absent_keys, "TRIES", 10**9)  # so that every read is a test of the filter
    engine = LevelEngine(tmp_path / "engine")
    yield engine
    engine.close()


def test_a_load_reads_hardly_any_key_that_is_not_there(engine):
    engine.write(puts(1, range(3)))
    assert reads_for(engine, 1, range(-100, 0)) == 100, "a few writes are no load"
    engine.write(puts(1, range(3, 10_000)))
    assert reads_for(engine, 1, range(-1000, 0)) < 5
    assert all(engine.get(key(1, number)) for number in range(10_000))
    assert reads_for(engine, 2, range(100)) == 100


def test_the_engines_above_leveldb_tell_what_its_filter_knows(tmp_path):
    with closing(EncryptingEngine(EagerBlobEngine(tmp_path, []), DiskCipher())) as engine:
        assert not engine.lacks(key(1, -1))
        engine.write(puts(1, range(100)))
        assert not any(engine.lacks(key(1, number)) for number in range(100))
        assert sum(engine.lacks(key(1, number)) for number in range(-100, 0)) > 95


def test_a_sorted_load_pays_for_no_filter(engine):
    engine.write(puts(1, range(1000, 2000)))
    engine.write(puts(1, range(100)))
    assert reads_for(engine, 1, range(-100, 0)) == 100


def test_the_filter_lasts_as_long_as_new_keys_come(engine, monkeypatch):
    monkeypatch.setattr(absent_keys, "WINDOW_MUTATIONS", 200)
    monkeypatch.setattr(absent_keys, "WINDOW_KEYS_MIN", 25)
    for first in range(0, 1000, 100):
        engine.write(puts(1, range(first, first + 100)))
    assert reads_for(engine, 1, range(-100, 0)) < 5
    for _ in range(2):
        engine.write(puts(1, range(100)))
    assert reads_for(engine, 1, range(-100, 0)) == 100


@pytest.mark.parametrize(("found", "is_skipped"), [(TRIES - 1, False), (TRIES, True)])
def test_reads_skip_a_filter_that_saves_none(engine, monkeypatch, found, is_skipped):
    monkeypatch.setattr(absent_keys, "TRIES", TRIES)
    engine.write(puts(1, range(100)))
    assert all(engine.get(key(1, number % 100)) for number in range(found))
    engine.write(puts(1, range(100)))
    assert reads_for(engine, 1, range(-100, 0)) == (100 if is_skipped else 0)
    engine.write(puts(1, range(100, 101)))
    assert reads_for(engine, 1, range(-100, 0)) == 0


@pytest.mark.parametrize(("count", "size"), [(SMALL_KEYS + 1, 1), (2, SMALL_BYTES)])
def test_a_table_that_is_large_at_the_start_has_no_filter(tmp_path, count, size):
    engine = LevelEngine(tmp_path / "engine")
    engine.write(puts(1, range(count), b"x" * size))
    engine.close()
    engine = LevelEngine(tmp_path / "engine")
    engine.write(puts(1, range(count, count + BULK_MUTATIONS)))
    assert all(engine.get(key(1, number)) for number in range(count + BULK_MUTATIONS))
    assert reads_for(engine, 1, range(-100, 0)) == 100
    engine.close()


@pytest.mark.parametrize("limit", ["STAGE_WORDS", "KEYSPACES_MAX"])
def test_no_key_is_hidden_while_filters_come_and_go(engine, monkeypatch, limit):
    monkeypatch.setattr(absent_keys, limit, (8, 32) if limit == "STAGE_WORDS" else 3)
    monkeypatch.setattr(absent_keys, "WINDOW_MUTATIONS", 50)
    monkeypatch.setattr(absent_keys, "WINDOW_KEYS_MIN", 0)
    chance, model, covered = random.Random(1), {}, []
    for turn in range(300):
        tables = range(turn // 30, turn // 30 + 2)
        mutations = [
            (key(chance.choice(tables), chance.randrange(200)), chance.choice([b"x", b"", None]))
            for _ in range(chance.choice([1, 5, BULK_MUTATIONS]))
        ]
        engine.write(iter(mutations))
        model.update(mutations)
        covered.append(len(engine._absent.filters))
        assert all(engine.get(name) == model[name] for name in list(model)[-300:])
    assert covered != sorted(covered), "the limit was reached"
    assert any(covered[150:]), "later loads got a filter again"


def test_the_filter_grows_with_a_load_until_its_last_stage_is_full(engine, monkeypatch):
    monkeypatch.setattr(absent_keys, "STAGE_WORDS", (64, 256, 1024))
    monkeypatch.setattr(absent_keys, "WINDOW_MUTATIONS", 50)
    monkeypatch.setattr(absent_keys, "WINDOW_KEYS_MIN", 0)

    def load(first, end):
        for at in range(first, end, 50):
            engine.write(puts(1, range(at, at + 50)))
        assert all(engine.get(key(1, number)) for number in range(end))
        return reads_for(engine, 1, range(-1000, 0))

    assert load(0, 3000) < 35, "full stages add few errors"
    assert load(3000, 9200) < 100
    assert load(9200, 9800) == 1000


def test_damage_in_a_table_does_not_fail_the_write():
    class Damaged:
        def walk(self, start, end):
            raise EngineDamage("a block")

    absent = AbsentKeys(Damaged())
    absent.note(puts(1, range(BULK_MUTATIONS)))
    assert not absent.lacks(key(1, -1))
