"""Seeded moves from the awkward source, in which follower after follower is killed, paused or cut off.

    python -m tests.integration.moving.crashes --seeds 0:300

The seed chooses the stream's view, the source's habits, the kind of load, the application's writes and the faults.
Threads decide how those interleave, so a seed that fails may need several runs to fail again. Each run ends with a
drain, and at that moment both tables must be equal.
"""

import argparse
import sys
import tempfile
import threading
import traceback
from collections import Counter
from dataclasses import replace
from pathlib import Path
from random import Random

from cli.client.replicator_state import Phase
from cli.copying.following.failures import LeaseLost
from cli.copying.following.options import Options
from tests.support.awkward_source import Quirks
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, Move

VIEWS = ("NEW_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY", "OLD_IMAGE")
FAULTS = ("kill", "slow kill", "slow kill", "stop", "pause", "source away", "target away")
"""A kill lets its last request arrive. A slow kill loses it, after a wait in which the state is stored."""
SLOW_S = 6
"""Longer than a follower goes without storing its state."""
FAULT_COUNT = 6
KEYS = 400
HOT_KEYS = 8
SHARD_EVENTS_MAX = 40
HOUR_S = 3600


class Application:
    """Writes to the source, and ends its shards now and then. Any thread may call it."""

    def __init__(self, move, random):
        self._move, self._random = move, random
        self._version = self._shard_events = 0

    def write(self, count):
        with self._move.source.lock:
            for _ in range(count):
                self._write_one(self._move.table, self._random)

    def _write_one(self, table, random):
        number = random.randrange(random.choice((HOT_KEYS, KEYS)))
        key = {"pk": {"S": f"ü/{number // 2}"}, "sk": {"N": str(number % 2)}}
        self._version += 1
        item = key | {"version": {"N": str(self._version)}, "set": {"SS": ["a", "b", "c"]}}
        chance = random.random()
        if chance < 0.25:
            table.delete(key)
        elif chance < 0.35:
            table.put(item | {"until": {"N": str(int(self._move.clock.now_s()) - 1)}})
        elif chance < 0.40:
            table.expire(limit=2)
        elif chance < 0.42 and table.stream and self._shard_events < SHARD_EVENTS_MAX:
            self._shard_events += 1
            end = random.choice((table.stream.split, table.stream.roll_over))
            end(random.choice(table.stream.open_shards))
        else:
            table.put(item)


class Fuse:
    """Lets the application write between a follower's requests, and fires at one of them."""

    def __init__(self, application, random, fire):
        self.has_fired = threading.Event()
        self._application, self._fire = application, fire
        self._operation = random.choice(("BatchWriteItem",) * 4 + ("UpdateItem", "DescribeStream"))
        self._left = random.randint(1, random.choice((6, 30)) if "Batch" in self._operation else 6)
        self._counting, self._is_firing = threading.Lock(), False

    def __call__(self, life, call):
        if self.has_fired.is_set():
            return
        # Not while it only watches its predecessor's lease, which takes many requests.
        self._application.write(call.operation != "GetItem")
        with self._counting:
            self._left -= call.operation == self._operation
            if self._left > 0 or self._is_firing:
                return
            self._is_firing = True
        self._is_firing = self._fire(life)
        if self._is_firing:
            self.has_fired.set()


def run(seed, folder):
    """Do one move, and return what it has met. Raises if the follower fails or the tables differ."""
    random, met = Random(seed), Counter()
    quirks = Quirks(
        shards=random.choice((1, 2, 4, 4, 8, 8, 16, 110)),
        has_timestamps=random.random() < 0.8,
        page_items=random.choice((3, 40)),
        page_records=random.choice((3, 40, 1000)),
        empty_listing_chance=random.choice((0.05, 0.3)),
    )
    load = random.choice(("scan", "scan", "export", "scan of a table without a stream"))
    view = None if "without" in load else random.choice(VIEWS)
    met.update((f"load by {load}", f"view {view or VIEWS[0]}"))
    met["over 100 shards"] += quirks.shards > 100
    with Move(seed, quirks, Quirks(), keys={"pk": "S", "sk": "N"}, view=view) as move:
        move.table.time_to_live = "until"
        application = Application(move, Random(seed))
        move.options = Options(
            parallel=random.choice((1, 4, 8)),
            enable_stream=True,
            empty_pages=quirks.empty_pages + 1,  # the least that is safe
        )
        application.write(600)
        # Shards roll over in mid-run, or the oldest ones also leave the stream.
        ages = (600, 3.9 * HOUR_S, 27.9 * HOUR_S if quirks.shards < 100 else 600)
        move.clock.advance(random.choice(ages))
        if load == "export":
            items, at = move.table.items(), move.clock.now_s() + 55
            application.write(100)
            move.clock.advance(600)
            move.options = replace(move.options, export=write_export(move.table, items, at, folder))
        for _ in range(FAULT_COUNT):
            fault = random.choice(FAULTS)
            phase = _suffer(fault, move, application, random)
            met[f"{fault} while {phase}"] += 1
            application.write(random.randrange(100))
        move.start()
        move.drain()
        move.assert_equal()
        move.states.ask_to_end(NAME)
        move.lives[-1].join()
        move.stop()
        assert (move.row().state.progress.phase, move.row().holder) == (Phase.ENDED, "")
        move.assert_equal()
        writes = {each.operation for each in move.source.calls if each.is_write}
        assert writes <= ({"UpdateTable"} if view is None else set()), "it has changed the source"
        met["changes"] += move.row().state.progress.changes
        met["shards"] += len(move.table.stream.shards)
    return met


def _suffer(fault, move, application, random):
    """Start a follower, let it meet a fault, and return the phase that it was in. None runs afterwards."""
    phases = []

    def fire(life):
        progress = life.replicator.progress()
        if not fault.endswith(("kill", "stop")) and not progress.current_at:
            return False  # it has no lease to lose yet, and would not wait for a side
        phases.append(progress.phase if progress.current_at else "starting")
        if fault == "kill":
            life.kill()
        elif fault == "slow kill":
            move.clock.wait(life.stop, SLOW_S)
            life.kill(is_request_lost=True)
        elif fault == "stop":
            life.stop.set()
        elif fault == "pause":
            life.pause()
        else:
            (move.source if fault == "source away" else move.target).go_away()
        return True

    fuse = Fuse(application, random, fire)
    life = move.start(fuse)
    move.wait(fuse.has_fired.is_set, f"the follower meets the fault: {fault}")
    if fault == "pause":
        _outlast_a_paused_replicator(life, move, application)
    elif fault.endswith("away"):
        application.write(50)
        move.clock.advance(HOUR_S)
        application.write(50)
        retries = life.replicator.retries
        move.wait(lambda: life.replicator.retries > retries, "it tries again after an hour")
        move.source.go_away(0)
        move.target.go_away(0)
        move.drain()
        move.assert_equal()
    move.stop()
    return phases[0]


def _outlast_a_paused_replicator(paused, move, application):
    """A successor takes the lease and catches up. Then the old images of the paused follower reach the target."""
    application.write(100)
    move.start()
    move.drain()
    paused.pause(False)
    paused.join()
    assert isinstance(paused.failure, LeaseLost), paused.failure
    move.drain()
    move.assert_equal()


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seeds", default="0:20", metavar="FIRST:END")
    first, end = map(int, parser.parse_args().seeds.split(":"))
    met, failed = Counter(), []
    for seed in range(first, end):
        with tempfile.TemporaryDirectory() as folder:
            try:
                met += run(seed, Path(folder))
            except Exception:  # noqa: BLE001 - it is printed, and the other seeds run
                print(f"seed {seed}: {traceback.format_exc()}", flush=True)
                failed.append(seed)
    for name, count in sorted(met.items()):
        print(f"{count:>10,}  {name}")
    print(f"{end - first - len(failed)} seeds end with equal tables; failed: {failed or 'none'}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
