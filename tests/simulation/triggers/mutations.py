"""Planted bugs that the simulation of triggers must find."""

from admin.triggers.delivery import balance
from admin.triggers.delivery.delivery import Delivery
from admin.triggers.delivery.lane import Lane
from admin.triggers.delivery.reader import Reader
from admin.triggers.delivery.sender import Sender
from admin.triggers.owner import Owner
from admin.triggers.targets.destinations import KinesisStream
from storagenode.workers.streams.destinations import DestinationBacklogs
from tests.simulation.patching import rewritten
from tests.simulation.planted import Harm
from tests.simulation.triggers.endings import LateRun
from tests.simulation.triggers.play import CalmRun

MUTATIONS = {
    "a child does not wait for its parent": rewritten(
        Reader, "_begin", "await self._wait_for_parent(split_position)", "pass"
    ),
    "the fastest lane is stored": rewritten(
        Reader, "checkpoint", "    min(lanes),", "    max(lanes),"
    ),
    "lanes that are ahead are forgotten": rewritten(
        Reader, "checkpoint", "max(each) > min(lanes)", "False"
    ),
    "lanes are not by item": rewritten(
        Reader,
        "_read_page",
        "lane_of(record.key, len(self._lanes))",
        "record.position % len(self._lanes)",
    ),
    "a window's state is not stored": rewritten(Reader, "checkpoint", "progress.window", "None"),
    "a partial failure counts as a success": rewritten(
        Lane,
        "_attempt",
        'self.problem = ""',
        'self.problem, outcome = "", Outcome(length) if outcome.done else outcome',
    ),
    "what is given up is not reported": rewritten(
        Sender, "report", "await self.target.give_up", "_ = "
    ),
    "a handover does not wait for calls": rewritten(
        Owner, "_finish_calls", "await delivery.sender.close()", "pass"
    ),
    "a handover stores no positions": rewritten(
        Owner, "_supervise", "await delivery.store()", "pass"
    ),
    "each owner chooses an origin": rewritten(
        Owner, "_deliver", "self._state.origin or await", "await"
    ),
    "stored positions are not read": rewritten(
        Delivery, "load", "(origin, _series(self._conversions))", "(origin,)"
    ),
    "a request has two changes of an item": (KinesisStream, "keeps_order", True),
}
_REPEAT = Harm("repeat", preset=CalmRun)
HARMS = {
    "a child does not wait for its parent": Harm("gap"),
    "the fastest lane is stored": Harm("gap"),
    "lanes that are ahead are forgotten": _REPEAT,
    "lanes are not by item": Harm("gap"),
    "a window's state is not stored": Harm("gap: windowed"),
    "a partial failure counts as a success": Harm("gap"),
    "what is given up is not reported": Harm("gap: poisoned"),
    "a handover does not wait for calls": _REPEAT,
    "a handover stores no positions": _REPEAT,
    "each owner chooses an origin": Harm("gap", "not-delivered"),
    "stored positions are not read": _REPEAT,
    "a request has two changes of an item": Harm("gap: kinesis"),
}

ENDING_MUTATIONS = {
    "a reader finishes without looking at its stream's end": rewritten(
        Reader,
        "_wait_for_shard",
        "await self._give_up_trimmed(self._sender.feeds.end_of(feed), feed)",
        "pass",
    ),
    "a stream that has expired is not accounted for": rewritten(
        Owner, "_feeds_of", "self._state.final_label == row.label", "False"
    ),
    "positions are taken for changes": (
        balance,
        "changes_between",
        lambda after, last, _: max(last - after, 0),
    ),
    "nothing is kept for a destination": (DestinationBacklogs, "needs_from", lambda *_: None),
}
ENDING_HARMS = {
    "a reader finishes without looking at its stream's end": Harm(
        "lost-in-silence", preset=LateRun
    ),
    "a stream that has expired is not accounted for": Harm(
        "lost-in-silence", "not-balanced: Stream not found", preset=LateRun
    ),
    "positions are taken for changes": Harm(r"not-balanced: \d+ changes, but", preset=LateRun),
    "nothing is kept for a destination": Harm("gap: kinesis", "not-delivered", preset=LateRun),
}
