"""Data of earlier commits opens whole."""

import json
from pathlib import Path

import pytest

from runtime.process.leveldb_binding import plyvel
from storagenode.encryption.cipher import NODE_MARK, TABLE_MARK
from storagenode.engines.blobs.formats import is_reference
from storagenode.engines.stop_keys import STOP_VALUE
from tests.cluster.encryption.operating import places_with, quorate
from tests.cluster.harness import are_together, running_cluster
from tests.damage import old_history, old_identities
from tests.damage.old_data import AS_ON_AWS, LARGE, MASTER_KEY, STORED, check, unpack
from tests.local.process import running_local
from tests.support.enforcing import Server
from tests.support.waiting import wait_until


def commits_in(folder: Path) -> list[str]:
    commits = sorted(path.name.partition(".")[0] for path in folder.glob("*.tar.xz"))
    assert commits
    return commits


def format_of(directory: Path) -> int:
    return json.loads((directory / "storage-az1-0" / "node.json").read_text())["version"]


@pytest.mark.parametrize("commit", commits_in(STORED))
def test_data_of_an_earlier_commit_is_served_whole(tmp_path: Path, monkeypatch, commit: str):
    """Stored formats are stable: a change that fails here must read the old format or migrate it."""
    unpack(commit, tmp_path)
    has_large = format_of(tmp_path) >= 4
    monkeypatch.setenv("QUORATE_BLOBS_FROM_MB", "0")  # its large records are converted meanwhile
    monkeypatch.setenv("QUORATE_MASTER_KEY", MASTER_KEY)
    with running_cluster(tmp_path, *AS_ON_AWS) as cluster:
        wait_until(lambda: len(cluster.client().list_tables()["TableNames"]) == 2, 20, "tables")
        check(cluster, has_large=has_large)
        wait_until(lambda: are_together(cluster), 30, "partitions in shared groups", every_s=0.3)
        wait_until(lambda: any(tmp_path.glob("*/engine/blobs/*.blob")), 30, "a conversion")
        check(cluster, has_large=has_large)
        assert bool(places_with(tmp_path, b'"Oslo"')) == (format_of(tmp_path) < 5)
        quorate(cluster, "encryption", "on")
        check(cluster, has_large=has_large)
    assert not places_with(tmp_path, b'"Oslo"')


@pytest.mark.parametrize("commit", commits_in(STORED / "identities"))
def test_identities_of_an_earlier_commit_still_count(tmp_path: Path, monkeypatch, commit: str):
    """The cluster gets only its master key: the mode and the root key come from the data."""
    monkeypatch.setenv("QUORATE_MASTER_KEY", old_identities.MASTER_KEY)
    unpack(f"identities/{commit}", tmp_path)
    with running_cluster(tmp_path, "--storage-nodes", "1") as cluster:
        old_identities.check(Server(cluster.http, cluster.grpc))


@pytest.mark.parametrize("commit", commits_in(STORED / "history"))
def test_history_alarms_and_dashboards_of_an_earlier_commit_are_whole(tmp_path: Path, commit: str):
    unpack(f"history/{commit}", tmp_path, "")
    old_history.set_clock(tmp_path)
    with running_local("--data-dir", str(tmp_path)) as local:
        old_history.check(local.http)


def test_there_is_data_of_the_first_stable_format():
    assert (STORED / "b06e3d6.tar.xz").exists()


def test_there_is_data_of_format_2(tmp_path: Path):
    unpack("fe1d924", tmp_path, "storage-az1-0/node.json")
    assert format_of(tmp_path) == 2


def test_there_is_data_of_format_3_with_stop_keys(tmp_path: Path):
    unpack("f6a29e6", tmp_path, "storage-az1-0/")
    node = tmp_path / "storage-az1-0"
    assert format_of(tmp_path) == 3
    with plyvel().DB(str(node / "engine")) as engine:
        assert STOP_VALUE in [value for _, value in engine]


def test_there_is_data_of_format_4_with_blob_files(tmp_path: Path):
    unpack("897fb8c4", tmp_path, "storage-az1-0/")
    assert format_of(tmp_path) == 4
    with plyvel().DB(str(tmp_path / "storage-az1-0" / "engine")) as engine:
        assert sum(is_reference(value) for _, value in engine) >= len(LARGE)


def test_there_is_data_of_format_5_under_both_kinds_of_keys(tmp_path: Path):
    unpack("3cdf1681", tmp_path, "storage-az1-0/")
    assert format_of(tmp_path) == 5
    with plyvel().DB(str(tmp_path / "storage-az1-0" / "engine")) as engine:
        assert {value[:2] for _, value in engine} >= {NODE_MARK, TABLE_MARK}
