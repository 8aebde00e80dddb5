"""What a storage node shows of its shared groups at `/metrics`."""

from collections.abc import Callable, Iterator
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from storagenode.groups.groups import Groups
from storagenode.groups.shared_group import SharedGroup

_PREFIX: Final = "quorate_storagenode_"
_OF_EACH: Final[dict[str, tuple[str, Callable[[SharedGroup], float]]]] = {
    "shared_group_partitions": ("Partitions in the group.", lambda s: len(s.partitions)),
    "shared_group_leads": ("1 if this node leads the group.", lambda s: s.shares is not None),
    "shared_group_applied_index": ("Last entry of the group's log applied.", lambda s: s.index),
    "shared_group_log_bytes": ("Bytes of the group's log in memory.", lambda s: s.log_bytes),
    "shared_group_lacking": ("Partitions that this node has to fetch.", lambda s: s.lacking),
}


def group_metrics(groups: Groups) -> Iterator[Metric]:
    """Yield the shared groups' metrics. A group's id is too long for a float, so it is a label, never a value."""
    for name, (text, read) in _OF_EACH.items():
        family = GaugeMetricFamily(_PREFIX + name, text, labels=["shared_group"])
        for group_id, shared in groups.shared.items():
            family.add_metric([str(group_id)], float(read(shared)))
        yield family
    text = "Share of its CPU that the node has used lately: of its loop's core, or of its container's limit."
    yield GaugeMetricFamily(f"{_PREFIX}busy_ratio", text, value=groups.grouping.busy)
