"""Finds out whether every replica of the catalog has all that was committed so far.

`quorate recover` may go on from any single replica, even from one that was switched off for a week. A table that
was converted to a key of which that replica has never heard could not be read again, although it has lost no disk.
"""

import asyncio
from typing import Final

from admin.control.features import AdminContext
from admin.control.nodes import NodeUnreachable
from catalog.rows import CATALOG_GROUP
from proto.control_pb2 import ReplicaStatus

PAUSES_S: Final = (0.0, 0.02, 0.1, 0.3)
"""The pauses before each poll of the catalog's replicas. A healthy follower learns of a commit within a
heartbeat. They add up to less than half a second, because the caller tries again later anyway."""


async def lagging_catalog_nodes(context: AdminContext) -> list[str]:
    """Return the nodes whose replica of the catalog may lack something that was committed before this call."""
    node_ids = [each.node_id for each in context.client.replicas(CATALOG_GROUP)]
    statuses = await asyncio.gather(*(_status(context, each) for each in node_ids))
    leaders = [each for each in statuses if each is not None and each.role == "leader"]
    if not leaders:
        return ["the leader of the catalog"]
    # A deposed leader may not know it yet. The one with the highest term has the latest commit index.
    leader = max(leaders, key=lambda each: each.term)
    lagging = [member.node_id for member in leader.members]
    for pause_s in PAUSES_S:
        await asyncio.sleep(pause_s)
        statuses = await asyncio.gather(*(_status(context, each) for each in lagging))
        lagging = [
            node_id
            for node_id, status in zip(lagging, statuses, strict=True)
            if status is None or status.applied_index < leader.commit_index
        ]
        if not lagging:
            break
    return lagging


async def _status(context: AdminContext, node_id: str) -> ReplicaStatus | None:
    node = context.catalog.view.nodes.get(node_id)
    if node is None:
        return None
    try:
        answer = await context.nodes.status(node, [CATALOG_GROUP])
    except NodeUnreachable:
        return None
    return next(iter(answer.replicas), None)
