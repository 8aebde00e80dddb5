"""Counts what one request takes in each process of a simulated cluster, so that its cost cannot creep up.

Calls are those of named Python functions of the product and of pysyncobj; comprehensions are left out, because
releases of Python differ in them. The simulator has its own HTTP, log files and engine, so those are not counted.
Each count is the first decile of many requests, which leaves out the timers that fire beside some of them.

If a change raises a count on purpose, measure it with `python -m tests.bench features`, and then edit its budget.
"""

import sys
from collections import Counter
from typing import NamedTuple

import pytest

from proto.wire.link import TcpLink
from raft.group import Settings
from raft.node_log import NodeLog
from tests.simulation.clusters import processes
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, place

PACKAGES = {
    "catalog",
    "datamodel",
    "proto",
    "pysyncobj",
    "raft",
    "router",
    "runtime",
    "services",
    "storagenode",
}
EVENTS = {
    TcpLink.send.__code__: "messages",
    TcpLink.send_now.__code__: "messages",
    NodeLog.sync.__code__: "syncs",
}
REQUESTS = 100
SLOW_SYNC_S = 0.006
"""So long that both followers get each entry by itself. They apply entries in batches, which are left out."""
QUICK_SYNC_S = 0.0002
"""Short enough that one follower gets entries in batches. The counts leave out batches and their applying."""
TOLERANCE = 0.03
"""Of calls. It holds in both directions, so that a saving lowers the budget too."""


class Cost(NamedTuple):
    calls: int
    messages: int
    syncs: int


MEMBERS = {
    "PutItem": {"TableName": "counters", "Item": {"pk": {"S": "a"}, "text": {"S": "x" * 100}}},
    "GetItem": place("a") | {"ConsistentRead": True},
}
ROLES = ("router", "leader", "followers")
BUDGETS = {
    ("PutItem", SLOW_SYNC_S): (Cost(49, 1, 0), Cost(315, 3, 1), Cost(182, 2, 2)),
    ("PutItem", QUICK_SYNC_S): (Cost(49, 1, 0), Cost(267, 2, 1), Cost(89, 1, 1)),
    ("GetItem", SLOW_SYNC_S): (Cost(43, 1, 0), Cost(25, 1, 0), Cost(0, 0, 0)),
}


def decile(counts):
    return sorted(counts)[REQUESTS // 10]


def count_request(counters, operation):
    """Send one request, and return the counts by role and kind until its reply."""
    roles = dict.fromkeys(counters.cluster.nodes, "followers")
    roles |= {counters.router: "router", counters.leader("a")[0]: "leader"}
    counts = Counter()

    def count(frame, event, _):
        code, package = frame.f_code, frame.f_globals.get("__name__", "").partition(".")[0]
        if event == "call" and package in PACKAGES and not code.co_name.startswith("<"):
            role = roles.get(counters.world.process)
            counts.update([(role, "calls"), (role, EVENTS.get(code))])

    sys.setprofile(count)
    try:
        assert counters.call(operation, MEMBERS[operation])[0] == 200
    finally:
        sys.setprofile(None)
    return counts


@pytest.mark.parametrize(("operation", "sync_s"), BUDGETS)
def test_a_lone_request_keeps_to_its_budget(tmp_path, monkeypatch, operation, sync_s):
    monkeypatch.setattr(processes, "SETTINGS", Settings())
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        for node in cluster.nodes:
            node.disk_delay = lambda: sync_s
        counters = Counters(world, cluster)
        counted = [count_request(counters, operation) for _ in range(REQUESTS)]
    costs = {
        role: Cost(*(decile(each[role, kind] for each in counted) for kind in Cost._fields))
        for role in ROLES
    }
    for role, budget in zip(ROLES, BUDGETS[operation, sync_s], strict=True):
        assert costs[role] == pytest.approx(tuple(budget), rel=TOLERANCE), f"{role} in {costs}"
