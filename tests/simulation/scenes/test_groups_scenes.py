"""Shared groups without random faults: they follow load, isolate a damaged partition, and go idle."""

from datamodel.errors import Corruption
from storagenode.groups.generations import ALONE, generation_of, slot_of
from tests.simulation.clusters.workload import staged
from tests.simulation.groups.play import FIRST_PARTITION, Run

PARTITIONS = list(range(FIRST_PARTITION, FIRST_PARTITION + 4))


def scene(play):
    """A test of `play(run, leader)`, with four partitions that have come together."""

    def test():
        def stage(*parts):
            run = Run(*parts, count=len(PARTITIONS))
            run.begin()
            until(run, run.are_together)
            run.world.run(run.world.now + 1.5)
            (leader,) = (n for n in run.nodes if n.replicas[FIRST_PARTITION].status.is_leading)
            play(run, leader)

        staged(1, stage)

    return test


def until(run, condition, seconds=30.0):
    assert run.world.run(run.world.now + seconds, condition)


def slots(node):
    logs = node.product.node.groups.logs
    return [0 if logs[p].home is None else logs[p].home.slot for p in PARTITIONS]


def set_load(node, busy, units):
    """The node's loop uses that share of a core, for so many write units in each partition."""
    grouping = node.product.node.groups.grouping
    grouping.cpu_seconds = lambda: busy * node.now()
    grouping._measured = None
    grouping.units_of = lambda log: units[log.group_id - FIRST_PARTITION]


@scene
def test_a_full_leader_divides_its_group_and_calm_brings_it_together_again(run, leader):
    for partition in PARTITIONS:
        run.writers.begin(partition, 0.3, 5)
    set_load(leader, 0.6, [900] * 4)
    run.world.run(run.world.now + 10)
    assert slots(leader) == [1, 1, 1, 1]
    set_load(leader, 0.95, [900] * 4)
    until(run, lambda: slots(leader) == [2, 2, 1, 1])
    set_load(leader, 0.1, [10] * 4)
    until(run, lambda: slots(leader) == [1, 1, 1, 1])
    run.recover()


@scene
def test_a_hot_partition_is_alone_until_it_has_cooled(run, leader):
    set_load(leader, 0.95, [400, 400, 3000, 400])
    until(run, lambda: slots(leader) == [1, 1, 0, 1])
    set_load(leader, 0.6, [400, 400, 3000, 400])
    run.world.run(run.world.now + 6)
    assert slots(leader) == [1, 1, 0, 1]
    set_load(leader, 0.6, [400, 400, 10, 400])
    until(run, run.are_together)


@scene
def test_only_the_damaged_partition_is_fetched(run, leader):
    world = run.world
    for partition in PARTITIONS:
        run.writers.begin(partition, 0.05, 80)
    world.run(world.now + 1)
    world.has_broken_disks = True
    damaged, *others = (leader.replicas[partition] for partition in PARTITIONS)
    leader.run(lambda: damaged.fail("damaged on purpose"))
    until(run, lambda: not all(other.status.serves for other in others) or damaged.status.serves)
    assert damaged.status.serves
    assert world.stats["log: snapshot installed"] == 1
    run.recover()


def fail_everywhere(run):
    """All replicas of a partition misread a record while it is written, so none has a snapshot to give."""
    world, partition = run.world, PARTITIONS[0]
    for each in PARTITIONS:
        run.writers.begin(each, 0.05, 80)
    world.run(world.now + 0.5)
    world.has_broken_disks = True
    replicas = [node.replicas[partition] for node in run.nodes]
    for node, replica in zip(run.nodes, replicas, strict=True):
        node.run(lambda replica=replica: replica.fail(Corruption("item", "a checksum", "another")))
    assert not any(each.status.serves for each in replicas)
    until(run, lambda: all(each.status.serves for each in replicas))
    acknowledged = len(run.writers.acknowledged[partition])
    until(run, lambda: len(run.writers.acknowledged[partition]) > acknowledged + 5)
    for node in run.nodes:  # a leader that is still busy would rightly keep its partitions apart
        set_load(node, 0.1, [10] * 4)
    run.recover()


@scene
def test_replicas_that_all_left_a_shared_group_return(run, leader):
    fail_everywhere(run)


@scene
def test_replicas_that_all_left_a_group_of_their_own_return(run, leader):
    set_load(leader, 0.95, [3000, 400, 400, 400])
    until(run, lambda: slots(leader)[0] == ALONE)
    set_load(leader, 0.6, [3000, 400, 400, 400])
    run.world.run(run.world.now + 2)
    assert all(node.replicas[PARTITIONS[0]].status.group.is_alone for node in run.nodes)
    fail_everywhere(run)


@scene
def test_a_member_that_was_away_fetches_only_what_has_changed(run, leader):
    world = run.world
    away = next(node for node in run.nodes if node is not leader)
    for node in run.nodes:
        node.product._repair.scrubber._interval_s = 1e6  # a scrub is an entry of every partition
    away.end(machine=True)
    run.writers.begin(PARTITIONS[0], 0.02, 5)
    run.cut_logs(1.5)
    run.writers.end()
    away.restart()
    until(run, lambda: world.stats["log: snapshot installed"] and run.are_together())
    world.run(world.now + 2)
    assert world.stats["log: snapshot installed"] == 1
    run.recover()


def close_partitions(run):
    """Close all partitions, and wait until their group sleeps."""
    for node in run.nodes:
        for partition in PARTITIONS:
            closing = node.product.node.close_replica(partition)
            node.post(lambda node=node, closing=closing: node.product.core.spawn(closing))
    until(run, lambda: all(len(node.product.core.host.groups()) == 1 for node in run.nodes))


def open_other_partitions(run):
    run.partitions = [partition + 50 for partition in PARTITIONS]
    run.open_partitions()
    until(run, run.are_together)


@scene
def test_a_group_without_partitions_falls_asleep_and_wakes_for_new_ones(run, leader):
    close_partitions(run)
    open_other_partitions(run)
    assert run.world.stats["log: shared group opened"] == 3


@scene
def test_a_sleeping_group_keeps_no_entries_before_its_checkpoint(run, leader):
    """Each replaced disk leaves such a group behind for good."""
    group_id = leader.replicas[FIRST_PARTITION].status.group.home.group_id
    journals = [node.product.core.host.log.journals[group_id] for node in run.nodes]
    run.writers.begin(FIRST_PARTITION, 0.05, 5)
    run.cut_logs(1.5)
    run.writers.end()
    run.cut_logs(1.5)
    assert all(journal[0][1] < journal.checkpoint.index for journal in journals)
    close_partitions(run)
    assert all(journal[0][1] == journal.checkpoint.index for journal in journals)
    leader.end(machine=True)  # its disk may still have those entries
    leader.restart()
    run.world.run(run.world.now + 1.0)
    open_other_partitions(run)


@scene
def test_a_repaired_partition_does_not_lead_before_its_own_shares_are_back(run, leader):
    world, replica = run.world, leader.replicas[FIRST_PARTITION]
    log = replica.status.group
    for other in run.nodes:
        if other is not leader:
            run.cluster.network.block(other, leader, 0.2)
    run.writers.begin(FIRST_PARTITION, 0.01, 5)
    until(run, lambda: replica.proposed_entries)

    def damage_and_repair():
        replica.status.fault = "damaged on purpose"
        log.settle()
        replica.status.fault = None
        log.settle()
        leader.product.node.groups.review(FIRST_PARTITION)

    leader.run(damage_and_repair)
    assert not replica.status.is_leading
    world.run(world.now + 1)
    run.recover()


@scene
def test_a_restart_does_not_bring_a_partition_back_to_the_group_that_it_has_left(run, leader):
    """A member's replica is still in the second slot, whose manifest already says that the partition has left.

    At the member's start, the first slot's group wakes first and asks for the partition's group, which wakes then.
    """
    world, (left, staying, *_) = run.world, PARTITIONS
    away = next(node for node in run.nodes if node is not leader)

    def move(partition, slot):
        (node,) = (n for n in run.nodes if n.is_running and n.replicas[partition].status.is_leading)
        groups = node.product.node.groups
        node.run(lambda: groups.grouping.move(groups.logs[partition], slot))

    for node in run.nodes:
        set_load(node, 0.6, [3000, 400, 400, 400])  # so that nothing moves by itself
    move(left, 2)
    move(staying, 2)
    until(run, lambda: slots(away) == [2, 2, 1, 1])
    run.cut_logs(1.5)
    away.end(machine=False)
    run.writers.begin(left, 0.02, 5)
    run.writers.begin(staying, 0.02, 5)
    world.run(world.now + 0.5)
    move(left, ALONE)
    run.cut_logs(1.5)

    away.restart()
    until(run, lambda: away.is_running and left in away.replicas)
    away.product.node.groups.catching_up.look = lambda: None
    until(run, lambda: away.product.node.groups.logs[left].has_gap)
    world.run(world.now + 1.0)
    away.end(machine=False)
    away.restart()
    until(run, lambda: away.is_running and left in away.replicas)
    log = away.product.node.groups.logs[left]
    assert slot_of(generation_of(log.replica.applied_term)) == 2
    assert slot_of(log.generation) == ALONE
    assert log.home is None

    until(run, lambda: log.is_level)
    world.run(world.now + 1.0)
    move_back = next(n for n in run.nodes if n.replicas[left].status.is_leading)
    move_back.run(lambda: move_back.product.node.groups.logs[left].own.end_log(2))
    until(run, lambda: all(slots(node)[0] == 2 for node in run.nodes))
    for node in run.nodes:
        set_load(node, 0.1, [10] * 4)
    run.recover()
