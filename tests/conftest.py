"""The cluster that tests share, where the conformance corpus runs instead of on it, and figures for the end."""

import gc
import logging
import os
import signal
from collections.abc import Callable

import pytest
from hypothesis import HealthCheck, settings

from quorate.testing import _process
from runtime.bulkheads import reloading
from tests import restore_shell
from tests.cluster.harness import running_cluster
from tests.cluster.regions import HERE, THERE, running_regions
from tests.conformance.runner import AS_ON_AWS
from tests.local.process import running_local
from tests.support import serving
from tests.support.enforcing import running_with_root_key

pytest_plugins = [
    "tests.support.not_run",
    "tests.support.workers.scheduling",
    "tests.support.workers.times",
    "tests.support.timeouts",
    "tests.support.tools",
    "tests.gates.plugin",
]

DAMAGING = (
    "tests/cluster/faults/",
    "tests/damage/",
    "tests/simulation/",
    "tests/unit/storagenode/",
)
"""Folders whose tests damage replicas on purpose, and judge the outcome by themselves."""

# A shell starts background jobs with SIGINT ignored. Commands that tests interrupt would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# Property tests share the cores with whole clusters, so how long an example takes says nothing.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("conformance", "the corpus of tests/conformance")
    group.addoption("--endpoint", default="", help="URL to run on instead of a local cluster")
    group.addoption("--local", action="store_true", help="run on `quorate local`, not on clusters")
    group.addoption("--grpc-endpoint", default="", help="host:port of its gRPC endpoint, if any")
    group.addoption("--region", default="us-east-1", help="region in ARNs and signatures")
    group.addoption("--account-id", default="000000000000", help="account in ARNs")
    group.addoption(
        "--sign", action="store_true", help="sign requests with the credentials of boto"
    )
    group.addoption("--loose", action="store_true", help="allow for the wording of newer regions")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("--endpoint"):
        restore_shell()
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


@pytest.fixture(scope="session")
def start_server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory):
    """Makes a context in which a cluster runs with the given flags, or with `--local` one process."""
    if request.config.getoption("--local"):
        return running_local
    return lambda *flags: running_cluster(tmp_path_factory.mktemp("cluster") / "data", *flags)


@pytest.fixture(scope="session")
def cluster(start_server):
    """A healthy three-zone cluster, shared: tests use tables of their own and leave it whole."""
    # The history's table would disturb the tests that count partitions and jobs.
    with start_server(*AS_ON_AWS, "--history-days", "0") as running:
        yield running


@pytest.fixture(scope="session")
def region_pair(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory):
    """Two regions that know each other, shared likewise."""
    if request.config.getoption("--local"):
        with running_local("--regions", f"{HERE},{THERE}") as local:
            yield local.regions
        return
    with running_regions(tmp_path_factory.mktemp("regions")) as running:
        yield running


@pytest.fixture(scope="session")
def enforcing():
    """`quorate local --auth enforce`, shared: tests use tables, users and roles of their own."""
    with running_with_root_key() as server:
        yield server


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keep the garbage collector off the modules and tests, which live to the end, and let it run less often."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


def pytest_runtest_setup() -> None:
    """Simulated worlds silence the log of `raft`; the next test in the process may read it."""
    logging.getLogger("raft").setLevel(logging.NOTSET)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item):
    """Every test ends by checking that all replicas have served, also those of the servers that end with it."""
    try:
        return (yield)
    finally:
        if item.nodeid.startswith(DAMAGING) or item.get_closest_marker("damages"):
            assert not [
                each for each in serving.take_alarms() if each.startswith(serving.SYNC_ALARM)
            ]
        else:
            serving.check()


@pytest.fixture(scope="session", autouse=True)
def _wait_for_reloads():
    """Keeps a loaded machine from passing for a mount that hangs."""
    reloading.PATIENCE_S = 30.0


@pytest.fixture(scope="session", autouse=True)
def _watch_public_servers():
    """Has the logs of `quorate.testing.local` watched, which that keeps to itself."""
    spawn, stop = _process._spawn, _process._stop

    def spawn_watched(flags, log):
        process = spawn(flags, log)
        serving.watch(process, log)
        return process

    def stop_watched(process):
        stop(process)
        serving.release(process)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_process, "_spawn", spawn_watched)
        patch.setattr(_process, "_stop", stop_watched)
        yield


@pytest.fixture
def tell(request: pytest.FixtureRequest) -> Callable[[str], None]:
    """Says a figure, which is shown in the end, whichever process the test ran in."""

    def say(figure: str) -> None:
        request.node.user_properties.append(("figure", figure))

    return say


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    figures = [
        text
        for outcome in ("passed", "failed")
        for report in terminalreporter.getreports(outcome)
        if report.when == "call"
        for name, text in report.user_properties
        if name == "figure"
    ]
    if figures:
        terminalreporter.section("figures")
        for text in figures:
            terminalreporter.write_line(text)
