"""The only tests that a green run may have left out, each with its reason.

As a pytest plugin, this module fails every other skip and expected failure, and deselects the long tests.
`python -m tests.support.not_run` prints the long tests.
"""

from fnmatch import fnmatchcase
from typing import NamedTuple

import pytest


class AllowedSkip(NamedTuple):
    """Tests whose node ID matches `tests` may skip with the message `message`. Both are shell patterns."""

    tests: str
    message: str
    reason: str
    only_with_option: str = ""


ALLOWED_SKIPS = (
    *(
        AllowedSkip(
            f"tests/conformance/test_corpus.py::test_transcript*-{transport}]",
            f"nothing here can be said over {transport}",
            "Every case of the transcript needs HTTP, over which the same test runs it.",
        )
        for transport in ("grpc", "client", "pipeline", "json-pipeline")
    ),
    AllowedSkip(
        "tests/unit/datamodel/files/test_reading.py::*",
        "amazon.ion has no wheel for this Python",
        "From Python 3.14 on it needs a compiler. On older ones these tests cannot skip.",
    ),
    AllowedSkip(
        "tests/conformance/*",
        "*",
        "Another server has no gRPC endpoint of ours, no root key that we know, and its own page borders.",
        only_with_option="endpoint",
    ),
)

LONG_TESTS = {
    "tests/conformance/test_corpus.py::test_transcript_in_a_bare_pipeline": (
        "runs the corpus twice more; another test runs it in a pipeline through the Python client"
    ),
    "tests/local/triggers/runtimes/test_node.py::test_awss_clients_with_their_compiled_part": (
        "compiles curl and AWS's runtime client for Node"
    ),
    "tests/cluster/encryption/test_key_services.py::test_long_outages": (
        "keeps a key service away for a minute, then lets it flap for ten"
    ),
    "tests/browser/test_real_clusters.py::test_many_tables_and_partitions": (
        "creates 10,000 partitions on a real cluster to time the console"
    ),
    "tests/browser/test_real_clusters.py::test_pictures": (
        "sends traffic for 15 minutes, then overwrites the pictures in docs/"
    ),
    "tests/cluster/backups/test_large_job_faults.py::test_both_jobs_end_right": (
        "breaks large jobs for minutes; other tests break small ones"
    ),
    "tests/cluster/watching/test_advice.py::test_every_command_works_when_pasted": (
        "takes two minutes on a real cluster"
    ),
    **{
        f"tests/deploy/systemd/test_three_hosts.py::{name}": "installs on three hosts once more"
        for name in (
            "test_upgrade_stops_every_process_cleanly_and_starts_the_new_installation",
            "test_the_saved_secrets_and_the_bucket_bring_the_cluster_back_on_empty_hosts",
        )
    },
    "tests/model/test_planted_bugs.py::test_is_found": "tests the model, with a run for each bug",
    **{
        f"tests/simulation/{name}/test_{name}.py::test_a_planted_bug_is_found": (
            "tests the simulator, with a run for each bug"
        )
        for name in ("blobs", "encryption", "operator", "strong", "triggers")
    },
}
"""Tests that run only when they are asked for, by `.ci/release`, `make test-long` or `--long`."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the tests that take minutes")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    long = [item for item in items if item.nodeid.partition("[")[0] in LONG_TESTS]
    for item in long:
        item.add_marker(pytest.mark.long)
    if long and not config.getoption("long"):
        config.hook.pytest_deselected(items=long)
        items[:] = [item for item in items if item not in long]


def _fail_unless_allowed(
    report: pytest.TestReport | pytest.CollectReport, config: pytest.Config
) -> None:
    if not report.skipped:
        return
    if hasattr(report, "wasxfail"):
        message = f"expected to fail: {report.wasxfail}"
    else:
        message = report.longrepr[2].removeprefix("Skipped: ")
    if not any(
        fnmatchcase(report.nodeid, allowed.tests)
        and fnmatchcase(message, allowed.message)
        and (not allowed.only_with_option or config.getoption(allowed.only_with_option, None))
        for allowed in ALLOWED_SKIPS
    ):
        vars(report).pop("wasxfail", None)  # pytest would not count the failure
        report.outcome = "failed"
        report.longrepr = f"a skip that tests/support/not_run.py does not list: {message}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    _fail_unless_allowed(report, item.config)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector: pytest.Collector):
    report = yield
    _fail_unless_allowed(report, collector.config)
    return report


if __name__ == "__main__":
    for test, reason in LONG_TESTS.items():
        print(f"not run (`make test-long`): {test} {reason}")
