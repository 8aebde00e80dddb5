"""Holds the disk of each replica in service, record by record, to a state that its partition's log has had.

A copy that writes in place leaves a mixture of two states until it ends. Comparing replicas at equal indexes
would miss that, since no other replica stands at a stale one's index. So this keeps the state after every entry.
"""

from bisect import bisect_right
from collections import Counter

from datamodel.items.stored_items import pack_record
from storagenode.engines.engine import DATA, data_range
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.healing.writers import TAG
from tests.simulation.parts import Part

SAMPLE_S = 0.2


def records_of(node, start, end):
    """Return the records that a running node's disk has in a range of the keyspace."""
    return dict(node.machine.engine.raw(*data_range(start, end)))


def _within(state, start, end):
    low, high = data_range(start, end)
    return {key: record for key, record in state.items() if low <= key < high}


class States(Part):
    """Watches all partitions but the catalog.

    Attributes:
        records: The records that were written for each version of an item, by its tag.
        is_watching: False during a recovery, which gives log indexes out again.
    """

    is_watching = True

    def __init__(self, cluster):
        self._world, self._nodes = cluster.world, cluster.nodes
        self.records = {}
        self._states = {}  # by group: each index at which its items changed, with the records after it
        self._reached = (
            Counter()
        )  # by disk and group: the highest index that was ever applied there
        self._looks = {}  # by node and group, while the replica is sound: it, and its last look

    def patches(self):
        perform = Replica._perform

        def watching(replica, entry, index):
            if replica.group_id:
                self._note(replica.group_id, entry, index)
            perform(replica, entry, index)

        yield Replica, "_perform", watching

    def _of(self, group):
        return self._states.setdefault(group, [(0, {})])

    def _note(self, group, entry, index):
        at = self._world.process.node_id, group
        self._reached[at] = max(self._reached[at], index)
        last_index, state = self._of(group)[-1]
        if index <= last_index or not self.is_watching:
            return
        state = dict(state)
        for key, body, size in (each for done in entry.outcomes for each in done.mutations):
            if body is None:
                state.pop(DATA + key, None)
                continue
            record = state[DATA + key] = pack_record(body, size, entry.timestamp, index)
            for tag in TAG.findall(body):
                self.records.setdefault(tag, []).append(record)
        self._of(group).append((index, state))
        if entry.split is not None:
            child = entry.split.child
            self._states[child.group] = [(0, _within(state, child.start, child.end))]

    def begin(self):
        others = self._world.after_turn

        def after_turn(process):
            others(process)
            if self.is_watching and isinstance(process, StorageProcess):
                self._look(process)

        self._world.after_turn = after_turn

    def _look(self, node):
        """Check each replica in the very turn in which it enters service, and now and then afterwards."""
        now = self._world.now
        for group, replica in node.replicas.items():
            known, looked_at = self._looks.get((node, group), (None, 0.0))
            if not (group and replica.status.is_sound):
                self._looks.pop((node, group), None)
                continue
            is_due = known is not replica or now > looked_at + SAMPLE_S
            if is_due and not (node.product.apply_round._gatherers or node.machine.is_damaged):
                self._looks[node, group] = replica, now
                self._compare(node, replica)

    def _compare(self, node, replica):
        # After a restart the engine may have any of the writes that are being applied again.
        group, index, states = replica.group_id, replica.applied_index, self._of(replica.group_id)
        first, last = (
            bisect_right(states, each, key=lambda pair: pair[0])
            for each in (index, max(index, self._reached[node.node_id, group]))
        )
        found = records_of(node, replica.start, replica.end)
        expected = _within(states[first - 1][1], replica.start, replica.end)
        self._world.stats["replicas held to the log"] += 1
        for key in sorted({key for key, _ in found.items() ^ expected.items()}):
            if all(state.get(key) != found.get(key) for _, state in states[first:last]):
                tags = [TAG.findall(each.get(key, b"")) for each in (found, expected)]
                self._world.violate("mixed-state", (node.name, group, index, key, *tags))

    def has_had(self, records, start, end):
        """Return whether a range of the keyspace has ever had exactly these records."""
        states = (state for each in self._states.values() for _, state in each)
        return any(_within(state, start, end) == records for state in states)

    def begin_anew(self):
        """Take the present states as given after a recovery. All replicas must be equal and at rest."""
        self._reached.clear()
        self._states = {
            group: [(0, records_of(node, replica.start, replica.end))]
            for node in self._nodes
            for group, replica in node.replicas.items()
        }
        self.is_watching = True
        self.begin()
