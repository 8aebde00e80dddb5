"""What must hold under overload. All but `Leaders` goes by what clients saw."""

from collections import Counter
from math import inf

from raft.group import GENERATION_SHIFT
from raft.replica import Replica
from storagenode.groups.own_group import OwnGroup
from tests.simulation.overload.clients import DONE, LEFT, PARTLY_DONE, THROTTLED
from tests.simulation.parts import Part

LATE_SHARE_MAX = 0.05
"""Below capacity so many hasty clients may still leave, since costly requests meet at one node by chance."""
HAND_OVER_S = 2.0
ALARMS = ("this node is passed over as a leader", "this admin acts no more")


def summary(attempts):
    """Return the outcomes and times of some attempts, for the trace."""
    times = sorted(each.ended - each.sent for each in attempts if each.outcome == DONE) or [inf]
    outcomes = dict(Counter(each.outcome for each in attempts))
    return f"{outcomes}, median {times[len(times) // 2]:.2f} s, longest {times[-1]:.2f} s"


def unserved(attempts):
    """Return the summary of attempts that were not all served, or an empty text. No attempts are no service."""
    outcomes = Counter(each.outcome for each in attempts)
    is_served = outcomes.keys() <= {DONE, LEFT} and outcomes[LEFT] < LATE_SHARE_MAX * len(attempts)
    return "" if is_served else summary(attempts)


def wrong_writes(attempts, stored):
    """Yield the kind and the attempt of each write whose answer contradicts the sort keys that are stored."""
    for each in attempts:
        found = stored.intersection(each.puts)
        if each.outcome == THROTTLED and found:
            yield "throttled-write-done", each
        elif each.outcome in (DONE, PARTLY_DONE) and set(each.puts) - each.unprocessed - found:
            yield "acknowledged-write-lost", each
        elif each.operation == "TransactWriteItems" and 0 < len(found) < len(each.puts):
            yield "half-a-transaction", each


class Leaders(Part):
    """Notes in `changes` when a leader is voted out or passed over as slow, or the admin loses its lease.

    A hand-over that spreads the load is none of these, and neither is a group's first election. Nor is one in a
    group that a partition has left for a shared group: it lingers until a checkpoint, and serves nobody.
    """

    is_on = False

    def __init__(self, world):
        self._world = world
        self.changes = []

    def patches(self):
        elected, transfer = Replica._on_elected, Replica.transfer_leadership
        world, known, handed_over = self._world, set(), {}

        def on_transfer(replica, *to):
            handed_over[replica.group] = world.now
            return transfer(replica, *to)

        def on_elected(replica):
            name = replica.group, replica.term >> GENERATION_SHIFT
            is_planned = world.now < handed_over.get(replica.group, -inf) + HAND_OVER_S
            world.log("ELECTED", world.process.name, *name, "planned" * is_planned)
            machine = replica.machine
            has_ended = isinstance(machine, OwnGroup) and machine.closing_index
            if self.is_on and name in known and not (is_planned or has_ended):
                self.changes.append(f"group {replica.group} elected at {world.now:.1f} s")
            known.add(name)
            elected(replica)

        return (Replica, "_on_elected", on_elected), (Replica, "transfer_leadership", on_transfer)

    def _alarms(self):
        return Counter({text: self._world.stats[f"log: {text}"] for text in ALARMS})

    def begin(self):
        self.is_on, self._before = True, self._alarms()

    def stop(self):
        if self.is_on:
            self.changes += self._alarms() - self._before
        self.is_on = False
