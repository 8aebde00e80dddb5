"""Planted bugs that the simulation of overload must find."""

from datamodel.errors import OverloadError
from router.admission import flows, queues
from router.admission.flows import Admission, Flow
from router.admission.queues import Queue
from router.admission.windows import Window
from router.call import Call
from tests.simulation.overload import play
from tests.simulation.overload.clients import HASTY, PATIENT
from tests.simulation.patching import no, nothing, rewritten
from tests.simulation.planted import Harm

_refuse, _succeed = Admission._refuse, Call.succeed
_REFUSED = -1.0
"""Marks a call in its flow, in place of the time at which it began."""


def _begin_anyway(admission, flow, request):
    if _REFUSED in flow.in_flight.values():
        _refuse(admission, flow, request)  # more at once would only overload the cluster
        return
    # A call with a place in a window goes straight to its handler.
    admission._end_wait(flow, request)
    request.call.flow, flow.in_flight[request.call] = flow, _REFUSED
    request.begin()


def _succeed_unless_refused(call, body):
    if call.flow is not None and call.flow.in_flight.get(call) == _REFUSED:
        call.fail(OverloadError())
    else:
        _succeed(call, body)


MUTATIONS = {
    "everything is admitted": (Admission, "enter", nothing),
    "a window only grows": rewritten(Window, "observe", "sorted(latencies)[count // 2]", "0.0"),
    "a queue never sheds": (Queue, "_shed", nothing),
    "nobody may wait": (queues, "WAIT_S_MAX", 0.0),
    "clients that have left are served": [
        (Admission, "_is_given_up", no),
        (Flow, "note_departures", nothing),
    ],
    "all tables share a queue": (flows, "table_references", lambda *_: ()),
    "all partitions share a line": (flows, "partition_of", nothing),
    "a refused request is executed": [
        (Admission, "_refuse", _begin_anyway),
        (Call, "succeed", _succeed_unless_refused),
    ],
}


def _only(plot, kind, patience, *, is_hot=False, times=5):
    """Return the patches with which every seed has this plot. A surge has so many `times` the capacity."""
    return (
        (play, "PLOTS", [plot]),
        (play, "KINDS", [kind]),
        (play, "PATIENCES", [patience]),
        (play, "HOT_SHARE", float(is_hot)),
        (play, "SURGE_GOODPUT", {times: play.SURGE_GOODPUT[times]}),
    )


_SURGE = _only("surge", "scan", HASTY)
_PUTS = _only("surge", "put", HASTY)
_COLLAPSE = Harm("goodput", "service-not-back", aim=_SURGE)
HARMS = {
    "everything is admitted": _COLLAPSE,
    "a window only grows": _COLLAPSE,
    "a queue never sheds": _COLLAPSE,
    "nobody may wait": Harm(
        "waiting-workers-refused", "refused-below-capacity", aim=_only("crowd", "scan", PATIENT)
    ),
    # Under a steeper surge the queue sheds because it grows.
    "clients that have left are served": Harm(
        "goodput", "service-not-back", aim=_only("surge", "scan", HASTY, times=2)
    ),
    "all tables share a queue": Harm("quiet-table-failed", aim=_PUTS),
    "all partitions share a line": Harm(
        "other-partitions-failed", aim=_only("surge", "query", PATIENT, is_hot=True)
    ),
    "a refused request is executed": Harm("throttled-write-done", aim=_PUTS),
}
