"""Planted bugs that the simulation of nodes that join and leave must find."""

from admin.control.moves.choice import _Plan
from admin.control.moves.replica_jobs import ReplicaJobs
from tests.simulation.clusters.scenes.stage import in_scene
from tests.simulation.patching import nothing, rewritten, yes
from tests.simulation.planted import Harm
from tests.simulation.scaling import play, scenes

MUTATIONS = {
    "the old replica goes before the new one votes": rewritten(
        ReplicaJobs, "_promote", "if member.is_learner:", "if False:"
    ),
    "a move may leave its zone": (_Plan, "_may_move", yes),
    "a node receives any number of replicas at once": (_Plan, "_can_receive", yes),
    "stray partitions stay where they are": (_Plan, "_gather_strays", nothing),
    "copysets are not evened out": (_Plan, "_balance", nothing),
}


def only_shape(name):
    """Return the patch with which every cluster begins in this shape."""
    return play, "SHAPES", [each for each in play.SHAPES if each.name == name]


HARMS = {
    "the old replica goes before the new one votes": Harm("copies", aim=only_shape("grown")),
    "a move may leave its zone": Harm("zones", aim=only_shape("scattered")),
    "a node receives any number of replicas at once": in_scene(
        scenes.cluster_doubles, "too-many-moves: to a node", aim=scenes.ONE_MOVE_TO_A_NODE
    ),
    "stray partitions stay where they are": in_scene(
        scenes.table_begins_astray, "copysets: overlap"
    ),
    "copysets are not evened out": in_scene(scenes.cluster_doubles, "copysets: not evenly filled"),
}
