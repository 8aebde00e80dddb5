"""The overview beside `quorate status`, its findings, and nodes that do not answer."""

import asyncio
import random
import shlex
from dataclasses import replace
from types import SimpleNamespace

from msgspec import json

from admin.control.console import survey
from admin.control.console.overview import overview_of
from admin.control.console.survey import Surveyor, survey_of
from admin.control.node_reports import KnownReplicas
from catalog.rows import PartitionRow
from datamodel.items.key_encoding import table_range
from proto.admin_pb2 import ReplicaVerdict
from runtime.process.own_address import own_address
from tests.support.catalog_views import view_with
from tests.unit.admin.fakes import NODES, catalog_replicas
from tests.unit.admin.test_cluster_status import PARTITIONS, REPORTS, ROWS, TABLE, report, status


def known(said):
    replicas = KnownReplicas()
    replicas.take(said)
    return replicas


def summaries(reports):
    return {
        n: said if isinstance(said, str) else known(said).summary() for n, said in reports.items()
    }


def overview(reports, rows=ROWS, is_catalog_current=True, verdicts=()):
    view = view_with(rows)
    found = survey_of(view, summaries(reports), [replica.node_id for replica in catalog_replicas()])
    return overview_of(
        view,
        found,
        is_catalog_current=is_catalog_current,
        cluster_id="c",
        now_ms=1,
        verdicts=verdicts,
    )


def titles(reports, **options):
    return [(each.level, each.title) for each in overview(reports, **options)["findings"]]


def test_it_agrees_with_the_status_and_explains_all_ill_health():
    chance, healths = random.Random(1), set()
    for _ in range(200):
        reports = {}
        for node in NODES:
            groups = [group for group in range(3) if chance.random() < 0.95]
            said = report(node, [group for group in groups if chance.random() < 0.5], groups)
            for replica in said.replicas:
                replica.term, replica.item_count = chance.randrange(3), chance.randrange(100)
                replica.role = "failed" if chance.random() < 0.03 else replica.role
            reports[node.node_id] = said if chance.random() < 0.95 else "no answer"
        found, expected = overview(reports), status(reports)
        assert found["is_healthy"] == expected.is_healthy == (not found["findings"])
        is_known = all(each.leader_node_id for each in expected.partitions if each.group)
        assert found["totals"]["item_count"] == (
            expected.tables[0].item_count if is_known else None
        )
        assert [node["leaders"] for node in found["nodes"]] == [n.leaders for n in expected.nodes]
        healths.add(found["is_healthy"])
    assert healths == {True, False}


def test_replicas_of_global_tables_are_findings_unless_they_are_up_to_date():
    states = {"a": "up to date", "b": "repairing", "c": "failed"}
    verdicts = [
        ReplicaVerdict(table_name="t", region=name, state=each) for name, each in states.items()
    ]
    assert titles(REPORTS, verdicts=verdicts) == [
        ("warn", "The replica of t in c is out of service"),
        ("info", "The replica of t in b is not known to be current"),
    ]


def test_a_summary_follows_partial_answers_and_an_older_one_stays_as_it_was():
    replicas = known(report(NODES[0], leads=(1,)))
    before = replicas.summary()
    change = report(NODES[0], (), (1,))
    change.is_partial, change.closed[:] = True, [2]
    replicas.take(change)
    assert replicas.summary() == known(replicas.report()).summary()
    assert (before.leaders, set(before.replicas)) == (1, {0, 1, 2})
    assert (replicas.summary().leaders, set(replicas.summary().replicas)) == (0, {0, 1})


def test_the_worst_comes_first():
    away = REPORTS | {NODES[1].node_id: "no answer"}
    assert titles(away, is_catalog_current=False) == [
        ("bad", "The catalog does not answer"),
        ("bad", "1 partition has no leader"),
        ("warn", f"{NODES[1].name} in {NODES[1].az} does not answer"),
    ]


def test_a_full_disk_a_busy_node_and_a_refusing_partition():
    strained = report(NODES[1], leads=(2,))
    strained.busy, strained.free_bytes, strained.replicas[2].refused_writes_s = 0.9, 5 << 20, 12
    assert [title for _, title in titles(REPORTS | {NODES[1].node_id: strained})] == [
        f"The disk of {NODES[1].name} is nearly full",
        f"{NODES[1].name} is 90% busy",
        "A partition of orders refuses 12.0 requests a second",
    ]


def test_a_name_stays_one_word_of_a_command():
    odd = replace(NODES[2], name="a b; $(c)")
    rows = [odd if row is NODES[2] else row for row in ROWS]
    (finding,) = overview(REPORTS | {odd.node_id: "no answer"}, rows)["findings"]
    assert shlex.split(finding.command) == ["quorate", "decommission", odd.name]


def test_the_answer_does_not_grow_with_the_tables():
    rows = list(ROWS)
    for number in range(1000, 1500):
        rows.append(replace(TABLE, name=f"table-{number}", table_id=number))
        rows.append(PartitionRow(number, number, *table_range(number), 1, PARTITIONS[0].replicas))
    found = overview(REPORTS, rows)
    assert found["tables"] == 501
    assert found["findings"][0].title == "500 partitions have no leader"
    assert len(json.encode(found)) < 4000


def test_viewers_share_a_survey_which_does_not_wait_for_a_silent_node(monkeypatch):
    monkeypatch.setattr(survey, "SUSPECT_WAIT_S", 0.01)
    silent = NODES[2].node_id

    async def run():
        asked, now, wakes = [], [0.0], asyncio.Event()

        async def ask(node):
            asked.append(node.node_id)
            if node.node_id == silent:
                await wakes.wait()
            return known(REPORTS[node.node_id])

        surveyor = Surveyor(
            SimpleNamespace(view=view_with(ROWS)),
            SimpleNamespace(replicas=lambda _: catalog_replicas()),
            SimpleNamespace(catch_up=ask),
            lambda node_id: 30.0 * (node_id == silent),
            lambda: now[0],
        )
        first, second = await asyncio.gather(surveyor.survey(), surveyor.survey())
        assert first is second
        assert first.reports[silent] == "no answer"
        now[0] += survey.FRESH_S
        await surveyor.survey()
        assert (len(asked), asked.count(silent)) == (5, 1)
        now[0] += survey.FRESH_S
        wakes.set()
        assert (await surveyor.survey()).reports == summaries(REPORTS)

    asyncio.run(run())


def test_an_admin_on_every_interface_tells_the_one_that_leads_to_the_nodes():
    assert asyncio.run(own_address("0.0.0.0:0", 7, ["", "127.0.0.1:1"])) == "127.0.0.1:7"
    assert asyncio.run(own_address("admin-0:0", 7, [])) == "admin-0:7"
    assert asyncio.run(own_address(":7", 7, [])) == ""
