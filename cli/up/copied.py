"""Whether the data directory of `quorate up` is a copy, and giving it an identity of its own (decision 0013).

`DIR/place.json` says where the directory was when it last ran. If the same cluster still lies there, this one is a
copy. If not, it was moved or restored, and keeps its identity.
"""

import json
import os
import secrets
import subprocess
from pathlib import Path
from typing import Final

from cli.up.cluster_file import CannotStart
from cli.up.held_nodes import held_nodes
from cli.up.local_cluster import default_start, process_environment
from runtime import durable

PLACE_FILE: Final = "place.json"


def is_copy_of_another(data_dir: Path) -> bool:
    """Whether the stopped directory still has the identity of a cluster that lies elsewhere. Changes nothing."""
    place = _read(data_dir / PLACE_FILE)
    return "token" in place or _has_original(data_dir, Path(place.get("path") or data_dir))


def _has_original(data_dir: Path, before: Path) -> bool:
    return bool(_cluster_ids(data_dir) & _cluster_ids(before)) and not before.samefile(data_dir)


def settle_identity(data_dir: Path, *, is_proven_copy: bool = False) -> str:
    """Note where the stopped directory is, and give it a new identity if it is a copy.

    Returns:
        A message for the user; empty if the identity stays.

    Raises:
        CannotStart: The copy cannot get one.
        OSError: The directory cannot be written.
    """
    place = _read(data_dir / PLACE_FILE)
    before = Path(place.get("path") or data_dir)
    ours, has_original = _cluster_ids(data_dir), _has_original(data_dir, before)
    is_copy = bool(ours) and (is_proven_copy or has_original or "token" in place)
    if is_copy:
        # The token first: a start that is cut off here goes on with the same one.
        token = place.get("token") or secrets.token_hex(8)
        _write(data_dir, {**place, "token": token})
        _renew(data_dir, token)
    if place != {"path": str(data_dir)}:
        _write(data_dir, {"path": str(data_dir)})
    if not is_copy:
        return ""
    return (
        f"{data_dir} is a copy of {before if has_original else 'another cluster'}: it is a cluster of its own from"
        " now on, and leaves other regions alone until `quorate regions take-over`"
    )


def _renew(data_dir: Path, token: str) -> None:
    done = subprocess.run(
        [*default_start(), "new-identity", f"--token={token}", str(data_dir)],
        env={**os.environ, **process_environment(os.environ.get, coloured=False)},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        reason = done.stderr.strip().rpartition("\n")[2].removeprefix("quorate: ")
        raise CannotStart(f"{data_dir} is a copy, and cannot get an identity of its own: {reason}")


def _cluster_ids(data_dir: Path) -> set[str]:
    try:
        nodes = [data_dir / name for name, _ in held_nodes(data_dir)]
    except OSError:  # it is another user's
        return set()
    return set(map(cluster_id_of, nodes)) - {""}


def cluster_id_of(node: Path) -> str:
    """Return the id of the cluster that a storage node's directory belongs to; empty if it has none yet."""
    return _read(node / "node.json").get("cluster_id", "")


def _read(path: Path) -> dict[str, str]:
    """The texts in a JSON object; none if the file is missing or damaged."""
    try:
        members = json.loads(path.read_bytes()).items()
    except (OSError, ValueError, AttributeError):
        return {}
    return {name: value for name, value in members if isinstance(value, str)}


def _write(data_dir: Path, place: dict[str, str]) -> None:
    durable.write_file(data_dir / PLACE_FILE, json.dumps(place) + "\n", draft=f".{PLACE_FILE}.new")
