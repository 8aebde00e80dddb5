"""All tests and test programs. Importing this package takes the shell's keys and settings out of the environment.

That happens once, in the first process. Its children inherit the result, with whatever a test has set for them.
`tests/gates` runs on a bare Python, so this module imports only the standard library.
"""

import atexit
import os
import shutil
import sys
import tempfile

CLEARED = "TEST_SHELL_IS_CLEARED"
"""The variable that tells a child to leave its environment alone."""

NO_AWS_ACCOUNT = {
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
    "BOTO_CONFIG": os.devnull,
}
"""Keeps the product and the SDKs from the user's files and from the metadata address.

HOME stays, since git, pip, browsers and container engines need theirs.
"""

_PREFIXES = ("AWS_", "AMAZON_", "BOTO_", "BOTOCORE_", "QUORATE_", "OTEL_", "GRPC_")
_NAMES = (
    *("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "NO_GRPC_PROXY", "REQUESTS_CA_BUNDLE"),
    *("NO_COLOR", "FORCE_COLOR", "XDG_STATE_HOME", "_X_AMZN_TRACE_ID"),
)
_OF_THE_TESTS = ("QUORATE_TEST_", "QUORATE_HIDDEN_SEEDS")
_FOR_INSTALLERS = {
    "HTTPS_PROXY": ("PIP_PROXY", "npm_config_https_proxy"),
    "NO_PROXY": ("npm_config_noproxy",),
    "REQUESTS_CA_BUNDLE": ("PIP_CERT",),
}
"""Some tests install packages, so pip and npm keep their way to a registry, under their own names."""
_RUNNERS = ("tests.gates", "tests.gates.changed")
"""These programs only download tools and start others, each of which clears its own environment."""

_replaced: dict[str, str | None] = {}


def restore_shell() -> None:
    """Put the shell's variables back, for a run against an endpoint or a cluster of the user's."""
    for name, value in _replaced.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
    _replaced.clear()


def _clear_shell() -> None:
    state = os.path.join(tempfile.gettempdir(), f"quorate-test-state-{os.urandom(8).hex()}")
    atexit.register(shutil.rmtree, state, ignore_errors=True)  # if a command has made it
    given = NO_AWS_ACCOUNT | {"XDG_STATE_HOME": state}
    for name in list(os.environ):
        upper = name.upper()
        if (upper.startswith(_PREFIXES) or upper in _NAMES) and not name.startswith(_OF_THE_TESTS):
            value = _replaced[name] = os.environ.pop(name)
            given |= {own: os.environ.get(own, value) for own in _FOR_INSTALLERS.get(upper, ())}
    for name in given:
        _replaced.setdefault(name, os.environ.get(name))
    os.environ.update(given | {CLEARED: "1"})


def _program() -> str:
    """Return the module that `python -m` runs; `sys.argv` does not name it while its package is imported."""
    return sys.orig_argv[-len(sys.argv)] if sys.argv[:1] == ["-m"] else ""


if CLEARED not in os.environ and _program() not in _RUNNERS:
    _clear_shell()
