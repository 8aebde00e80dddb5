"""What each planted bug of whole clusters must cause, and the runs that aim at them."""

from tests.simulation.campaigns import limits
from tests.simulation.clusters import processes
from tests.simulation.clusters.changes import Changers
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.workload import Run
from tests.simulation.parts import repeat
from tests.simulation.patching import nothing, yes
from tests.simulation.planted import Harm


def _let_items_expire(changers: Changers) -> None:
    """Name the attribute `f` for time to live, and change no setting afterwards."""
    members = {
        "TableName": TABLE,
        "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "f"},
    }
    changers._cluster.routers[0].call("UpdateTimeToLive", members, nothing)
    repeat(changers._world, changers, 6.0, changers._mortal)


FEEDS = ((Run, "shares", Run.shares | {"global indexes": 1.0, "stream": 1.0, "transactions": 0.0}),)
TRANSACTIONS = ((Run, "shares", dict.fromkeys(Run.shares, 0.0) | {"transactions": 1.0}),)
COLD_READS = ((processes, "has_cold_reads", yes),)
_CALM = (Fate, "begin", nothing), (Run, "faults_s", 4.0), (Run, "_break_one", nothing)
_SHORT_MEMORY = (*_CALM, (limits, "drawn", lambda seed: {limits.MEMORY: 200_000}))
"""The late copies of writes, which need no fault, come when their requests are forgotten."""
CALM_FEEDS = (*FEEDS, *_CALM, (Changers, "begin", _let_items_expire))
"""For bugs that need indexes, a stream or time to live, but no fault."""

# Several checkers watch each promise, and the first that sees it broken ends the run.
_LOST = "commit-mismatch", "leader-incomplete", "log-matching", "not-linearizable", "not-as-written"
_REPEATED = "not-linearizable", "never-written", "not-as-written", "counter"
_DIVERGED = "replicas-differ", "counters"
_WENT_BACK = "error-logged: this disk went back in time"  # a peer has noticed that it lost what it acknowledged
_OUTSIDE = "fatal: exit"
_UNSERVED = "not-served", "not-converged: is not served|members"
_WRONG_INDEX = "global-index", "not-as-asked: the index", "index-scrub"
_TORN = (
    "serializable",
    "linearizable list",
    "sum",
    "read alone",
    "lost",
    "not-whole",
    "refused-but-done",
)

_LOST_WRITE = Harm(*_LOST)
_DONE_TWICE = Harm(*_REPEATED)
_SESSION = Harm("session")
_INDEX = Harm(*_WRONG_INDEX, aim=FEEDS)
_TRANSACTION = Harm(*_TORN, aim=TRANSACTIONS)
_LIST = Harm("list as told", "linearizable list", aim=TRANSACTIONS)
_NOT_EXPIRED = "not-converged: has expired", "not-as-asked: have expired"

HARMS = {
    "the catalog is not looked for again": Harm("no-table", *_UNSERVED),
    "ack before fsync": Harm(*_LOST, "set-aside: records without a base", _WENT_BACK),
    "no memory of requests": _DONE_TWICE,
    "a forgotten request is taken for a new one": Harm(*_REPEATED, aim=_SHORT_MEMORY),
    "memory by wall clock": _DONE_TWICE,
    "queued retries done again": _DONE_TWICE,
    "refusals before they are certain": Harm("not-linearizable"),
    "a lease without end": Harm("leases-overlap"),
    "unsynced tail believed": _LOST_WRITE,
    "refusals not remembered": _DONE_TWICE,
    "full disk acknowledged": _LOST_WRITE,
    "damaged log taken for torn": _LOST_WRITE,
    "items without a checksum": Harm(
        *_DIVERGED, "never-written", "not-as-written", "not-linearizable"
    ),
    "wiped disk taken for the old one": Harm(*_LOST, _WENT_BACK, "two-leaders", *_UNSERVED),
    "difference found and left": Harm("not-converged: is damaged|members"),
    "entries stay in indexes": Harm("index-differs"),
    "nothing behind a snapshot": Harm(*_DIVERGED, *_UNSERVED),
    "newest disk by its clock": Harm(*_UNSERVED),
    "writes forgotten by their router": _SESSION,
    "reads forgotten by their router": _SESSION,
    "eventual reads of whatever is there": _SESSION,
    "commit known late after a start": Harm("session", *_UNSERVED),
    # feeds.py
    "batches done whatever their position": _INDEX,
    "batches done when sent": _INDEX,
    "pages of an older state": _INDEX,
    "feeds trimmed before indexes have them": Harm(
        *_WRONG_INDEX, "not-converged: index group", aim=FEEDS
    ),
    "shards never closed": Harm("shards", aim=FEEDS),
    "expiry not checked again": Harm("expired-too-early", "expired-unasked", aim=FEEDS),
    "old entries of changed keys": Harm(*_WRONG_INDEX, aim=CALM_FEEDS),
    "positions not in snapshots": Harm(*_WRONG_INDEX, "not-converged: index group", aim=FEEDS),
    "rules forgotten by new leaders": Harm(*_WRONG_INDEX, "stream", "not-in-stream", aim=FEEDS),
    "feeds not in snapshots": Harm("stream", "stream-read", "replicas-differ", aim=FEEDS),
    "expiries not in snapshots": Harm(*_NOT_EXPIRED, "replicas-differ", aim=FEEDS),
    "what changes nothing recorded": Harm("stream", "stream-read", aim=CALM_FEEDS),
    "indexes without a beginning": Harm(*_WRONG_INDEX, "not-converged: index group", aim=FEEDS),
    "renewed expiries not noted": Harm(*_NOT_EXPIRED, aim=CALM_FEEDS),
    # splits.py
    "two replicas with the same keys": Harm(*_DIVERGED),
    "writes done behind the split": Harm(_OUTSIDE),
    "reads that wait across a split": Harm("not-owned"),
    "followers that read what went": Harm("not-owned"),
    "writes not counted": Harm("counters"),
    "estimates taken for exact": Harm("counters"),
    "counted while the log is busy": Harm("counters"),
    "indexes not told of children": Harm("untold-child", aim=FEEDS),
    "children taken for filled": _INDEX,
    "intents lost in a split": _TRANSACTION,
    "tokens lost in a split": _TRANSACTION,
    "shards go on behind a split": Harm("shards", "stream", "stream-read", aim=FEEDS),
    "positions begin anew": Harm("stream", "stream-read", *_WRONG_INDEX, aim=FEEDS),
    "requests not remembered by children": _DONE_TWICE,
    "splits forgotten with their leader": Harm("not-converged: jobs"),
    "children opened without a state": Harm(*_DIVERGED, *_LOST),
    "the old range behind a new state": Harm(*_DIVERGED, "not-owned"),
    "children that wait for a timeout": Harm("led-late"),
    "children taken for left-overs": Harm(*_UNSERVED, "not-converged: jobs"),
    # transactions.py
    "decisions not remembered": _TRANSACTION,
    "closed without a report": _TRANSACTION,
    "decided in spite of intents": _TRANSACTION,
    "given up and decided all the same": _TRANSACTION,
    "given up, but not in snapshots": _TRANSACTION,
    "intents not in snapshots": _TRANSACTION,
    "committed again and again": _TRANSACTION,
    "committed ones called cancelled": _TRANSACTION,
    "single writes pass intents": _TRANSACTION,
    "reads in one round": _TRANSACTION,
    "changing items read": _TRANSACTION,
    "tokens known to one leader": _TRANSACTION,
    "tokens have no partition": _TRANSACTION,
    "tokens not remembered": _TRANSACTION,
    "answered before it can be seen": _LIST,
    "forgotten before it is done": _TRANSACTION,
    "forgotten when heard of": _TRANSACTION,
    "heard of, and shown as it was": _LIST,
    "new leaders show before they ask": _LIST,
}
JOINT_HARMS = {
    "joint: not remembered": Harm(*_TORN),
    "joint: a first copy is not ruled out": Harm(*_TORN),
    "joint: passes intents": Harm(*_TORN),
    "joint: shares in several entries": Harm(*_TORN),
    "joint: done behind a split": Harm(_OUTSIDE),
    "joint: forgotten by its router": Harm("list as told"),
}
