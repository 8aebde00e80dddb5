"""Planted bugs that the simulation of overload must find."""

from router.admission import flows, queues
from router.admission.flows import Admission, Flow
from router.admission.queues import Queue
from router.admission.windows import Window
from tests.simulation.patching import no, nothing, rewritten

_refuse = Admission._refuse


def _refuse_and_begin(admission, flow, request):
    # A call with a place in a window goes straight to its handler.
    request.call.flow, flow.in_flight[request.call] = flow, 0.0
    request.begin()
    _refuse(admission, flow, request)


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
    "a refused request is executed": (Admission, "_refuse", _refuse_and_begin),
}
