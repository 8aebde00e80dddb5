"""Files and folders that survive a power cut. A lint rule keeps the bare calls out of other modules.

POSIX promises that a file's content lasts once the file is synced, and its name once its folder is synced. After a
cut, each function here leaves the old state or the new one, and the new one if it has returned. All block, and
raise `OSError`.

A storage node imports this module before it locks its directory, so it is light to import.
"""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from runtime import system

PRIVATE: Final = 0o600
SWITCH: Final = ".switch"
"""The folder through which `write_together` changes files. It exists only until that has ended."""


def make_folder(path: Path, mode: int = 0o777) -> None:
    """Make a folder and its parents, unless they exist. Only the folder itself gets `mode`, less the umask."""
    if path.is_dir():
        return
    if not path.parent.exists() and path.parent != path:
        make_folder(path.parent)
    path.mkdir(mode, exist_ok=True)
    try:
        system.sync_directory(path.parent)
    except OSError:
        with suppress(OSError):
            path.rmdir()  # the next call would take it for durable
        raise


def write_file(
    path: Path,
    content: str | bytes | Iterable[bytes],
    *,
    replace: bool = True,
    mode: int = PRIVATE,
    like: os.stat_result | None = None,
    draft: str = "",
    fsync: bool = True,
) -> bool:
    """Write a whole file in one step, and return whether it was written.

    Args:
        path: The file. Its folder is made if need be.
        content: Text is stored as UTF-8. Parts are synced one by one, so that no sync holds the disk for long.
        replace: If false, an existing file stays.
        mode: The file's mode, whatever the umask.
        like: A file whose owner and mode it gets instead.
        draft: Its name while it is written, for the only writer in a folder that must exist. What a crash leaves
            is then replaced by the next write. Without it, the name is a dot, the file's, and a random suffix.
        fsync: If false, nothing is synced, as `--no-fsync` asks.
    """
    if not replace and path.exists():
        return False
    if not draft:
        make_folder(path.parent)
    if isinstance(content, str):
        content = content.encode()
    unfinished = path.with_name(draft or f".{path.name}.{os.urandom(6).hex()}")
    unfinished.unlink(missing_ok=True)
    try:
        with open(unfinished, "xb", opener=lambda at, flags: os.open(at, flags, PRIVATE)) as file:
            if like is not None:
                system.copy_owner(like, file.fileno())
                mode = like.st_mode & 0o777
            if mode != PRIVATE:
                unfinished.chmod(mode)
            for part in [content] if isinstance(content, bytes) else content:
                file.write(part)
                file.flush()
                if fsync:
                    system.sync_file(file.fileno())
        try:
            (os.replace if replace else os.link)(unfinished, path)
        except FileExistsError:
            return False
    finally:
        unfinished.unlink(missing_ok=True)
    if fsync:
        system.sync_directory(path.parent)
    return True


def rename(source: Path, target: Path) -> None:
    """Give a file or a folder another name, which replaces a file or an empty folder. Its content is not synced."""
    os.replace(source, target)
    for folder in dict.fromkeys((target.parent, source.parent)):
        system.sync_directory(folder)


def remove(path: Path) -> None:
    """Remove a file that must not come back."""
    path.unlink()
    system.sync_directory(path.parent)


def sync_tree(folder: Path) -> None:
    """Sync a folder and all below it. With `rename`, that publishes what a library has written."""
    for entry in folder.iterdir():
        if entry.is_dir():
            sync_tree(entry)
        else:
            with entry.open("r+b") as file:  # Windows syncs only what is open for writing
                system.sync_file(file.fileno())
    system.sync_directory(folder)


def write_together(folder: Path, files: Mapping[str, tuple[bytes, int]]) -> None:
    """Change several files of a folder in one rename, such as a key and its certificate. One caller at a time.

    The folder itself stays, since it may be mounted, and it ends with regular files, since tools that copy it may
    skip links. In between, the names are links through `SWITCH/current`, which leads to copies of the old files and
    then to the new ones. So every reader finds files that fit, also after a cut. The next call tidies up.

    If none of the files exists, or the file system has no links, they are written one by one, in their order.

    Args:
        folder: It is made if need be.
        files: Content and mode, by name. A file that exists keeps its owner and mode.
    """
    make_folder(folder)
    _end_switch(folder)
    present = {name: (folder / name).stat() for name in files if (folder / name).exists()}
    switch = folder / SWITCH
    is_switched = bool(present) and _begin_switch(switch)
    for name, (content, mode) in files.items():
        place = switch / "new" if is_switched else folder
        write_file(place / name, content, mode=mode, like=present.get(name))
    if is_switched:
        for name, found in present.items():
            write_file(switch / "old" / name, (folder / name).read_bytes(), like=found)
        for name in files:
            _point(folder / name, f"{SWITCH}/current/{name}", switch)
        _point(switch / "current", "new", switch)
    _end_switch(folder)


def _begin_switch(switch: Path) -> bool:
    """Make the folders of a switch; return whether the file system has the links for it."""
    for each in (switch, switch / "old", switch / "new"):
        make_folder(each)
    if not system.try_symlink(switch / "current", "old"):
        return False
    for each in (switch / "old", switch / "new", switch):
        each.chmod(0o755)  # whoever may read the files must get to them
        system.sync_directory(each)
    return True


def _point(path: Path, destination: str, switch: Path) -> None:
    (switch / "link").symlink_to(destination)
    rename(switch / "link", path)


def _end_switch(folder: Path) -> None:
    """Replace the links of a switch, finished or not, by the files that they lead to."""
    import shutil

    if not (folder / SWITCH).exists():
        return
    for path in sorted(folder.iterdir()):
        if path.is_symlink() and path.readlink().parts[:1] == (SWITCH,):
            if path.exists():
                write_file(path, path.read_bytes(), like=path.stat())
            else:
                remove(path)
    shutil.rmtree(folder / SWITCH)
    system.sync_directory(folder)
