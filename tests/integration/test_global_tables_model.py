"""SPIN checks the model of global tables: whole, and without each of its rules."""

import re
import subprocess
from itertools import product
from pathlib import Path

import pytest

from catalog.global_tables.members import Event, Member, State
from tests.support.spin import assert_no_error, search

MODEL = Path(__file__).parents[2] / "docs/testing/global-tables.pml"

pytestmark = pytest.mark.needs("spin", "gcc")


def bounds(allowed: str, *, events: int, replicas: int, restores: int = 1) -> tuple[str, ...]:
    values = {"ALLOWED": allowed, "EVENTS": events, "REPLICAS": replicas, "RESTORES": restores}
    return tuple(f"-D{name}={value}" for name, value in values.items())


SEARCHES = {
    "departures": bounds("DROP+DELETE_TABLE+WRITE", events=3, replicas=3),
    "arrivals": bounds("CREATE+DROP+DELETE_TABLE+WRITE", events=3, replicas=2),
    "late orders": bounds("CREATE+DROP+LATE_ORDER", events=2, replicas=3),
    "abandoned changes": bounds("CREATE+DELETE_TABLE+ABANDON", events=3, replicas=2),
    "lost regions": bounds("CREATE+DROP+REMOVE+ACCEPT+FOUND_ANEW", events=3, replicas=2),
    "undone departures": bounds("DROP+DELETE_TABLE+RESTORE+COPY+WRITE", events=3, replicas=2),
    "earlier replicas": bounds("CREATE+DELETE_TABLE+ABANDON+RESTORE", events=4, replicas=3),
    "old copies": bounds("RESTORE+COPY+ACCEPT+DELETE_ITEM", events=2, replicas=3),
    "stale heirs": bounds("DELETE_TABLE+ACCEPT+RESTORE+DELETE_ITEM", events=3, replicas=2),
    "late items": bounds("FOUND_ANEW+DELETE_ITEM+LATE_ITEM", events=1, replicas=3),
    "copies of dropped replicas": bounds("DROP+RESTORE+DELETE_ITEM", events=2, replicas=3),
    "copies and new replicas": bounds("CREATE+RESTORE+COPY+DELETE_ITEM", events=2, replicas=2),
    "two copies": bounds("CREATE+RESTORE_TWO+DELETE_ITEM", events=3, replicas=2, restores=2),
    "failed replicas": bounds(
        "CREATE+TAKE_NAME+SHORT_SPACE+RESTORE+DELETE_ITEM", events=3, replicas=1
    ),
    "slow clocks": bounds("SLOW_WRITE+DELETE_ITEM", events=0, replicas=3),
    "recoveries": bounds("RECOVER+CREATE+DROP+DELETE_TABLE+ACCEPT", events=3, replicas=2),
    "late feeds": bounds(
        "RESTORE+RECOVER+WRITE+DELETE_ITEM+LATE_ITEM+LATE_EARLIER", events=1, replicas=2
    ),
    "removed regions": bounds("CREATE+REMOVE+DELETE_ITEM", events=2, replicas=3),
}
"""Each search has three regions, and goes through all states within its bounds."""


def violated(directory: Path, *definitions: str) -> list[str]:
    return re.findall(r"assertion violated (\S+)", search(MODEL, directory, *definitions))


@pytest.mark.parametrize("name", SEARCHES)
def test_no_order_of_events_breaks_a_promise(tmp_path, name):
    assert_no_error(search(MODEL, tmp_path, *SEARCHES[name]))


@pytest.mark.parametrize(
    ("rule", "name", "promise"),
    [
        ("IDS", "late orders", "one_order_deletes_one_table"),
        ("OWN_WORD", "lost regions", "only_whole_replicas_serve"),
        ("WHOLE", "lost regions", "only_whole_replicas_serve"),
        ("STRANDED", "lost regions", "only_whole_replicas_serve"),
        ("HEIR", "departures", "a_table_is_left"),
        ("HAND_OVER", "departures", "last_writes_are_handed_over"),
        ("NEW_EPOCH", "undone departures", "last_writes_are_handed_over"),
        ("KEEP", "lost regions", "one_order_deletes_one_table"),
        ("ALL_PROVE", "old copies", "only_old_copies_are_stale"),
        ("TOO_OLD", "old copies", "refusals_have_a_cause"),
        ("NONE_FILLS", "copies and new replicas", "refusals_have_a_cause"),
        ("FLOOR", "copies and new replicas", "refusals_have_a_cause"),
        ("HEARD", "copies and new replicas", "deleted_items_stay_deleted"),
        ("NO_PEERS", "failed replicas", "deleted_items_stay_deleted"),
        ("OLD_PULLS", "two copies", "deleted_items_stay_deleted"),
        ("AT_ONCE", "two copies", "deleted_items_stay_deleted"),
        ("OLD_PUSHES", "late feeds", "deleted_items_stay_deleted"),
        ("LIVE_KEY", "late feeds", "deleted_items_stay_deleted"),
        ("OLD_FEEDS", "late items", "refusals_have_a_cause"),
        ("SKIP", "slow clocks", "up_to_date_is_true"),
        ("FENCE", "recoveries", "only_whole_replicas_serve"),
        ("NO_SOURCE", "recoveries", "only_whole_replicas_serve"),
        ("LAST_FILL", "recoveries", "nothing_waits_for_ever"),
    ],
)
def test_each_rule_is_needed(tmp_path, rule, name, promise):
    assert violated(tmp_path, *SEARCHES[name], f"-DWITHOUT={rule}") == [promise]


def test_the_model_has_the_transitions_and_ranks_of_the_product(tmp_path):
    members = [Member(*each) for each in product((1, 2), State, (0, 1, 2))]
    pairs = list(product(State, Event))
    terms = [f"{event.name}({state.name})" for state, event in pairs]
    terms += [f"RANK(ENTRY({m.replica_id}, {m.incarnation}, {m.state.name}))" for m in members]
    prints = "".join(f'printf("=%d\\n", {term});\n' for term in terms)
    definitions = MODEL.read_text().partition("typedef")[0]
    (tmp_path / "terms.pml").write_text(f"{definitions}init {{\n{prints}}}\n")
    printed = subprocess.check_output(["spin", "terms.pml"], cwd=tmp_path, text=True)
    values = [int(each) for each in re.findall(r"=(\d+)", printed)]

    assert values[: len(pairs)] == [Member(1, state).after(event).state for state, event in pairs]
    ranks = dict(zip(members, values[len(pairs) :], strict=True))
    assert sorted(members, key=ranks.get) == sorted(members, key=lambda each: each.rank)
