"""Rules of a recovery switched off, one at a time, and what each must cause."""

from typing import Any

import cli.recovery.catalog_repair
from storagenode.groups import restarts
from storagenode.network.given_up import GivenUpDisks
from storagenode.serving import recovery_service
from storagenode.workers.global_indexes.feeder import Target
from tests.simulation.groups.recovery import play
from tests.simulation.groups.recovery.stale_survivor import StaleSurvivor
from tests.simulation.planted import Harm

_HELD = recovery_service._held
_ADD = GivenUpDisks.add


def _promise_too_much(replica: Any) -> Any:
    held = _HELD(replica)
    held.complete_us += 2_000_000
    return held


def _stay_alive(self: GivenUpDisks, node_ids: Any) -> None:
    _ADD(self, set(node_ids) - {self._own_node_id})


MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "the warning names too late a time": (recovery_service, "_held", _promise_too_much),
    "a disk that was given up goes on": (GivenUpDisks, "add", _stay_alive),
    "nothing follows the restart": (cli.recovery.catalog_repair, "_table_jobs", lambda *_: ()),
    "an index stays out of step": (Target, "_skip", lambda self: None),
    "the feed goes on as if nothing was lost": (
        restarts,
        "with_new_history",
        lambda group, state, now_ms: (state, []),
    ),
}
ONE_SURVIVOR = (play, "NODES", [3]), (play, "COMEBACKS", ["as they were"])
HARMS = {
    "the warning names too late a time": Harm("lost", aim=ONE_SURVIVOR),
    "a disk that was given up goes on": Harm("given-up-disk-runs", aim=ONE_SURVIVOR),
    "nothing follows the restart": Harm("index-differs", preset=StaleSurvivor, has_stream=False),
    "an index stays out of step": Harm(
        r"not-whole: jobs \[\(.recover", preset=StaleSurvivor, has_stream=False
    ),
    "the feed goes on as if nothing was lost": Harm(
        "stream-misses", "no-service: GetShardIterator", preset=StaleSurvivor, has_stream=True
    ),
}
