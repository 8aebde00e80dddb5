"""Which partitions have most to do now, and which of their keys. Pure but for the questions to the nodes."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from admin.control.access.item_reads import NEEDS_SCAN
from admin.control.nodes import StorageNodes
from admin.control.tables.key_shares import (
    KEYED_PARTITIONS_MAX,
    KEYS_ASKED,
    NO_SHARES,
    KeyShares,
    by_partition_key,
    fetch_key_shares,
    load_of,
    told_attributes,
)
from catalog.tables.key_conversions import visible_name
from catalog.tables.system_tables import is_system
from datamodel.items.key_encoding import hashed_part
from datamodel.items.shown_keys import shown_key
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.key_names import KeyReader, key_names, only


async def hot_partitions(
    nodes: StorageNodes,
    reader: KeyReader,
    view: CatalogView,
    partitions: Iterable[admin_pb2.PartitionState],
    request: admin_pb2.HotPartitionsRequest,
    may_scan: Callable[[str], bool],
) -> admin_pb2.HotPartitionsResponse:
    """The busiest partitions with their hottest keys, and the hottest partition keys of their tables.

    A table has no keys if it is locked, or if `may_scan` says of its name that the caller may not read it.
    """
    busy = sorted(
        (each for each in partitions if _load(each) > 0),
        key=lambda each: (-_load(each), each.group),
    )
    listed = busy[: request.partitions]
    places: dict[tuple[int, int], list[admin_pb2.PartitionState]] = {
        (each.table_id, each.index_number): [] for each in listed
    }
    # A partition key's items may also lie in partitions that are not listed.
    related = [each for each in busy if (each.table_id, each.index_number) in places]
    for each in related:
        places[each.table_id, each.index_number].append(each)
    groups = [each.group for each in related[: max(len(listed), KEYED_PARTITIONS_MAX)]]
    refusals = {table_id: _why_no_keys(view, table_id, may_scan) for table_id, _ in places}
    withheld = {each.group for each in related if refusals[each.table_id]}
    groups = [group for group in groups if group not in withheld]
    asked = max(request.keys, KEYS_ASKED) if request.keys else 0
    found = await fetch_key_shares(nodes, view.current_nodes(), groups, asked)
    items = [_largest(found.get(state.group, NO_SHARES).items, request.keys) for state in listed]
    partition_keys = [
        each
        for states in places.values()
        for each in _partition_keys(view, states, found, request.keys)
    ]
    wanted = [key for some in items for key, _ in some] + [key for key, _, _ in partition_keys]
    attributes = await reader.attributes(wanted, told_attributes(found))
    answer = admin_pb2.HotPartitionsResponse()
    for state, hottest in zip(listed, items, strict=True):
        shown = answer.partitions.add(state=state, key_refusal=refusals[state.table_id])
        for key, share in hottest:
            shown.keys.add(key=shown_key(key, attributes[key]), share=share)
    for key, names, figures in sorted(partition_keys, key=lambda each: -each[2].load):
        figures.key = shown_key(key, only(attributes[key], names))
        answer.partition_keys.append(figures)
    return answer


def _why_no_keys(view: CatalogView, table_id: int, may_scan: Callable[[str], bool]) -> str:
    table = view.tables_by_id.get(table_id)
    # (The copy that a key conversion fills has the keys of the table.)
    is_denied = table is not None and not may_scan(visible_name(table.name))
    return key_refusal(view, table_id) or (NEEDS_SCAN if is_denied else "")


def _load(state: admin_pb2.PartitionState) -> float:
    return load_of(state.read_units_s, state.write_units_s)


def _largest(loads: Mapping[bytes, float], most: int) -> list[tuple[bytes, float]]:
    return sorted(loads.items(), key=lambda each: (-each[1], each[0]))[:most]


def _partition_keys(
    view: CatalogView,
    states: Sequence[admin_pb2.PartitionState],
    shares: Mapping[int, KeyShares],
    most: int,
) -> Iterator[tuple[bytes, Sequence[str], admin_pb2.HotPartitionsResponse.PartitionKey]]:
    """The hottest partition keys of one table or index, whose busy partitions `states` are.

    Each comes as a keyspace key that has it, the names of its attributes, and its figures.
    """
    table = view.tables_by_id.get(states[0].table_id)
    if table is None or is_system(table):
        return
    parts = [
        (key, share * _load(state))
        for state in states
        for key, share in shares.get(state.group, NO_SHARES).partition_keys.items()
    ]
    spans, total = Counter(hashed_part(key) for key, _ in parts), sum(map(_load, states))
    names = key_names(table, states[0].index_number).partition
    for key, load in _largest(by_partition_key(parts), most):
        figures = admin_pb2.HotPartitionsResponse.PartitionKey(
            table_name=table.name,
            index_name=states[0].index_name,
            share=load / total,
            load=load,
            partitions=spans[hashed_part(key)],
        )
        yield key, names, figures
