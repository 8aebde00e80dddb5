"""When a large LevelDB is read by `Get`s, which make it compact, instead of by seeks."""

from contextlib import closing
from itertools import chain, repeat
from unittest import mock

import pytest

from storagenode.engines.leveldb import engine as leveldb_engine
from storagenode.engines.leveldb.engine import GETS_AFTER_SLOW_SEEK, LevelEngine


@pytest.mark.parametrize(("slow_seeks", "gets"), [(0, 0), (1, 0), (2, GETS_AFTER_SLOW_SEEK)])
def test_a_seek_that_only_the_disk_made_slow_brings_no_gets(
    tmp_path, monkeypatch, slow_seeks, gets
):
    monkeypatch.setattr(leveldb_engine, "SEEKS_FROM_BYTES", 0)
    cpu_s = chain([0.0, 1.0] * slow_seeks, repeat(0.0))
    with (
        closing(LevelEngine(tmp_path)) as engine,
        mock.patch.object(leveldb_engine, "time", thread_time=cpu_s.__next__),
        mock.patch.object(engine, "_get", wraps=engine._get) as get,
    ):
        assert {engine.get(b"d%d" % number) for number in range(100)} == {None}
    assert get.call_count == gets
