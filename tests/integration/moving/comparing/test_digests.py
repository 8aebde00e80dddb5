"""Digests are paired exactly, in bounded memory, through a file that shows nothing."""

import errno
import io
import os
import tempfile
import tracemalloc
from contextlib import closing
from random import Random

import pytest

from cli.base.failures import CommandFailed
from cli.copying.comparing import digests
from cli.copying.comparing.digests import Digests, Pair, Side


@pytest.fixture
def small(monkeypatch):
    """Limits at which some thousand keys need the file, and a second level."""
    monkeypatch.setattr(digests, "BLOCK_BYTES", 200)
    monkeypatch.setattr(digests, "PAIRED_BYTES_MAX", 5000)


def secret_entries(count):
    return [(Side.SOURCE, b"secret-%d" % number, b"digest") for number in range(count)]


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.usefixtures("small")
def test_pairs_are_those_of_two_dictionaries(seed):
    random = Random(seed)
    keys = [random.randbytes(random.choice((1, 9, 9, 300))) for _ in range(3000)]
    sides = [{key: random.choice((b"a", b"b")) for key in random.sample(keys, 2500)} for _ in Side]
    entries = [(side, *each) for side in Side for each in sides[side].items()]
    entries += entries[:100]  # an emulator may ignore segments, and send everything to each
    random.shuffle(entries)
    with closing(Digests()) as paired:
        paired.add(entries)
        assert sorted(paired.pairs()) == [
            Pair(key, sides[0].get(key), sides[1].get(key)) for key in sorted(sides[0] | sides[1])
        ]


def test_a_key_that_a_scan_shows_in_two_versions_is_not_equal():
    with closing(Digests()) as paired:
        paired.add((side, b"key", digest) for side in Side for digest in (b"a", b"b", b"a"))
        assert [each.is_equal for each in paired.pairs()] == [False]


@pytest.mark.usefixtures("small")
def test_the_file_has_no_name_and_no_key_in_the_clear(monkeypatch, tmp_path):
    files, create = [], tempfile.TemporaryFile
    monkeypatch.setattr(
        tempfile, "TemporaryFile", lambda **_: files.append(create(dir=tmp_path)) or files[-1]
    )
    with closing(Digests()) as paired:
        paired.add(secret_entries(3000))
        (file,) = files
        file.seek(0)
        data = file.read()
        assert len(data) > 20_000
        assert b"secret" not in data
        assert not os.listdir(tmp_path)
        file.seek(100)
        file.write(bytes([data[100] ^ 1]))
        with pytest.raises(CommandFailed, match="a temporary file is damaged"):
            list(paired.pairs())
    assert file.closed


@pytest.mark.usefixtures("small")
def test_a_full_disk_is_named(monkeypatch):
    class Full(io.BytesIO):
        def write(self, data):
            raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(tempfile, "TemporaryFile", lambda **_: Full())
    with closing(Digests()) as paired, pytest.raises(CommandFailed, match=r"No space left.*TMPDIR"):
        paired.add(secret_entries(3000))


def test_memory_does_not_grow_with_the_keys(monkeypatch):
    monkeypatch.setattr(digests, "BLOCK_BYTES", 1000)
    monkeypatch.setattr(digests, "PAIRED_BYTES_MAX", 100_000)

    def peak(count):
        tracemalloc.start()
        try:
            with closing(Digests()) as paired:
                paired.add((Side.SOURCE, b"%020d" % number, b"x" * 32) for number in range(count))
                assert sum(1 for _ in paired.pairs()) == count
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    # The larger number needs a second level, and has 5 MB in keys and digests alone.
    assert peak(100_000) < peak(10_000) + 300_000 < 1_000_000
