"""No single slip in a template makes `quorate apply` take anything from a table."""

import re
from pathlib import Path

import pytest

from cli.applying.live import Live, Options
from cli.applying.planning.slips import steps_to_confirm
from cli.applying.planning.tables import plan_table
from cli.applying.record import record_for
from cli.applying.templates.reading import read_templates
from cli.seeding.reading import read_seed
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs

SLIPS = Path(__file__).parent / "slips"
PARAMETERS = {
    "cloudformation.yaml": {"Env": "prod"},
    "sam.yaml": {},
    "serverless.yml": {"stage": "prod"},
}
REBUILT = ("confirm",)
RENAMINGS = {
    "cloudformation.yaml": {
        ("total", REBUILT),
        ("customer", REBUILT),
        ("expires", ("switch time to live off for the attribute expires", "confirm")),
        ("team", ("remove the table's tags team",)),
    },
    "sam.yaml": {("team", ("remove the table's tags team",))},
    "serverless.yml": set(),
}
"""Names that the author chooses and writes once. Another spelling is a valid change, which keeps items and past."""


def wrongly_indented(text):
    """Each line at every other level up to two deeper, and one space off; alone, and with the lines below it."""
    lines = text.splitlines()
    depths = [len(line) - len(line.lstrip()) for line in lines]
    for at, depth in enumerate(depths):
        block_end = next(
            (it for it in range(at + 1, len(lines)) if depths[it] <= depth), len(lines)
        )
        for shift in {*range(-depth, 5, 2), -1, 1} - {0}:
            for end in {at + 1, block_end}:
                moved = [" " * (depths[it] + shift) + lines[it].lstrip() for it in range(at, end)]
                yield (
                    f"lines {at + 1} to {end} by {shift}",
                    "\n".join(lines[:at] + moved + lines[end:]),
                )


def mistyped(text):
    """Each word with a letter dropped, doubled, replaced, in the other case, or exchanged with the next."""
    for found in re.finditer(r"[A-Za-z_]{2,}", text):
        word = found[0]
        for typed in {
            word[:-1],
            word + word[-1],
            f"q{word[1:]}",
            word[0].swapcase() + word[1:],
            word[:-2] + word[-1] + word[-2],
        } - {word}:
            yield word, text[: found.start()] + typed + text[found.end() :]


def tables_in(file, text):
    file.write_text(text)
    inputs = Inputs(
        "us-east-1", "0" * 12, PARAMETERS[file.name], "", {"PROTECT": "true"}, is_strict=True
    )
    return read_templates(read_seed([file], inputs, 1 << 20), inputs, ()).tables


def as_applied(table):
    key = {"SSEDescription": {"KMSMasterKeyArn": table.key}} if table.key else {}
    return Live(
        table=table.described | key | {"DeletionProtectionEnabled": bool(table.is_protected)},
        record=record_for(table, None, ()),
        has_wanted_key=True,
        time_to_live=table.time_to_live or "",
        recovery_days=table.recovery_days,
        tags=table.tags,
    )


def removals(file, slips):
    """Return each slip whose plan would be carried out and takes something away, with those steps."""
    text = (SLIPS / file.name).read_text()
    tables = tables_in(file, text)
    live = {each.name: as_applied(each) for each in tables}
    for each in tables:
        assert each.recovery_days >= 30
        assert not each.origin.slip_reasons
        assert not plan_table(each, live[each.name], Options()).has_drift
    found = set()
    for slip, changed in slips(text):
        try:
            tables = tables_in(file, changed)
        except SeedError:
            continue
        plans = [plan_table(it, live.get(it.name, Live()), Options()) for it in tables]
        steps = tuple(
            "confirm" if step in steps_to_confirm(plan, Options()) else step.text
            for plan in plans
            for step in plan.steps
            if step.loss or re.search(r"\b(off|remove|delete|default)\b", step.text)
        )
        if steps and not any(plan.obstacles for plan in plans):
            found.add((slip, steps))
    return found


@pytest.mark.parametrize("name", PARAMETERS)
def test_no_wrong_indentation_removes_anything(tmp_path, name):
    assert removals(tmp_path / name, wrongly_indented) == set()


@pytest.mark.parametrize("name", PARAMETERS)
def test_no_mistyped_word_loses_data(tmp_path, name):
    assert removals(tmp_path / name, mistyped) == RENAMINGS[name]
