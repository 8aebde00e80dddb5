"""Bugs of strong tables that the runs must find."""

from admin.control.conversions.copier import Copier
from admin.control.conversions.handover import Handover
from admin.control.moves import replica_jobs
from admin.control.placing.failure_domains import FailureDomain, host_of
from proto.wire.feed_messages import HIDDEN
from router import call
from router.transactions import token_lookup
from runtime.cluster.client import ClusterClient
from runtime.cluster.routing.cut_off import CutOffWatch
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.replicas.leading.unlogged import UnloggedAnswers
from storagenode.replicas.leading.writing import Writes
from storagenode.replicas.reads.reading import Reads
from tests.simulation.patching import nothing, rewritten, yes
from tests.simulation.planted import Harm
from tests.simulation.strong import scenes


async def _at_once(*_):
    pass


def _refuses_eventual_reads_only(reads, request):
    return not request.strong and reads._status.fence == HIDDEN


_NO_COUNTS = (Handover, "_compare_counts", _at_once)
"""The comparison of counts is a second defence, which would hide some bugs of the copy."""

MUTATIONS = {
    "a fence lets writes pass": (Evaluator, "_passes_fence", yes),
    "a fence lets strong reads pass": (Reads, "_is_fenced_off", _refuses_eventual_reads_only),
    "no drain behind the fence": [(Handover, "_drain", _at_once), _NO_COUNTS],
    "the drain does not wait for the fence": [
        rewritten(Handover, "_drain", "if is_final:", "if True:"),
        _NO_COUNTS,
    ],
    "old items stay when a table comes back": [
        rewritten(Copier, "_take_page", "if sweeps:", "if False:"),
        _NO_COUNTS,
    ],
    "a transaction is decided behind the fence": rewritten(
        LeaderTransactions, "passes_fence", "(DECIDE, TRY, JOINT)", "(TRY, JOINT)"
    ),
    "tokens are left behind": [
        rewritten(Copier, "copy_round", ", *tokens]", "]"),
        (token_lookup, "BOTH_CLUSTERS_S", 0),
    ],
    "a write is repeated in the other cluster": [
        (call, "for_write_in_doubt", lambda _, found: found),
        rewritten(
            Writes, "_is_known", "results is not None", "results and not self._owner.status.fence"
        ),
        rewritten(
            UnloggedAnswers,
            "_redirect",
            "if request_id",
            "if request_id and not self._status.fence",
        ),
    ],
    "the nearest replica answers strong reads": [
        rewritten(
            ClusterClient,
            "call",
            "if leader:",
            "if leader and not (type(request) is Get and request.group):",
        ),
        rewritten(
            ClusterClient, "_pick", "if call.leader else", "if type(call.request) is Write else"
        ),
        rewritten(
            Reads, "read", "status.is_leading and status.group.lease_is_valid()", "request.group"
        ),
    ],
    "a leader answers strong reads without a lease": rewritten(
        Reads, "read", " and status.group.lease_is_valid()", ""
    ),
    "a region that is cut off waits for the deadline": (CutOffWatch, "begin", nothing),
    "repair puts two votes into one region": [
        (FailureDomain, "of", lambda _, node: host_of(node)),
        (replica_jobs, "voting_regions", lambda _: ()),
    ],
}


def _in_scene(script, violation):
    return Harm(violation, preset=scenes.Scene, script=script)


HARMS = {
    "a fence lets writes pass": _in_scene(scenes.write_at_a_stale_router, "lost"),
    "a fence lets strong reads pass": _in_scene(scenes.read_at_a_stale_router, "old-read"),
    "no drain behind the fence": _in_scene(scenes.there_and_back, "lost"),
    "the drain does not wait for the fence": _in_scene(scenes.there_and_back, "lost"),
    "old items stay when a table comes back": _in_scene(scenes.there_and_back, "deleted-item-back"),
    "a transaction is decided behind the fence": _in_scene(
        scenes.transaction_at_a_stale_router, "lost"
    ),
    "tokens are left behind": _in_scene(scenes.token_repeated_after_the_conversion, "done-twice"),
    "a write is repeated in the other cluster": _in_scene(
        scenes.answer_lost_before_the_fence, "done-twice"
    ),
    "the nearest replica answers strong reads": _in_scene(
        scenes.read_beside_a_lagging_follower, "old-read"
    ),
    "a leader answers strong reads without a lease": _in_scene(
        scenes.read_at_a_deposed_leader, "old-read"
    ),
    "a region that is cut off waits for the deadline": _in_scene(
        scenes.region_cut_off, "cut-off: after [2-9]\\.\\d+ s|has not answered"
    ),
    "repair puts two votes into one region": _in_scene(
        scenes.region_killed_beside_a_spare_node, "votes"
    ),
}
