"""A leader's wrong record, which a rebuilt replica has copied, does not win a scrub."""

from datamodel.items.stored_items import open_record, pack_record, record_size, record_timestamp
from storagenode.engines.engine import data_range
from tests.simulation.clusters import copies
from tests.simulation.parts import spawn
from tests.simulation.scenes.clocks.site import shop
from tests.simulation.scenes.clocks.test_deletion_pause import boot
from tests.support.stored_bytes import record_log_index

TABLE = "ledger"


def held(site):
    table_id = site.id_of(TABLE)
    return {n: r for n in site.nodes for r in n.replicas.values() if r.table_id == table_id}


def leader_of(site):
    return next((node for node, each in held(site).items() if each.status.is_leading), None)


def record_on(site, node):
    replica = held(site)[node]
    return next(node.product.core.engine.iterate(*data_range(replica.start, replica.end)))


def falsify(site, node):
    key, right = record_on(site, node)
    header = record_size(right), record_timestamp(right), record_log_index(right)
    wrong = pack_record(open_record(right).replace(b"right", b"wrong"), *header)
    node.post(
        lambda: node.product.core.spawn(node.product.core.engine.write_durably([(key, wrong)]))
    )
    site.world.has_broken_disks = True
    site.wait(1.0)


def values(site):
    return [
        "wrong" if b"wrong" in open_record(record_on(site, node)[1]) else "right"
        for node in site.nodes
    ]


def rebuild(site, node):
    node.end(machine=True)
    node.machine.wipe()
    node.restart()
    site.until(lambda: node not in held(site) or not held(site)[node].item_count, "not-rebuilt")
    site.wait(10.0)


def scrub(site):
    site.until(lambda: leader_of(site) is None, "no-leader")
    leader = leader_of(site)
    group = held(site)[leader].group_id
    tasks = spawn(leader, lambda: leader.product._repair.scrubber.why_suspect(group))
    site.wait(10.0)
    return tasks[0].result()


def ledger(site):
    copies.create(site.cluster, TABLE)
    site.call("PutItem", TableName=TABLE, Item={"pk": {"S": "a"}, "value": {"S": "right"}})
    site.wait(2.0)
    return sorted(site.nodes, key=lambda node: node is not leader_of(site))


def test_the_right_replica_outlasts_scrubs_and_restarts():
    with shop() as site:
        leader, copy, third = ledger(site)
        falsify(site, leader)
        rebuild(site, copy)
        expected = ["right" if node is third else "wrong" for node in site.nodes]
        assert values(site) == expected, "the copy has the wrong record"
        for _ in range(2):
            assert "no majority" in scrub(site)
            assert values(site) == expected
            boot(site.nodes)
            site.wait(5.0)


def test_a_copy_that_has_passed_a_scrub_outvotes_a_wrong_replica_also_after_a_restart():
    with shop() as site:
        _, copy, third = ledger(site)
        rebuild(site, copy)
        assert not scrub(site)
        site.wait(60.0)
        boot(site.nodes)
        site.wait(5.0)
        falsify(site, third)
        assert values(site).count("wrong") == 1
        scrub(site)
        assert values(site) == ["right"] * 3
