"""`quorate usage`: asks an admin for a month's sums, and prints them."""

import argparse
import json
from collections.abc import Iterator
from itertools import groupby
from typing import Any, Final

import grpc

from cli.base.failures import EXIT_INCOMPLETE, CommandFailed
from cli.base.terminal import plain, render_table
from cli.connecting.connection import admin_stub
from cli.connecting.flags import find_admin
from datamodel.formatting import duration, iso_time, size
from proto import admin_pb2

TIMEOUT_S: Final = 600.0

_SUMS: Final = ("READ UNITS", "WRITE UNITS", "RCU-HOURS", "WCU-HOURS", "MEAN BYTES")


def usage(flags: argparse.Namespace) -> int:
    """Run the command; returns its exit code."""
    admin, _ = find_admin(flags)
    request = admin_pb2.UsageRequest(month=flags.month, tag_key=flags.by_tag)
    answer = admin_pb2.UsageResponse()
    try:
        with admin_stub(admin) as stub:
            for part in stub.Usage(request, timeout=TIMEOUT_S):
                answer.MergeFrom(part)
    except grpc.RpcError as error:
        if error.code() in (grpc.StatusCode.OUT_OF_RANGE, grpc.StatusCode.FAILED_PRECONDITION):
            raise CommandFailed(error.details()) from error
        raise CommandFailed(f"the admin process at {admin}: {error.details()}") from error
    if flags.json:
        print(json.dumps(_as_json(answer, flags.by_tag), indent=2))
    else:
        print(_table(answer, flags.by_tag), "", *_notes(answer), sep="\n")
    return EXIT_INCOMPLETE if answer.gaps else 0


def _as_json(answer: admin_pb2.UsageResponse, tag_key: str | None) -> dict[str, Any]:
    """Return the answer as JSON. The value of a missing tag is null, since a tag's value may be empty."""
    document = plain(answer)
    for row, shown in zip(answer.rows, document["rows"], strict=True):
        if not row.HasField("tag_value"):
            shown["tag_value"] = None
        for name in ("table_name", "created_ms") if tag_key else ("tag_value",):
            del shown[name]
    return document


def _table(answer: admin_pb2.UsageResponse, tag_key: str | None) -> str:
    lines = []
    for row in answer.rows:
        if tag_key:
            value = (row.tag_value or "(empty)") if row.HasField("tag_value") else "(no tag)"
            named = value, f"{row.tables:,}"
        else:
            deleted = " (deleted)" if row.deleted_tables else ""
            named = row.table_name + deleted, iso_time(row.created_ms / 1000)
        units = (
            *(row.consumed_read_units, row.consumed_write_units),
            *(row.provisioned_read_unit_hours, row.provisioned_write_unit_hours),
        )
        lines.append((*named, *(f"{each:,.1f}" for each in units), size(round(row.mean_bytes))))
    head = (f"TAG {tag_key}", "TABLES") if tag_key else ("TABLE", "CREATED")
    return render_table((*head, *_SUMS), lines)


def _notes(answer: admin_pb2.UsageResponse) -> Iterator[str]:
    yield f"{answer.month} in UTC, with data for {duration(answer.counted_seconds)}."
    if (since := iso_time(answer.history_since_ms / 1000)) > answer.month:
        yield f"There is no data from before {since}, when this cluster's history began."
    whole = [gap.day for gap in answer.gaps if gap.is_whole]
    # In a run of days, the day of the month less the place in the list stays the same.
    for _, run in groupby(enumerate(whole), lambda each: int(each[1][-2:]) - each[0]):
        first, *others = (day for _, day in run)
        yield f"No data from {first} to {others[-1]}." if others else f"No data for {first}."
    for gap in answer.gaps:
        if not gap.is_whole:
            yield f"No data for {duration(gap.seconds)} of {gap.day}."
