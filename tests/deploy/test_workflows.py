"""The GitHub workflows, as far as they can be checked without GitHub."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from quorate import __version__
from tests.gates.parts import GATE
from tests.packaging.requirements import PYTHONS

ROOT = Path(__file__).resolve().parents[2]
FILES = sorted((ROOT / ".github" / "workflows").iterdir())
WORKFLOWS = {path.stem: yaml.safe_load(path.read_text()) for path in FILES}
RELEASE = WORKFLOWS["release"]["jobs"]


def run_step(job: str, step_id: str, cwd: Path, **variables: str) -> subprocess.CompletedProcess:
    (step,) = (each for each in RELEASE[job]["steps"] if each.get("id") == step_id)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    return subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", step["run"]],
        cwd=cwd,
        env={"PATH": path, "HOME": str(cwd), **variables},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.needs("actionlint", "shellcheck")
def test_actionlint_and_shellcheck_find_nothing():
    example = ROOT / "docs/examples/containers/github-actions.yml"
    scripts = [
        ROOT / "deploy/systemd" / name
        for name in ("install", "numbered", "quorate-generator", "wait-for-time")
    ]
    scripts += [
        ROOT / name
        for name in ("tests/deploy/systemd/host", ".ci/run", ".ci/release", ".ci/changed")
    ]
    for command in (["actionlint", *FILES, example], ["shellcheck", *scripts]):
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("kind", "name", "is_taken"),
    [
        ("tag", f"v{__version__}", True),
        ("tag", f"v{__version__}1", False),
        ("tag", "v0.0.1", False),
        ("branch", "main", True),
    ],
)
def test_tag_must_be_the_version(kind, name, is_taken, tmp_path):
    output = tmp_path / "output"
    output.touch()
    reference = {"GITHUB_REF_TYPE": kind, "GITHUB_REF_NAME": name}
    done = run_step("version", "version", ROOT, GITHUB_OUTPUT=str(output), **reference)
    assert (done.returncode == 0) == is_taken, done.stderr
    assert output.read_text() == (f"version={__version__}\n" if is_taken else "")


@pytest.mark.needs("helm")
@pytest.mark.parametrize(("version", "of_chart"), [("1.0.0", "1.0.0"), ("1.0.0rc1", "1.0.0-rc.1")])
def test_chart_is_packaged_with_the_image_of_its_release(version, of_chart, tmp_path):
    chart = shutil.copytree(ROOT / "deploy/helm", tmp_path / "deploy/helm") / "quorate/Chart.yaml"
    versions = {"version": of_chart, "appVersion": version}
    chart.write_text(yaml.safe_dump(yaml.safe_load(chart.read_text()) | versions))
    done = run_step("chart", "package", tmp_path, VERSION=version)
    assert done.returncode == 0, done.stdout + done.stderr
    (package,) = (tmp_path / "chart").iterdir()
    manifests = subprocess.check_output(
        ["helm", "template", package, "--set=s3.backupStore=none"], text=True
    )
    assert set(re.findall(r"image: (\S+)", manifests)) == {f"quorate:{version}"}


@pytest.mark.parametrize(("tag", "flag"), [("v1.0.0", "false"), ("v1.0.0rc1", "true")])
def test_only_a_candidate_is_published_as_a_prerelease(tag, flag, tmp_path):
    (tmp_path / "quorate.whl").touch()
    (fake := tmp_path / "fake").write_text('gh() { echo "$@"; }')
    done = run_step("release", "publish", tmp_path, GITHUB_REF_NAME=tag, BASH_ENV=str(fake))
    assert f"--prerelease={flag}" in done.stdout.split(), done.stderr


def test_wheel_is_tried_on_every_python_that_the_project_allows():
    assert RELEASE["wheel"]["strategy"]["matrix"]["python"] == PYTHONS


def test_nights_and_releases_run_every_part_of_the_release_gate():
    job = WORKFLOWS["nightly"]["jobs"]["parts"]
    assert job["with"]["command"] == ".ci/release ${{ matrix.parts }}"
    assert sorted(" ".join(job["strategy"]["matrix"]["parts"]).split()) == sorted(GATE)
    assert RELEASE["nightly"]["uses"].endswith("/nightly.yml")


def test_make_targets_exist():
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    used = re.findall(r"run: make ([a-z-]+)", "".join(path.read_text() for path in FILES))
    assert used
    assert set(used) <= set(targets)


def test_only_publishing_may_write_and_it_runs_no_code_but_that_of_github_and_pypi():
    assert all(each["permissions"] == {"contents": "read"} for each in WORKFLOWS.values())
    jobs = {name: job for each in WORKFLOWS.values() for name, job in each["jobs"].items()}
    writers = {name: job["permissions"] for name, job in jobs.items() if "permissions" in job}
    assert writers == {
        "release": {"contents": "write"},
        "registry": {"packages": "write"},
        "pypi": {"id-token": "write"},
    }
    used = {step["uses"] for name in writers for step in jobs[name]["steps"] if "uses" in step}
    assert {each.partition("@")[0] for each in used} == {
        "actions/download-artifact",
        "pypa/gh-action-pypi-publish",
    }


def test_publishing_waits_for_a_tag_and_for_all_other_jobs():
    assert RELEASE["release"]["if"] == "github.ref_type == 'tag'"
    assert set(RELEASE["release"]["needs"]) == set(RELEASE) - {
        "version",
        "release",
        "registry",
        "pypi",
    }
    assert RELEASE["ci"]["needs"] == "version"
    assert "release" in RELEASE["registry"]["needs"]
    assert RELEASE["pypi"]["needs"] == "release"


def test_nothing_goes_to_pypi_or_a_registry_until_the_owner_says_so():
    assert RELEASE["pypi"]["if"] == "vars.PYPI == 'true'"
    assert RELEASE["registry"]["if"] == "vars.REGISTRY != ''"
