"""Asks the storage nodes whether they have a master key, before anything comes to depend on it."""

import asyncio
from collections.abc import Iterable

import msgspec

from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes
from catalog.rows import NodeRow
from proto.wire.key_messages import KeyReport


async def why_key_is_lacking(nodes: StorageNodes, disks: Iterable[NodeRow], key_id: str) -> str:
    """Name the running nodes that say that they lack a master key; empty if there are none.

    A node that is down does not count: it looks for the key when it starts.
    """

    async def name_if_lacking(node: NodeRow) -> str:
        try:
            answer = await nodes.set_keys(node, b"", b"")
        except (NodeUnreachable, NodeRefused):
            return ""
        given = msgspec.msgpack.decode(answer.report, type=KeyReport).master_key_ids
        return "" if key_id in given else node.name

    names = sorted(set(await asyncio.gather(*map(name_if_lacking, disks))) - {""})
    if not names:
        return ""
    return f"the master key {key_id} is missing on {', '.join(names)}. Start each with --master-key-file first"
