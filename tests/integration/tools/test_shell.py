"""The keys and settings of the shell that starts the tests change nothing: see `tests/__init__.py`."""

import json
import os
import subprocess
import sys

import pytest

from tests import CLEARED, NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT

EXPORTED = {
    "AWS_ACCESS_KEY_ID": "AKIADUMMY",
    "AWS_SECRET_ACCESS_KEY": "dummy",
    "AWS_PROFILE": "missing",
    "QUORATE_ADMIN": "no address",
    "QUORATE_CLUSTER_TLS": "no folder",
    "OTEL_EXPORTER_OTLP_ENDPOINT": "no URL",
    "https_proxy": "no proxy",
}
SHOW = "import json, os; print(json.dumps(dict(os.environ)))"
FIND_KEY = """
import argparse, os, botocore.session, tests
from cli.connecting.connection import find_key
assert find_key(argparse.Namespace(credentials=None), os.environ, None)[0] is None
session = botocore.session.get_session()
assert (session.get_credentials(), session.get_config_variable("region")) == (None, None)
"""


@pytest.fixture
def shell(tmp_path):
    """The variables of a user who has keys in them, and in each file of the home folder."""
    key = "aws_access_key_id = AKIAFILE\naws_secret_access_key = dummy\n"
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/credentials").write_text(f"[default]\n{key}")
    (tmp_path / ".aws/config").write_text(f"[default]\nregion = eu-west-3\n{key}")
    (tmp_path / ".boto").write_text(f"[Credentials]\n{key}")
    own = {"HOME": str(tmp_path), "QUORATE_TEST_TOOLS": str(tmp_path), "LC_ALL": "C.UTF-8"}
    return {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true", **own, **EXPORTED}


def python(shell, *arguments):
    done = subprocess.run(
        [sys.executable, *arguments], cwd=ROOT, env=shell, capture_output=True, text=True, check=False
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_simulators_seed_passes(shell):
    python(shell, "-m", "tests.simulation", "erasures", "--seeds", "1:2")


def test_a_commands_tests_pass(shell, tmp_path):
    tests = "tests/unit/cli/test_operators_slips.py"
    python(
        shell,
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
        f"--basetemp={tmp_path / 'temp'}",
        tests,
    )


def test_neither_the_product_nor_botocore_finds_a_key(shell):
    python(shell, "-c", FIND_KEY)


def test_only_the_tests_own_variables_stay_and_pip_keeps_its_proxy(shell):
    left = json.loads(python(shell, "-c", f"import tests; {SHOW}"))
    assert not left.keys() & EXPORTED.keys()
    assert NO_AWS_ACCOUNT.items() <= left.items()
    assert not left["XDG_STATE_HOME"].startswith(shell["HOME"])
    assert (left["QUORATE_TEST_TOOLS"], left["PIP_PROXY"]) == (shell["HOME"], "no proxy")


def test_a_child_keeps_what_a_test_has_set_for_it():
    left = json.loads(python(os.environ | EXPORTED, "-c", f"import tests; {SHOW}"))
    assert EXPORTED.items() <= left.items()


def test_a_run_against_the_users_cluster_gets_all_back(shell):
    left = json.loads(python(shell, "-c", f"import tests; tests.restore_shell(); {SHOW}"))
    assert shell.items() <= left.items()
    assert not left.keys() & {"AWS_CONFIG_FILE", "XDG_STATE_HOME", "PIP_PROXY"}
    assert CLEARED in left, "so its children keep them too"
