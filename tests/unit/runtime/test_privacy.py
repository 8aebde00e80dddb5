"""Private folders, and errors that quote no data."""

import asyncio
import io
import logging
import os

import pytest

from runtime.process.logging_setup import configure_logging
from runtime.process.privacy import keep_from_git, private_folder, private_traceback

OURS = ("master.key*", "storage-*")
ADDRESS = "ada@example.com"


def mode(path):
    return path.stat().st_mode & 0o7777


def old_folder(path):
    """Return a folder as a process with the umask 022 leaves it."""
    (path / "storage-0").mkdir(parents=True)
    (path / "master.key").touch()
    for each, bits in ((path, 0o755), (path / "storage-0", 0o755), (path / "master.key", 0o644)):
        each.chmod(bits)
    return path


@pytest.mark.parametrize("exists", [False, True])
def test_a_folder_of_our_own_is_closed_and_ignored_as_a_whole(tmp_path, exists):
    folder = old_folder(tmp_path / "data") if exists else tmp_path / "data"
    for _ in range(2):
        private_folder(folder, OURS)
        assert mode(folder) == 0o700
        assert (folder / ".gitignore").read_text() == "*\n"


def test_among_the_files_of_others_only_ours_are_closed_and_ignored(tmp_path):
    folder = old_folder(tmp_path / "project")
    (folder / ".gitignore").write_text("build")
    (folder / "app.py").touch()
    (folder / "app.py").chmod(0o644)
    (folder / "storage-1").symlink_to(elsewhere := old_folder(tmp_path / "elsewhere"))
    for _ in range(2):
        private_folder(folder, OURS)
        assert (folder / ".gitignore").read_text() == "build\n/master.key*\n/storage-*\n"
    assert [mode(each) for each in (folder, folder / "app.py", elsewhere)] == [0o755, 0o644, 0o755]
    assert [mode(folder / name) for name in ("master.key", "storage-0")] == [0o600, 0o700]


@pytest.mark.parametrize("kind", ["current", "above the current", "home", "temporary"])
def test_a_folder_for_all_kinds_of_files_is_not_ours_while_it_has_none(tmp_path, monkeypatch, kind):
    folder = old_folder(tmp_path / "place")
    if kind == "home":
        monkeypatch.setenv("HOME", str(folder))
    elif kind == "temporary":
        folder.chmod(0o1777)
    else:
        monkeypatch.chdir(folder if kind == "current" else folder / "storage-0")
    before = mode(folder)
    private_folder(folder, OURS)
    assert (mode(folder), mode(folder / "master.key")) == (before, 0o600)
    assert "*" not in (folder / ".gitignore").read_text().split()


def test_the_root_of_a_volume_keeps_the_mode_that_its_deployment_gave_it(tmp_path, monkeypatch):
    folder = old_folder(tmp_path / "volume")
    (folder / "lost+found").mkdir()
    folder.chmod(0o2770)
    monkeypatch.setattr(os.path, "ismount", lambda path: path == folder)
    private_folder(folder, OURS)
    assert (mode(folder), mode(folder / "storage-0")) == (0o2770, 0o700)
    assert (folder / ".gitignore").read_text() == "*\n"


def look_up(key):
    try:
        return {}[key]
    except KeyError as error:
        raise ExceptionGroup(key, [ValueError(key), FileNotFoundError("engine/CURRENT")]) from error


def test_a_traceback_has_places_and_kinds_but_no_data():
    with pytest.raises(ExceptionGroup) as raised:
        look_up(ADDRESS)
    text = private_traceback(raised.value)
    assert ADDRESS not in text
    for part in ("in look_up", "KeyError", "ValueError", "FileNotFoundError: engine/CURRENT"):
        assert part in text
    assert text.endswith("\nExceptionGroup")


@pytest.mark.parametrize("form", ["json", "text"])
def test_logs_quote_neither_exceptions_nor_what_libraries_debug(monkeypatch, form):
    root, out = logging.getLogger(), io.StringIO()
    monkeypatch.setattr(root, "handlers", [])
    monkeypatch.setenv("QUORATE_LOG_LEVEL", "debug")
    level = root.level

    async def fail_in_a_callback():
        asyncio.get_running_loop().call_soon(look_up, ADDRESS)
        await asyncio.sleep(0)

    try:
        configure_logging("router-0", form, out)
        asyncio.run(fail_in_a_callback())
        logging.getLogger("botocore.endpoint").debug("sending %s", ADDRESS)
        logging.getLogger("router.context").debug("a line of ours")
    finally:
        root.setLevel(level)
        logging.captureWarnings(capture=False)
    text = out.getvalue()
    assert ADDRESS not in text
    for part in ("Exception in callback look_up", "KeyError", "a line of ours"):
        assert part in text


def test_a_file_of_secrets_is_ignored_only_in_a_working_tree(tmp_path):
    (folder := tmp_path / "project/keys").mkdir(parents=True)
    keep_from_git(folder / "master.key")
    assert not list(folder.iterdir())
    (tmp_path / "project/.git").mkdir()
    for name in ("master.key", "master.key", "root [1].key"):
        keep_from_git(folder / name)
    assert (folder / ".gitignore").read_text() == "/master.key\n/root\\ \\[1\\].key\n"
