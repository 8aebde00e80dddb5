"""Whether a storage node makes its cluster unhealthy, for the status, the console and `quorate wait`. Pure."""

from proto import admin_pb2


def node_trouble(node: admin_pb2.Node) -> str:
    """Return why the cluster cannot count on a node that it needs; empty if it can, or does not need it.

    A node whose disk hangs refuses to answer. One that is only slow still holds its copies, so it is no trouble.
    """
    if not node.is_current or (node.order and not node.assigned_replicas):
        return ""
    if not node.is_reachable:
        return f"{node.name} does not answer"
    return f"{node.name} has stopped following a leader" if node.is_stuck else ""
