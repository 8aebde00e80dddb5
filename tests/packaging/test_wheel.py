"""The wheel takes one name, and its command works where a project has folders named like the cluster's packages."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from quorate import __version__
from tests.cluster.harness import ROOT
from tests.packaging.installation import (
    TAKEN,
    Command,
    build,
    copy_source,
    do_main_job,
    make_project,
    plain_environment,
)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("wheel")
    build(copy_source(folder / "source"), folder, "--wheel")
    (built,) = folder.glob("*.whl")
    return built


def test_wheel_takes_one_name(wheel):
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
        top_level = archive.read(f"quorate-{__version__}.dist-info/top_level.txt").decode().split()
    outside = {name for name in names if name.split("/")[0] != "quorate"}
    information = {name for name in outside if name.startswith(f"quorate-{__version__}.dist-info/")}
    assert outside == information
    assert top_level == ["quorate"]


def test_wheel_holds_every_module_and_data_file_of_the_cluster(wheel):
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
    for package in TAKEN:
        for path in (ROOT / package).rglob("*"):
            is_data = path.name == "py.typed" or (
                path.is_file() and "static" in path.relative_to(ROOT).parts
            )
            if path.suffix in (".py", ".json", ".proto") or is_data:
                assert f"quorate/_server/{path.relative_to(ROOT)}" in names


def test_command_works_in_a_project_with_folders_of_the_same_names(wheel, tmp_path):
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path / "site")
    project = make_project(tmp_path / "project")
    # Both are on the path, as an environment's packages and a project are; what is first must not matter.
    environment = plain_environment(PYTHONPATH=f"{project}:{tmp_path / 'site'}")
    command = [sys.executable, "-m", "quorate"]
    do_main_job(Command([*command, "up"], command, environment), project)


def test_client_brings_nothing_of_the_cluster(wheel, tmp_path):
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path / "site")
    code = """
import sys
import quorate
assert not {"grpc", "google.protobuf"} & set(sys.modules), "the package itself needs nothing"
import quorate.client, quorate.dynamodb_pb2_grpc
for name in ("plyvel", "pysyncobj", "msgspec", "uvloop", "httptools", "prometheus_client", "admin", "proto"):
    assert name not in sys.modules, name
assert quorate.__file__.startswith(sys.argv[1])
"""
    site = str(tmp_path / "site")
    command = [sys.executable, "-c", code, site]
    subprocess.run(command, cwd=tmp_path, env=plain_environment(PYTHONPATH=site), check=True)


def test_pytest_finds_the_fixtures_and_pays_only_when_they_are_used(wheel, tmp_path):
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path / "site")
    project = make_project(tmp_path / "project")
    (project / "test_it.py").write_text("""
import os, sys

def test_before():
    assert "/site/" in sys.modules["quorate.pytest_plugin"].__file__
    assert not {"quorate.testing", "boto3"} & set(sys.modules)

def test_during(quorate_endpoint):
    assert os.environ["AWS_ENDPOINT_URL_DYNAMODB"] == quorate_endpoint

def test_after():
    assert os.environ["AWS_ENDPOINT_URL_DYNAMODB"] == "mine"
""")
    environment = plain_environment(
        PYTHONPATH=str(tmp_path / "site"), AWS_ENDPOINT_URL_DYNAMODB="mine"
    )
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=project, env=environment, check=True)
