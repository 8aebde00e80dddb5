"""`quorate new-identity`, and what `quorate up` makes of a directory that was copied, moved or restored."""

import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from cli.main import main
from cli.up.copied import settle_identity
from storagenode.data_directory import DataDirectory, Identity

NAMES = ("storage-az1-0", "storage-az2-0")


def make(path: Path, cluster_id: str = "c") -> Path:
    for name in NAMES:
        with closing(DataDirectory(path / name)) as directory:
            identity = Identity(node_id=f"{name}.1", name=name, az="az1", cluster_id=cluster_id)
            directory.store_identity(identity)
    return path


def ids(path: Path) -> set[str]:
    found = set()
    for name in NAMES:
        with closing(DataDirectory(path / name)) as directory:
            found.add(directory.identity().cluster_id)
    return found


def test_nodes_on_machines_apart_get_one_id_by_the_token_however_often(tmp_path: Path) -> None:
    make(tmp_path)
    for name in (*NAMES, NAMES[0]):
        assert main(["new-identity", str(tmp_path / name), "--token", "drill"]) == 0
    (first,) = ids(tmp_path)
    assert first.startswith("copy-")
    assert main(["new-identity", str(tmp_path)]) == 0
    (second,) = ids(tmp_path)
    assert second not in ("c", first)


def test_the_file_keeps_the_members_that_older_releases_know(tmp_path: Path) -> None:
    file = make(tmp_path) / NAMES[0] / "node.json"
    before = json.loads(file.read_text())
    main(["new-identity", str(tmp_path)])
    after = json.loads(file.read_text())
    assert {name for name in before | after if before[name] != after[name]} == {
        "az",
        "cluster_id",
        "crc32",
    }


def test_nothing_changes_unless_all_can(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ours, other = make(tmp_path / "ours"), make(tmp_path / "other", "d")

    def refusal(*paths: Path) -> str:
        assert main(["new-identity", *map(str, paths)]) == 1
        return capsys.readouterr().err

    with closing(DataDirectory(ours / NAMES[1])):
        assert "in use" in refusal(ours)
    assert "different clusters" in refusal(ours, other)
    assert "holds no data" in refusal(ours, tmp_path / "typo")
    assert "no cluster yet" in refusal(make(tmp_path / "blank", ""))
    (other / NAMES[0] / "node.json").write_text("{")
    assert "node.json" in refusal(ours, other)
    assert ids(ours) == {"c"}
    assert not (tmp_path / "typo").exists()


def test_up_tells_a_copy_from_a_move(tmp_path: Path) -> None:
    original = make(tmp_path / "original")
    assert not settle_identity(original)
    copied = Path(shutil.copytree(original, tmp_path / "copy"))
    assert f"is a copy of {original}" in settle_identity(copied)
    assert not settle_identity(copied)
    moved = original.rename(tmp_path / "moved")
    assert not settle_identity(moved)
    (tmp_path / "link").symlink_to(moved)
    assert not settle_identity(tmp_path / "link")
    assert ids(moved) == {"c"} != ids(copied)
    assert len(ids(copied)) == 1
