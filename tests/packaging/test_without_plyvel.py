"""Without plyvel, `quorate local` serves from memory, and what needs a disk says in one sentence what to do."""

import subprocess
import sys

import pytest

from runtime.process import leveldb_binding
from runtime.process.leveldb_binding import MODULES, MissingBinding
from tests.cluster.harness import ROOT
from tests.local import process
from tests.packaging.installation import run_readme_example

HIDDEN = f"import sys; sys.modules.update(dict.fromkeys({MODULES}))"
QUORATE = (sys.executable, "-c", f"{HIDDEN}; from quorate.launcher import main; sys.exit(main())")
PORTS = ("--http-port", "0", "--grpc-port", "0")


def test_local_serves_from_memory(monkeypatch):
    monkeypatch.setattr(process, "COMMAND", (*QUORATE, "local", *PORTS))
    with process.running_local() as local:
        run_readme_example(local.http)


@pytest.mark.parametrize(
    "words",
    [
        ("up", *PORTS),
        ("up", "--regions", "us-east-1,eu-west-1", *PORTS),
        ("local", *PORTS),
        ("storagenode", "--name", "one", "--az", "az1"),
    ],
    ids=["up", "regions", "local", "storagenode"],
)
def test_a_command_that_needs_a_disk_ends_with_one_sentence(words, tmp_path):
    command = [*QUORATE, *words, "--data-dir", str(tmp_path / "data")]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    (line,) = (done.stdout + done.stderr).splitlines()
    assert "pip install" in line
    assert "plyvel==1.5.1`, or keep the data in memory with `quorate local`" in line
    assert not (tmp_path / "data").exists()


@pytest.fixture
def look(monkeypatch, tmp_path):
    """Looks for plyvel among modules with the given texts, on a machine with the given program."""

    def run(*texts: str | None, platform: str = "linux", program: str = "apt"):
        names = [f"{tmp_path.name}_{number}" for number in range(len(texts))]
        for name, text in zip(names, texts, strict=True):
            if text is not None:
                (tmp_path / f"{name}.py").write_text(text)
        (tmp_path / program).touch(0o755)
        with monkeypatch.context() as patch:
            patch.syspath_prepend(tmp_path)
            patch.setenv("PATH", str(tmp_path))
            patch.setattr(leveldb_binding, "MODULES", names)
            patch.setattr(sys, "platform", platform)
            return leveldb_binding.plyvel.__wrapped__()

    return run


BROKEN = "raise ImportError('libleveldb.so.1d:\\n  no such file')"


@pytest.mark.parametrize(("first", "taken"), [("which = 1", 1), (None, 2), (BROKEN, 2)])
def test_the_first_build_that_loads_is_taken(look, first, taken):
    assert look(first, "which = 2").which == taken


def test_a_build_that_cannot_be_loaded_is_to_be_built_again(look):
    with pytest.raises(MissingBinding, match=r"loaded \(libleveldb.so.1d: no such.*--force-rein"):
        look(BROKEN, None)


@pytest.mark.parametrize(
    ("platform", "program", "told"),
    [
        ("linux", "apt", "`sudo apt install g++ python3-dev libleveldb-dev && "),
        ("linux", "dnf", "`sudo dnf install gcc-c++ "),
        ("linux", "pacman", "install a C++ compiler and the headers"),
        ("darwin", "apt", "`brew install leveldb && "),
        ("win32", "apt", "under WSL"),
    ],
)
def test_the_command_fits_the_system(look, platform, program, told):
    with pytest.raises(MissingBinding, match="which is not installed") as raised:
        look(None, None, platform=platform, program=program)
    assert told in str(raised.value)


def test_an_environment_without_pip_gets_the_command_of_uv(look, monkeypatch):
    monkeypatch.setitem(sys.modules, "pip", None)
    with pytest.raises(MissingBinding, match="uv pip install --python "):
        look(None, None)
