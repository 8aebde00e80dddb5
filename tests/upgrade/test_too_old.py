"""An operator skips the previous release, and replaces one storage node of a running cluster of an older one."""

import re

import pytest

from proto.wire.releases import TOO_OLD
from runtime.time_bounds import STOP_S
from tests.upgrade.regions import A, Region, linked, until
from tests.upgrade.releases import FIRST_CANDIDATE, SECOND_CANDIDATE, check_out


@pytest.mark.timeout(600)
@pytest.mark.parametrize("commit", [FIRST_CANDIDATE, SECOND_CANDIDATE])
def test_it_refuses_the_others_with_advice_that_loses_nothing(tmp_path, commit):
    check_out(commit, old := tmp_path / "old")
    with linked(Region(tmp_path, A, old, "--storage-nodes=3")) as (cluster,):
        cluster.create("orders", {"before": 1})
        cluster.terminate(name := "storage-az1-0", STOP_S)
        cluster.restart(name)

        def refused():
            advice = rf"refused the \S+ (\S+): {re.escape(TOO_OLD)}"
            return set(re.findall(advice, cluster.log_path.read_text()))

        until(lambda: refused() >= {"router-0", "storage-az2-0", "storage-az3-0"}, "the refusals")
        assert "Stop all processes" in TOO_OLD
        cluster.write("orders", {"meanwhile": 2})
        cluster.upgrade_at_once()
        assert cluster.items("orders") == {"before": 1, "meanwhile": 2}
