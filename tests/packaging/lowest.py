"""Run a few tests with the lowest version of each dependency that pyproject.toml allows.

`.ci/release packages` runs this on the oldest Python, for which all those versions have wheels. The source tree
runs as it is, so its generated code must exist. Exit status 0: the tests passed.
"""

import subprocess
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path

from tests.cluster.harness import ROOT
from tests.packaging.installation import plain_environment
from tests.packaging.pythons import run_pytest, step
from tests.packaging.requirements import PROJECT

TOOLS = ("hypothesis", "pytest", "pytest-timeout", "pytest-xdist")
"""What the tests themselves need. These get the versions of the running environment."""
EXTRAS = PROJECT["optional-dependencies"]
TESTS = (
    # botocore must find roles and single sign-on.
    "tests/integration/moving/test_credentials.py",
    # httptools must refuse malformed headers.
    "tests/unit/router/transports/test_http_server.py::test_what_is_no_http",
    # msgspec's errors must be a ValueError.
    "tests/local/triggers/test_delivery.py::test_the_answers_of_lambdas_emulator",
    "tests/unit/router/items/test_statements.py",
    # shtab must take choices that are no list.
    "tests/integration/cli/test_completion.py",
    # PyJWT must take a JSON Web Key as a key.
    "tests/unit/router/iam/test_web_tokens.py",
    # LevelDB, encryption and numpy.
    "tests/local/replicas/test_failures.py",
)
TESTS_OF_EXTRAS = {
    "kafka": "tests/local/triggers/test_destinations.py",
    "sql": "tests/integration/cli/analytics/test_read_columns.py",
}
"""These extras are installed last, with `aws`, which raises the lowest version of botocore."""
CORPUS = "get_item/ or imports/ or execute_statement/selects"
"""The part of the corpus that runs on a real cluster, over HTTP and gRPC, as an expression for pytest's `-k`."""


def main() -> None:
    """Install the lowest versions into a temporary environment, and run the tests there."""
    uv = [sys.executable, "-m", "uv", "--quiet"]
    tools = [f"{name}=={version(name)}" for name in TOOLS]
    # The extra `functions` brings boto3, which tests need, and which must fit the lowest botocore.
    wanted = [*PROJECT["dependencies"], *EXTRAS["functions"], *tools]
    with tempfile.TemporaryDirectory(prefix="quorate-lowest-") as folder:
        python = str(Path(folder) / "bin" / "python")
        with step("installing the lowest versions"):
            subprocess.run([*uv, "venv", "--python", sys.executable, folder], check=True)
            install = ["pip", "install", "--python", python, "--resolution", "lowest-direct"]
            subprocess.run([*uv, *install, *wanted], check=True)
        variables = plain_environment(PYTHONPATH=str(ROOT))
        with step("tests that depend on a library's behaviour"):
            run_pytest(python, *TESTS, cwd=ROOT, variables=variables)
        with step("a part of the corpus on a cluster"):
            run_pytest(
                python,
                "tests/conformance/test_corpus.py",
                "-k",
                CORPUS,
                cwd=ROOT,
                variables=variables,
            )
        with step("the extras"):
            extras = [each for name in ("aws", *TESTS_OF_EXTRAS) for each in EXTRAS[name]]
            subprocess.run([*uv, *install, *wanted, *extras], check=True)
            run_pytest(python, *TESTS_OF_EXTRAS.values(), cwd=ROOT, variables=variables)
            login = [python, "-m", "tests.packaging.login_profile"]
            subprocess.run(login, cwd=ROOT, env=variables, check=True)


if __name__ == "__main__":
    main()
