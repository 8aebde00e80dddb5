"""Says on which copyset each partition belongs, so that nodes are evenly filled. Pure and deterministic.

A partition that is on a copyset belongs there. A stray belongs on the copyset that has most of its replicas, unless
another one with some of them is clearly emptier. All loads here count a stray where it belongs, not where it is.
Only copysets with room for it count, and a stray that has none belongs where it is. Otherwise strays that cannot
move would shift the loads from run to run, and send other partitions back and forth.

Two copysets are compared by the nodes that they do not have in common, in count and in bytes of replicas. A
partition changes from one to the other only if one of the two figures differs by more than `MARGIN` of what a node
has on average, and if the sum of their squares over all nodes, each as a part of its average, becomes smaller. So
changes never undo each other, and there is an end to them. The difference must have been there in the previous run
too: a figure that was odd once moves nothing.

Nothing remembers where a partition was going. After its first move it is a stray with most replicas on the copyset
that it is leaving, and goes on because the other is still clearly emptier. That takes only half the difference that
made it start, so it does not turn back when the figures waver.

Transactions on all tables need the table of tokens. So one of its partitions is pinned to each copyset, and a
copyset that fails takes only a share of the tokens with it. Balancing moves other partitions instead of these.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from admin.control.moves.holdings import NodeLoad, Placed
from admin.control.placing.placement import MARGIN, REPLICAS, SLACK, Copyset

BYTES_MIN: Final = 1 << 30
"""Lower bound for the average bytes per node, so that differences of some megabytes cause no move."""
TARGETS_TRIED: Final = 4
"""How many of the emptiest copysets a fuller one is compared with: of all, and of those of each of its nodes."""
SWEEPS: Final = 2
"""How often each stray may choose again. The second time it sees where all others have gone."""


class Destinations:
    """The copyset of each partition, during one run."""

    def __init__(
        self,
        partitions: Sequence[Placed],
        copysets: Sequence[Copyset],
        takers: Collection[str],
        before: Mapping[str, NodeLoad],
        has_room: Callable[[Placed, Copyset], bool],
    ) -> None:
        """Give every stray a copyset.

        Args:
            partitions: All partitions.
            copysets: Where partitions belong.
            takers: Node ids of those that can be given replicas.
            before: What each node held in the previous run.
            has_room: Whether these nodes have room for the replicas of a partition that they lack.
        """
        self._copysets = copysets
        self._has_room = has_room
        self._open = dict.fromkeys(each for each in copysets if all(n in takers for n in each))
        self._of_node: dict[str, list[Copyset]] = {}
        for copyset in copysets:
            for node_id in copyset:
                self._of_node.setdefault(node_id, []).append(copyset)
        self._loads = defaultdict(NodeLoad, {node_id: NodeLoad() for node_id in self._of_node})
        self._earlier = defaultdict(NodeLoad, {n: replace(load) for n, load in before.items()})
        self._held: dict[Copyset, dict[int, Placed]] = {copyset: {} for copyset in copysets}
        self._strays: list[tuple[Placed, Copyset]] = []
        self._destinations: dict[int, Copyset] = {}
        nodes = max(len(self._of_node), 1)
        self._mean_count = max(sum(len(each.members) for each in partitions) / nodes, 1.0)
        self._mean_size = max(sum(p.size * len(p.members) for p in partitions) / nodes, BYTES_MIN)
        self._pinned = self._pin([each for each in partitions if each.has_tokens])
        for partition in partitions:
            homes = frozenset(partition.members.values())
            stays = partition.is_settled and homes <= self._of_node.keys()
            is_stuck = homes not in self._held and not self._choices(partition, homes)
            if stays or is_stuck or len(homes) > len(copysets[0]):
                for node_id in homes:
                    self._loads[node_id].add(partition)
            elif homes in self._held and self._pinned.get(partition.group, homes) == homes:
                self._assign(partition, homes)
            else:
                self._strays.append((partition, homes))
        for partition, homes in self._strays:
            self._assign(partition, self._nearest(partition, homes))
        for _ in range(SWEEPS):
            if not sum(self._choose_again(*stray) for stray in self._strays):
                break

    def of(self, partition: Placed) -> Copyset:
        """Return the copyset on which a partition belongs; no nodes if it stays where it is."""
        return self._destinations.get(partition.group, frozenset())

    def is_copyset(self, nodes: Copyset) -> bool:
        """Whether these nodes are one of the copysets."""
        return nodes in self._held

    def strays(self) -> list[Placed]:
        """Return the strays, those first that lack the fewest replicas on their copysets."""
        ranked = sorted(self._strays, key=lambda stray: len(self.of(stray[0]) - stray[1]))
        return [partition for partition, _ in ranked if not partition.is_settled]

    def weight(self, load: NodeLoad) -> float:
        """Return count and bytes as one figure, which is 2 for the average node."""
        return load.count / self._mean_count + load.size / self._mean_size

    def even_out(
        self, begin: Callable[[Placed, Copyset], bool], can_receive: Callable[[Copyset], bool]
    ) -> None:
        """Send partitions from fuller copysets to emptier ones, one from each in turn, while that helps.

        Args:
            begin: Begins to move a partition to a copyset, and returns whether it could.
            can_receive: Whether these nodes can take one more replica each just now.
        """
        sources = list(self._open)
        while sources:
            orders = [
                sorted(self._open, key=lambda each: sum(self._loads[n].count for n in each)),
                sorted(self._open, key=lambda each: sum(self._loads[n].size for n in each)),
            ]
            emptiest: defaultdict[str, list[Copyset]] = defaultdict(list)  # by node; "": of all
            for order in orders:
                found: defaultdict[str, list[Copyset]] = defaultdict(list)
                for copyset in order:
                    for key in ("", *copyset) if can_receive(copyset) else copyset:
                        found[key].append(copyset)
                for key, copysets in found.items():
                    emptiest[key] += copysets[:TARGETS_TRIED]
            sources.sort(key=lambda each: -sum(self.weight(self._loads[n]) for n in sorted(each)))
            sources = [
                source
                for source in sources
                if self._send_one(
                    source,
                    dict.fromkeys(each for key in ("", *sorted(source)) for each in emptiest[key]),
                    begin,
                    can_receive,
                )
            ]

    def _pin(self, partitions: Sequence[Placed]) -> dict[int, Copyset]:
        """Pair partitions with copysets, one to one, and return the copysets by group.

        The pairs that lack the fewest replicas are made first. Each move brings a pair closer, so moves end.
        """
        pinned: dict[int, Copyset] = {}
        free = list(self._copysets)
        for lacking in range(REPLICAS + 1):
            for partition in sorted(partitions, key=lambda each: each.group):
                if partition.group in pinned:
                    continue
                homes = frozenset(partition.members.values())
                for copyset in free:
                    if len(copyset - homes) == lacking and self._has_room(partition, copyset):
                        pinned[partition.group] = copyset
                        free.remove(copyset)
                        break
        return pinned

    # --- strays ---

    def _assign(self, partition: Placed, copyset: Copyset) -> None:
        if (old := self._destinations.get(partition.group)) is not None:
            self._held[old].pop(partition.group, None)
            for node_id in old:
                self._loads[node_id].add(partition, -1)
        self._destinations[partition.group] = copyset
        if not partition.is_settled and partition.group not in self._pinned:
            self._held[copyset][partition.group] = partition
        for node_id in copyset:
            self._loads[node_id].add(partition)

    def _touching(self, homes: Copyset) -> list[Copyset]:
        """Return the copysets that have one of these nodes."""
        return [each for node_id in sorted(homes) for each in self._of_node.get(node_id, ())]

    def _choices(self, partition: Placed, homes: Copyset) -> list[Copyset]:
        """Return the copysets to which a stray can go."""
        if partition.group in self._pinned:
            return [self._pinned[partition.group]]
        near = self._touching(homes) or self._copysets
        return [each for each in near if self._has_room(partition, each)]

    def _cost(self, partition: Placed, copyset: Copyset) -> float:
        """Return a figure that is lowest for the copyset on which a partition adds least to the sum of squares."""
        count = sum(self._loads[node_id].count for node_id in copyset)
        size = sum(self._loads[node_id].size for node_id in copyset)
        return count / self._mean_count**2 + partition.size * size / self._mean_size**2

    def _nearest(self, partition: Placed, homes: Copyset) -> Copyset:
        choices = self._choices(partition, homes)
        most = max(len(each & homes) for each in choices)
        return min(
            (each for each in choices if len(each & homes) == most),
            key=lambda each: (each not in self._open, self._cost(partition, each)),
        )

    def _choose_again(self, partition: Placed, homes: Copyset) -> bool:
        """Give a stray a clearly emptier copyset that has one of its replicas; return whether there is one."""
        if partition.group in self._pinned:
            return False
        source = self.of(partition)
        better = []
        for target in self._touching(homes):
            if target != source and target in self._open and self._has_room(partition, target):
                counts, sizes = _gap(self._loads, source, target)
                if self._excess(counts, sizes, SLACK) > 1 and self._gains(partition, counts, sizes):
                    better.append(target)
        if better:
            best = min(better, key=lambda each: (len(each - homes), self._cost(partition, each)))
            self._assign(partition, best)
        return bool(better)

    # --- balance ---

    def _excess(self, counts: float, sizes: float, margin: float) -> float:
        """Return how many times a gap is what `margin` allows. One replica is always allowed."""
        return max(counts / max(1, margin * self._mean_count), sizes / (margin * self._mean_size))

    def _gains(self, partition: Placed, counts: float, sizes: float) -> bool:
        """Whether the sum of squares falls when a partition crosses this gap."""
        size = partition.size
        return (counts - 1) / self._mean_count**2 + size * (sizes - size) / self._mean_size**2 > 0

    def _lasting_gap(self, source: Copyset, target: Copyset) -> tuple[float, float]:
        now, earlier = (_gap(loads, source, target) for loads in (self._loads, self._earlier))
        return min(now[0], earlier[0]), min(now[1], earlier[1])

    def _send_one(
        self,
        source: Copyset,
        targets: Iterable[Copyset],
        begin: Callable[[Placed, Copyset], bool],
        can_receive: Callable[[Copyset], bool],
    ) -> bool:
        """Send the partition that best evens out a copyset and one of these others; return whether there is one."""
        excess = {
            target: self._excess(*self._lasting_gap(source, target), MARGIN)
            for target in targets
            if target != source
        }
        # While a gap waits for its nodes, one of half its width is left alone: closing the first may close it too.
        least = 1.0
        for target in sorted(excess, key=lambda each: (-excess[each], len(each - source))):
            if excess[target] <= least:
                break
            if not can_receive(target - source):
                least = max(least, excess[target] / 2)
                continue
            for partition in self._worth_sending(source, target):
                if begin(partition, target):
                    self._assign(partition, target)
                    for sign, nodes in ((-1, source), (1, target)):
                        for node_id in nodes:
                            self._earlier[node_id].add(partition, sign)
                    return True
        return False

    def _worth_sending(self, source: Copyset, target: Copyset) -> list[Placed]:
        """Return the partitions whose change would even out two copysets, the best first."""
        counts, sizes = self._lasting_gap(source, target)
        # With partitions of this size, evening out the count evens out the bytes too.
        ideal = max(sizes, 0) / max(counts, 2)
        differs_in_count = self._excess(counts, 0, MARGIN) > 1
        # A change must pay with a smaller gap too, or wavering sizes could send the partition back.
        sizes -= SLACK * self._mean_size
        found = [
            partition
            for partition in self._held[source].values()
            if self._gains(partition, counts, sizes)
            and (differs_in_count or 0 < partition.size < sizes)
        ]
        return sorted(
            found,
            key=lambda p: (
                len(target.difference(p.members.values())),
                abs(p.size - ideal),
                p.group,
            ),
        )


def _gap(loads: Mapping[str, NodeLoad], source: Copyset, target: Copyset) -> tuple[float, float]:
    """Return how much more the nodes that only `source` has hold than those that only `target` has, on average."""
    count = size = 0
    more = source - target
    for node_id in more:
        count += loads[node_id].count
        size += loads[node_id].size
    for node_id in target - source:
        count -= loads[node_id].count
        size -= loads[node_id].size
    return count / len(more), size / len(more)
