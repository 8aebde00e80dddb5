"""Does a table have what its clients wrote? Pure; it knows only their requests and the answers that they got.

Indexes, streams, caches and restores are compared with their table. That proves something only because these checks
hold the table itself to its clients.
"""

from collections import Counter
from collections.abc import Mapping

from datamodel.items.items import Item


def changed_values(expected: Mapping[str, int | None], items: Mapping[str, Item]) -> list[str]:
    """Name the items whose attribute `v` is not what clients left. None stands for an item that they deleted."""
    found = {key: int(items[key]["v"]["N"]) for key in expected if key in items}
    return [
        f"{key}: clients left {value}, but the table has {found.get(key)}"
        for key, value in expected.items()
        if found.get(key) != value
    ]


class Additions:
    """The additions of 1 to the attribute `n` of some items, by a client that sends each request once.

    Attributes:
        sent: How many were sent for each key.
        acknowledged: How many of those succeeded. The others may or may not have been done.
    """

    def __init__(self) -> None:
        self.sent: Counter[str] = Counter()
        self.acknowledged: Counter[str] = Counter()

    def violations(self, items: Mapping[str, Item]) -> list[str]:
        """Name the counters that lack an addition or have one too many. A run without any proves nothing."""
        if not self.acknowledged:
            return ["no addition was acknowledged"]
        found = Counter({key: int(item["n"]["N"]) for key, item in items.items()})
        return [
            f"counter {key} is {found[key]} after {self.sent[key]} additions,"
            f" of which {self.acknowledged[key]} were acknowledged"
            for key in sorted({*self.sent, *found})
            if not self.acknowledged[key] <= found[key] <= self.sent[key]
        ]
