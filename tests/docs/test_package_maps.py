"""The docstring of each package is the map of its folder. These tests hold the maps to the folders.

A row of a map is a line that begins with names of modules or folders, followed by two spaces and what they hold.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SOURCE = (
    "admin",
    "catalog",
    "cli",
    "datamodel",
    "proto",
    "quorate",
    "raft",
    "router",
    "runtime",
    "services",
    "storagenode",
)
PACKAGES = [
    *(path.parent for name in SOURCE for path in sorted((ROOT / name).rglob("__init__.py"))),
    ROOT / "tests" / "simulation",
]
ROW = re.compile(r"^ *((?:[\w/]+(?:\.py|/)(?:, )?)+) {2,}\S", re.MULTILINE)
QUOTED_PATH = re.compile(r"`(\w[\w/]*(?:\.py|/))`")


def faults_of_map(folder: Path, root: Path = ROOT) -> list[str]:
    """Return what a package's docstring names in vain, and what it leaves out.

    It must name every subpackage. If it has a row for one module, it must name all modules.
    """
    text = ast.get_docstring(ast.parse((folder / "__init__.py").read_text("utf-8"))) or ""
    rows = {name for names in ROW.findall(text) for name in names.split(", ")}
    quoted = set(QUOTED_PATH.findall(text))
    package = ".".join(folder.relative_to(root).parts)

    # Prose may name a path from any folder above.
    above = [each for each in (folder, *folder.parents) if each.is_relative_to(root)]
    missing = {name for name in rows if not (folder / name).exists()}
    missing |= {name for name in quoted if not any((each / name).exists() for each in above)}

    required = {f"{path.parent.name}/" for path in folder.glob("*/__init__.py")}
    if any(name.endswith(".py") for name in rows):
        required |= {path.name for path in folder.glob("*.py") if not path.name.startswith("__")}

    def is_named(entry: str) -> bool:
        stem = entry.removesuffix("/").removesuffix(".py")
        return entry in rows or any(
            f"`{form}`" in text for form in (entry, stem, f"{package}.{stem}")
        )

    return [
        *(f"names {name}, which does not exist" for name in sorted(missing)),
        *(f"leaves out {entry}" for entry in sorted(required) if not is_named(entry)),
    ]


def test_each_map_names_what_its_folder_has_and_nothing_else():
    assert len(PACKAGES) > 100
    faults = [
        f"{folder.relative_to(ROOT)}/__init__.py {fault}"
        for folder in PACKAGES
        for fault in faults_of_map(folder)
    ]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize(
    ("text", "faults"),
    [
        ("Read `a.py` first, then `part/`.", []),
        ("Read `a.py` first.", ["leaves out part/"]),
        ("a.py  one\npart/  two", ["leaves out b.py"]),
        ("part/  one\ngone/  two", ["names gone/, which does not exist"]),
        ("Read `gone.py`, then `part/`.", ["names gone.py, which does not exist"]),
    ],
)
def test_a_map_that_has_drifted_is_noticed(tmp_path, text, faults):
    folder = tmp_path / "package"
    (folder / "part").mkdir(parents=True)
    for name in ("a.py", "b.py", "part/__init__.py"):
        (folder / name).touch()
    (folder / "__init__.py").write_text(f'"""{text}"""')
    assert faults_of_map(folder, tmp_path) == faults
