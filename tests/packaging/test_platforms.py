"""On each supported Python and platform, Quorate's dependencies install without a compiler."""

import runpy
import subprocess
import sys
import tomllib

import pytest

from runtime.process.leveldb_binding import SOURCE_RELEASE
from tests.cluster.harness import ROOT
from tests.packaging.requirements import (
    BUILD,
    PLATFORMS,
    PROJECT,
    PYTHONS,
    Platform,
    bindings,
    oldest_allowed,
    required,
)

PURE_SOURCE = {"pysyncobj"}
"""Published as source only, and written in Python alone. `make pythons` installs it without a compiler."""
UNIX = [platform for platform in PLATFORMS if platform.system != "win32"]


def without_wheels(requirements: list[str], python: str, platform: Platform) -> set[str]:
    """The packages that pip would have to build there.

    Source releases stay allowed: pip takes the newest release even if only an older one has a wheel.
    """
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--format", "pylock.toml"]
    command += ["--python", sys.executable, "--python-version", python]
    command += ["--python-platform", platform.target, "--no-config"]
    text = "\n".join(requirements)
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    packages = tomllib.loads(done.stdout)["packages"]
    assert packages
    return {package["name"] for package in packages if not package.get("wheels")}


@pytest.mark.parametrize("platform", PLATFORMS, ids=lambda platform: platform.target)
@pytest.mark.parametrize("python", PYTHONS)
def test_dependencies_and_build_tools_resolve_to_wheels(python, platform):
    assert without_wheels(PROJECT["dependencies"], python, platform) <= PURE_SOURCE
    assert not without_wheels(BUILD, python, platform)


@pytest.mark.parametrize("platform", UNIX, ids=lambda platform: platform.target)
@pytest.mark.parametrize("python", ["3.13", "3.14"])
def test_developers_tools_resolve_to_wheels(python, platform):
    wanted = [*BUILD, *PROJECT["dependencies"], *PROJECT["optional-dependencies"]["dev"]]
    assert without_wheels(wanted, python, platform) <= PURE_SOURCE


@pytest.mark.parametrize("python", [PYTHONS[0], PYTHONS[-1]])
def test_the_extra_sql_resolves_to_wheels(python):
    assert not without_wheels(PROJECT["optional-dependencies"]["sql"], python, PLATFORMS[0])


@pytest.mark.parametrize("python", PYTHONS)
def test_the_generator_is_the_oldest_grpcio_allowed(python):
    (generator,) = (each for each in required(BUILD, python) if each.name == "grpcio-tools")
    assert str(generator.specifier) == f"=={oldest_allowed('grpcio', python)}"


def test_plyvel_is_its_authors_where_that_has_wheels_and_never_comes_twice():
    for platform in PLATFORMS:
        for python in PYTHONS:
            found = bindings(python, platform)
            has_own_wheel = platform[:2] == ("linux", "x86_64") and python in ("3.11", "3.12")
            assert found == ["plyvel"] if has_own_wheel else found in ([], ["plyvel-next"])


@pytest.mark.parametrize("platform", UNIX, ids=lambda platform: platform.target)
def test_make_knows_which_pythons_bring_plyvel(platform):
    preferred = runpy.run_path(str(ROOT / "deploy" / "choose_python.py"))["versions_with_plyvel"]
    names = [f"3.{minor}" for _, minor in preferred(platform.system, platform.machine)]
    assert names == [python for python in PYTHONS if bindings(python, platform)]
    assert {"3.13", "3.14"} <= set(names)


def test_one_release_of_plyvel_is_pinned_everywhere():
    assert PROJECT["optional-dependencies"]["plyvel"] == [SOURCE_RELEASE]
    assert any(text.startswith(f"{SOURCE_RELEASE};") for text in PROJECT["dependencies"])
