"""Whole clusters in which nearly every answer and write is large, and link buffers and byte budgets are small.

What happens to items of 400 KB happens to those of some bytes here, under all faults, and every check of what
clients were told holds all the same.
"""

from collections import Counter

import pytest

from router import call, context
from router.admission import answer_budget
from storagenode.replicas.reads import outlets, query_pages, reading
from tests.simulation.patching import Patch, mutated
from tests.simulation.planted import SEEDS
from tests.simulation.running import passing

NARROW: tuple[Patch, ...] = (
    *((module, "SMALL_ANSWER_BYTES", 40) for module in (answer_budget, call, query_pages, reading)),
    (answer_budget, "SHARED_BYTES", 400),
    (answer_budget, "ASKED_BYTES_MAX", 1_500_000),
    (context, "WRITE_BYTES_MAX", 100),
    (outlets, "LINK_UNSENT_BYTES_MAX", 100),
)


def counted(owner: type, name: str, counts: Counter[str]) -> Patch:
    """The method, and how often it is called."""
    original = owner.__dict__[name]

    def method(*arguments: object) -> object:
        counts[f"{owner.__name__}.{name}"] += 1
        return original(*arguments)

    return owner, name, method


def test_clients_are_told_the_truth_in_pieces() -> None:
    counts: Counter[str] = Counter()
    watched = (
        counted(call.Call, "wait_for_budget", counts),
        counted(call.Call, "wait_to_write", counts),
        counted(answer_budget.ByteBudget, "_look", counts),
        counted(outlets.Outlets, "_look", counts),
    )
    with mutated((*NARROW, *watched)):
        for seed in SEEDS:
            passing("clusters", seed)
            if min(counts[f"{owner.__name__}.{name}"] for owner, name, _ in watched) > 5:
                return
    pytest.fail(f"some way to wait was hardly taken: {counts}")
