"""What keeps a process's files, memory and errors from other users, from version control and from logs.

A storage node imports this module before it locks its directory, so it is light to import.
"""

import contextlib
import os
import re
import stat
import sys
import threading
import traceback
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from runtime import durable, system

IGNORE_FILE: Final = ".gitignore"
_OF_OTHERS: Final = stat.S_IRWXG | stat.S_IRWXO
_OF_NOBODY: Final = (IGNORE_FILE, "lost+found", ".DS_Store")
"""Entries that do not make a folder somebody else's."""
_WITHOUT_DATA: Final = (OSError, ImportError, NameError, AttributeError, RecursionError)
"""Exceptions whose texts name only files, addresses and code."""


def start_privately() -> None:
    """Make this process and its children private. Every process and command begins with it.

    New files and folders are for this user alone, no core is dumped, and a crash prints `private_traceback`.
    """
    os.umask(_OF_OTHERS)
    system.forbid_core_dumps()
    sys.excepthook = lambda _kind, error, _frames: _report(error)
    threading.excepthook = lambda failure: _report(failure.exc_value)
    sys.unraisablehook = lambda failure: _report(failure.exc_value)


def _report(error: BaseException | None) -> None:
    if error is not None and not isinstance(error, SystemExit) and sys.stderr is not None:
        sys.stderr.write(f"{private_traceback(error)}\n")


def private_traceback(error: BaseException) -> str:
    """Return a traceback without the exceptions' texts, which may quote a key, an item or a secret."""
    return "".join(_traceback_lines(error, set())).rstrip("\n")


def _traceback_lines(error: BaseException, seen: set[int]) -> Iterator[str]:
    if id(error) in seen:
        return
    seen.add(id(error))
    cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    for earlier in filter(None, (cause, *members)):
        yield from _traceback_lines(earlier, seen)
        yield "\nThat led to:\n\n"
    yield "Traceback (most recent call last):\n"
    yield from traceback.format_tb(error.__traceback__)
    name = type(error).__qualname__
    yield f"{name}: {error}\n" if isinstance(error, _WITHOUT_DATA) else f"{name}\n"


def private_folder(path: Path, ours: Sequence[str]) -> None:
    """Make a folder for data, or take over one that exists. Other users and git get nothing that is ours in it.

    A folder that holds only our entries is closed and ignored as a whole. In any other, such as a project's root,
    that is done entry by entry. The root of a volume keeps its mode, by which a deployment shares it.

    Args:
        path: The folder.
        ours: Patterns, as in a shell, for the names of all that we keep in it.

    Raises:
        OSError: The folder cannot be made or written.
    """
    durable.make_folder(path, stat.S_IRWXU)
    path = path.resolve()
    names = [name for name in os.listdir(path) if name not in _OF_NOBODY]
    own = [name for name in names if any(fnmatchcase(name, pattern) for pattern in ours)]
    is_ours_alone = own == names and not _is_common(path)
    _ignore(path / IGNORE_FILE, ["*"] if is_ours_alone else [f"/{pattern}" for pattern in ours])
    is_whole = is_ours_alone and not os.path.ismount(path)
    if not (is_whole and _close(path)):
        for name in own:
            _close(path / name)


def keep_from_git(file: Path) -> None:
    """Have git ignore a file of secrets, if it lies in a working tree. Raises `OSError`."""
    folder = file.parent.resolve()
    if any((each / ".git").exists() for each in (folder, *folder.parents)):
        _ignore(folder / IGNORE_FILE, ["/" + re.sub(r"[][*?\\ ]", r"\\\g<0>", file.name)])


def _is_common(path: Path) -> bool:
    """Whether others' files belong in a folder even while it has none, as in a home or in /tmp."""
    places = (Path.cwd(), Path(os.path.expanduser("~")).resolve())
    return bool(path.stat().st_mode & stat.S_ISVTX) or any(
        place.is_relative_to(path) for place in places
    )


def _close(path: Path) -> bool:
    """Take all rights from other users; return whether that worked. What a link points to is not ours."""
    # It may be another user's, and some file systems have no modes.
    with contextlib.suppress(OSError):
        mode = path.lstat().st_mode
        if mode & _OF_OTHERS and not stat.S_ISLNK(mode):
            path.chmod(stat.S_IMODE(mode) & ~_OF_OTHERS)
        return True
    return False


def _ignore(file: Path, patterns: Sequence[str]) -> None:
    """Add the patterns that a `.gitignore` lacks. Its own lines stay."""
    text = file.read_bytes() if file.exists() else b""
    lines = text.splitlines()
    missing = [each.encode() for each in patterns if each.encode() not in lines]
    if missing and b"*" not in lines:
        # In place: the file may be a user's own, and a link. A cut loses only lines that the next start adds again.
        with file.open("ab") as out:
            out.write(b"\n" * (text[-1:] not in (b"", b"\n")) + b"\n".join(missing) + b"\n")
