"""Three regions and their stretch cluster, shared by the tests of a module."""

import pytest

from tests.cluster.regions import running_stretched


@pytest.fixture(scope="module")
def stretched(tmp_path_factory, _without_history):
    """Dead processes are started again. To break things for good, use `running_stretched` with `--no-restart`."""
    with running_stretched(tmp_path_factory.mktemp("regions")) as running:
        yield running
