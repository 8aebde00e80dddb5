"""Compare Quorate with a model of DynamoDB, on random tables and requests."""

import argparse
import pickle
import secrets
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from tests.model.campaign import Campaign, describe, run_on
from tests.model.drivers.setups import THRESHOLD_CHOICES


def seed_range(text: str) -> range:
    first, _, end = text.partition(":")
    if not (seeds := range(int(first), int(end or int(first) + 1))):
        raise ValueError(text)
    return seeds


def _new_seeds(minutes: float) -> Iterator[int]:
    deadline = time.monotonic() + 60 * minutes
    while time.monotonic() < deadline:
        yield secrets.randbits(32)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.model", description=__doc__)
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument(
        "--seeds", type=seed_range, metavar="A[:B]", help="run seed A, or those from A to before B"
    )
    what.add_argument("--minutes", type=float, metavar="N", help="run new random seeds for so long")
    what.add_argument(
        "--replay", type=Path, metavar="FILE", help="run the steps that a failure has saved"
    )
    parser.add_argument(
        "--processes", action="store_true", help="use real clusters under `quorate up`"
    )
    parser.add_argument(
        "--thresholds", choices=THRESHOLD_CHOICES, help="default: each seed draws one"
    )
    parser.add_argument(
        "--shrink-seconds",
        type=float,
        default=120,
        metavar="N",
        help="for each failure (default: 120)",
    )
    parser.add_argument(
        "--keep-going", action="store_true", help="do not stop at the first failure"
    )
    return parser


def main(argv: list[str]) -> int:
    flags = _parser().parse_args(argv)
    if flags.replay:
        failure = run_on(*pickle.loads(flags.replay.read_bytes()))
        print(describe(failure) if failure else "passed")
        return int(bool(failure))
    campaign, passed, failed = Campaign(flags.processes, flags.thresholds), 0, []
    for seed in flags.seeds or _new_seeds(flags.minutes):
        print(f"seed {seed} ({campaign.setup(seed)}): ", end="", flush=True)
        started = time.monotonic()
        if (failure := campaign.run(seed)) is None:
            print(f"passed in {time.monotonic() - started:.1f} s")
            passed += 1
            continue
        print(
            f"FAILED at step {len(failure.scenario.steps)}, in {failure.mismatch.subject}",
            flush=True,
        )
        print(campaign.report(seed, failure, flags.shrink_seconds))
        failed.append(seed)
        if not flags.keep_going:
            return 1
    for name, count in sorted(campaign.reached.items()):
        print(f"{count:9,} {name}")
    print(f"{passed} passed, {len(failed)} failed", *failed)
    # A single seed is run to repeat a failure, and cannot reach everything.
    missed = [] if len(flags.seeds or ()) == 1 else campaign.missed()
    if missed:
        print("FAILED, because these were never reached:", "; ".join(missed))
    return int(bool(failed or missed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
