"""The alert rules on three regions with a stretch cluster, whichever part of them a Prometheus scrapes."""

from contextlib import ExitStack

import pytest

from tests.cluster.prometheus import scraping
from tests.cluster.regions import ONE_NODE, running_stretched
from tests.conformance.tables import create_request
from tests.local.traces.queries import rules
from tests.support.keyed_tables import settled
from tests.support.strong_tables import HERE, REGIONS, make_strong
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("prometheus"), pytest.mark.timeout(900)]

TIMEOUT_S = 120
LEADS_CATALOG = 'quorate_storagenode_raft_role{group="0", role="leader"} == 1'


def holding(prometheus):
    """The pages whose conditions hold now, each with its cluster and group."""
    return {
        (rule["alert"], labels.get("cluster_id"), labels.get("group"))
        for rule in rules()
        if rule["labels"]["severity"] == "page"
        for labels in prometheus.series(rule["expr"])
    }


def test_healthy_clusters_page_nobody_and_one_does_not_hide_the_fault_of_another(tmp_path):
    with ExitStack() as stack:
        running = stack.enter_context(running_stretched(tmp_path, (*ONE_NODE, "--no-restart")))
        running.clients[HERE].create_table(**create_request("strong", "S"))
        settled(running.clients[HERE], "strong")
        make_strong(running.clients, "strong")
        region, stretch = running.regions[HERE], running.stretch
        shares = {
            name: [each for each in stretch.processes() if each["az"] == name] for name in REGIONS
        }
        parts = {
            "region": region.processes(),
            "stretch": stretch.processes(),
            "region and share": region.processes() + shares[HERE],
            **shares,
        }
        scrapers = {}
        for name, processes in parts.items():
            (folder := tmp_path / f"prometheus of {name}").mkdir()
            scrapers[name] = stack.enter_context(scraping(processes, folder))

        def is_quiet(name):
            answering = scrapers[name].series("quorate_process_role == 1")
            return len(answering) == len(parts[name]) and not holding(scrapers[name])

        for name in parts:
            wait_until(lambda n=name: is_quiet(n), TIMEOUT_S, f"no page for {name}", 1)
        for elsewhere in (LEADS_CATALOG, "quorate_admin_acts == 1"):
            assert any(not scrapers[name].series(elsewhere) for name in REGIONS)

        ours, theirs = (each.status()["cluster_id"] for each in (region, stretch))
        for name in set(REGIONS) - {HERE}:
            stretch.kill(f"storage-{name}-0")
        expected = {
            ("QuoratePartitionWithoutLeader", theirs, "0"),
            ("QuorateNoActingAdmin", theirs, None),
        }
        for name in ("stretch", "region and share", HERE):
            wait_until(lambda n=name: expected <= holding(scrapers[n]), TIMEOUT_S, name, 1)
        both = scrapers["region and share"]
        assert [each["cluster_id"] for each in both.series(LEADS_CATALOG)] == [ours]
        assert not {each[0] for each in expected} & {
            alert for alert, cluster_id, _ in holding(both) if cluster_id != theirs
        }
