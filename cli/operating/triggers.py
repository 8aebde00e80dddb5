"""`quorate triggers`: the lag, the balance, the failures and the last error of each trigger."""

import argparse
import json
import sys
from collections.abc import Iterator
from typing import Final

from cli.base.terminal import plain, render_table
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed, ask_admin
from datamodel.formatting import iso_time
from proto import admin_pb2

TIMEOUT_S: Final = 30.0
SHORT_ID: Final = 8


def run_triggers(flags: argparse.Namespace) -> int:
    """Print the triggers; return 1 if something holds one up."""
    admin, request = find_admin(flags)[0], admin_pb2.DescribeTriggersRequest(id=flags.id)
    try:
        answer = ask_admin(admin, lambda stub: stub.DescribeTriggers(request, timeout=TIMEOUT_S))
    except Failed as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    print(json.dumps(plain(answer), indent=2) if flags.json else "\n".join(_lines(answer)))
    return int(any(each.problem for each in answer.triggers))


def _lines(answer: admin_pb2.Triggers) -> Iterator[str]:
    rows = [
        (
            each.id[:SHORT_ID],
            each.table_name,
            each.target,
            each.state,
            each.admin or "-",
            f"{each.lag_s:.0f} s",
            *map(str, (each.delivered, each.failures, each.given_up, each.filtered, each.waiting)),
        )
        for each in answer.triggers
    ]
    head = (
        "ID",
        "TABLE",
        "TARGET",
        "STATE",
        "ADMIN",
        "LAG",
        "DELIVERED",
        "FAILURES",
        "GIVEN UP",
        "FILTERED",
        "WAITING",
    )
    yield render_table(head, rows) if rows else "no triggers"
    for each in answer.triggers:
        trigger = f"{each.id[:SHORT_ID]} ({each.table_name} to {each.target})"
        if each.problem:
            yield f"{trigger} is held up: {each.problem}"
        if each.last_error not in ("", each.problem):
            yield f"{trigger} last failed at {iso_time(each.last_error_ms / 1000)}: {each.last_error}"
    if any(each.problem for each in answer.triggers):
        yield "Changes wait only as long as their stream keeps them: see docs/run/runbook.md#quoratetriggerheldup"
    for lost in answer.given_up:
        yield (
            f"{iso_time(lost.time_ms / 1000)} gave up {lost.records} of {lost.shard_id},"
            f" {lost.first} to {lost.last}: {lost.condition} {lost.error}"
        )
