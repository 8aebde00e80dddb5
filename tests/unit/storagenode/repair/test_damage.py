"""What counts as damage, when a damaged disk may go, and that every failure of a disk ends the process."""

import asyncio
import errno
import os
from types import SimpleNamespace

import pytest

from raft.node_log import Corruption
from runtime.process.key_files import BadKey
from storagenode.assembly.supervisor import Supervisor
from storagenode.data_directory import DamagedDirectory
from storagenode.engines.blobs import file_set
from storagenode.engines.engine import EngineDamage, EngineFailure
from storagenode.engines.leveldb.cursors import failure
from storagenode.repair.damage import Cause, is_served_without, judge

SHORTAGES = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def failed(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def wrapped(kind: type[Exception], number: int) -> Exception:
    error = kind("it has failed")
    error.__context__ = failed(number)
    return error


@pytest.mark.parametrize("kind", [EngineDamage, Corruption, DamagedDirectory])
def test_wrong_bytes_and_missing_files_are_damage(kind):
    assert judge(kind("a checksum is wrong")) is Cause.DAMAGE
    assert judge(wrapped(kind, errno.ENOENT)) is Cause.DAMAGE


@pytest.mark.parametrize("number", [errno.EIO, *SHORTAGES])
def test_a_failed_call_passes_whatever_reports_it(number):
    errors = [
        failed(number),
        file_set.failure(7, failed(number)),
        failure(Exception(f"IO error: engine/000007.ldb: {os.strerror(number)}")),
        *(wrapped(kind, number) for kind in (EngineDamage, Corruption, BadKey)),
    ]
    assert {judge(error) for error in errors} == {Cause.PASSING}


def test_only_a_read_that_fails_again_is_damage():
    assert judge(failed(errno.EIO), is_reread=True) is Cause.DAMAGE
    for error in (*map(failed, SHORTAGES), MemoryError()):
        assert judge(error, is_reread=True) is Cause.PASSING


def test_other_errors_say_nothing_of_the_disk():
    for error in (failed(errno.EADDRINUSE), failed(errno.EACCES), wrapped(BadKey, errno.ENOENT)):
        assert judge(error) is judge(error, is_reread=True) is Cause.OTHER


@pytest.mark.parametrize(
    ("voters", "leaders", "is_served"),
    [
        ("a.1 b.1 c.1", {"b.1": "b.1", "c.1": "b.1"}, True),
        ("b.1 c.1 d.1", {"b.1": "c.1", "c.1": "c.1"}, True),
        ("a.1 b.1 c.1", {"b.1": "b.1"}, False),
        ("a.1 b.1 c.1", {"b.1": "a.1", "c.1": "a.1"}, False),
        ("a.1 b.1 c.1", {"b.1": "b.1", "c.1": "c.1"}, False),
        ("a.1 b.1 c.1", {"b.1": "b.1", "c.2": "b.1"}, False),
        ("a.1 b.1 c.1", {"b.1": "b.1", "a.1": "b.1"}, False),
        ("a.1 b.1 c.1 d.1", {"b.1": "b.1", "c.1": "b.1"}, False),
        (
            "a.1 b.1 c.1 a.2",
            {"b.1": "b.1", "c.1": "b.1"},
            True,
        ),  # damaged again while it is rebuilt
        ("a.1 b.1 c.1 a.2", {"b.1": "b.1"}, False),
        ("a.1 b.1 a.2", {"b.1": "b.1"}, False),
        ("a.1", {}, False),
        ("", {}, False),
    ],
)
def test_a_disk_is_not_needed_where_a_majority_of_others_follows_one_of_them(
    voters, leaders, is_served
):
    assert is_served_without("a", voters.split(), leaders) is is_served


class Ended(BaseException):
    pass


@pytest.mark.parametrize(
    ("error", "note"),
    [
        (EngineDamage("a checksum is wrong"), "damage"),
        (Corruption("segment 1 is gone"), "damage"),
        (EngineFailure("Input/output error"), "failure"),
        (failed(errno.EMFILE), "failure"),
    ],
)
def test_a_failed_check_ends_the_process_although_no_note_can_be_written(error, note):
    calls = []

    def noting(kind):
        def write(_reason):
            calls.append(kind)
            raise failed(errno.EMFILE)

        return write

    def end(status):
        calls.append(status)
        raise Ended

    async def check():
        raise error

    async def run():
        disk = SimpleNamespace(exit=end, replace=noting("damage"), note_failure=noting("failure"))
        supervisor = Supervisor(disk, keep_damaged=False)
        supervisor.spawn(check())
        (ended,) = await asyncio.gather(*supervisor._tasks, return_exceptions=True)
        assert isinstance(ended, Ended)

    asyncio.run(run())
    assert calls == [note, 74]
