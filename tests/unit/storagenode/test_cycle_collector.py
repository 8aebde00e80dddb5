"""When a node frees the memory of closed replicas."""

from storagenode.assembly.cycle_collector import CycleCollector


def test_cycles_are_collected_once_for_each_quarter_of_the_replicas_that_closes():
    timers, collections = [], []
    cycles = CycleCollector(
        range(12), lambda _, run: timers.append(run), lambda: collections.append(1)
    )
    for done in range(2):
        for due in (0, 0, 1, 1):
            cycles.note_closed(None)
            assert (len(timers), len(collections)) == (due, done)
        timers.pop()()
