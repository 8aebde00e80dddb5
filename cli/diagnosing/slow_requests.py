"""`quorate slow-requests`: prints the slow requests of all routers. What is missing is said on standard error."""

import argparse
import json
import sys
from collections.abc import Iterator
from typing import Any, Final

import grpc

from cli.base.escaping import printable
from cli.base.terminal import plain, render_table
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed, ask_admin
from datamodel.formatting import iso_time
from proto import admin_pb2

TIMEOUT_S: Final = 30.0
"""Well above the time that an admin gives to storage nodes and routers together."""

_HEAD: Final = (
    "TIME", "MS", "OPERATION", "TABLE", "CALLER", "PARTITION", "ATTEMPTS", "TIME WENT TO", "OUTCOME", "REQUEST ID",
)  # fmt: skip
_NO_ADMIN: Final = 'Without an admin, look for "slow request" in the logs of the routers.'


def show(flags: argparse.Namespace) -> int:
    """Run the command; returns its exit code."""
    try:
        found = _fetch(flags)
    except Failed as error:
        _say(str(error))
        return 1
    except KeyboardInterrupt:
        return 130
    requests = list(reversed(found.requests))
    if flags.json:
        print(json.dumps(plain(found), indent=2))
    elif flags.waits or flags.request_id:
        print(*map(_in_detail, requests), sep="\n\n", end="\n" if requests else "")
    elif requests:
        print(render_table(_HEAD, [list(map(printable, _row(each))) for each in requests]))
    sys.stdout.flush()
    if found.is_unknown_table:
        _say(f"the admin knows no table {flags.table}")
    for note in notes(found, flags.since or 0):
        _say(note)
    return 0 if found.routers and not any(each.problem for each in found.routers) else 1


def _fetch(flags: argparse.Namespace) -> admin_pb2.SlowRequestsResponse:
    if flags.until is not None and flags.until <= max(flags.since or 0, 0):
        raise Failed("--until must be later than --since, and than 1970")
    request = admin_pb2.SlowRequestsRequest(
        limit=flags.last,
        since_s=max(flags.since or 0, 0),
        until_s=flags.until,
        # An argument that is not UTF-8 cannot be put into a message as it is.
        table_name=printable(flags.table),
        request_id=printable(flags.request_id),
        min_duration_ms=flags.min_ms,
    )

    def call(stub: Any) -> Any:
        try:
            return stub.SlowRequests(request, timeout=TIMEOUT_S)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE:
                raise Failed(
                    f"the admin process at {admin}: {error.details()}. {_NO_ADMIN}"
                ) from None
            raise

    admin, _ = find_admin(flags)
    found: admin_pb2.SlowRequestsResponse = ask_admin(admin, call)
    return found


def notes(found: admin_pb2.SlowRequestsResponse, since_s: float) -> Iterator[str]:
    """Say what the answer leaves out, and why."""
    if not found.routers:
        yield "no router was found: none runs, or no storage node answers"
    for router in found.routers:
        if router.problem:
            yield f"the router {router.name} is left out: {router.problem}"
        elif not router.threshold_ms:
            yield f"the router {router.name} logs no slow requests (--slow-request-ms 0)"
        elif 0 < since_s < router.kept_since_s:
            yield f"the router {router.name} remembers nothing before {iso_time(router.kept_since_s)}; see its log"
    if dropped := sum(router.dropped for router in found.routers):
        yield f"slow requests that were dropped because of the log's rate limit: {dropped:,}"
    if found.hidden:
        yield f"requests that are left out because you lack dynamodb:DescribeTable on a table: {found.hidden}"
    if found.requests and not found.shows_callers:
        yield "callers are shown only with the permission quorate:ReadAuditTable"
    if found.next_until_s:
        yield "there are older ones: use --last or --until"
    elif not (found.requests or found.hidden) and any(each.threshold_ms for each in found.routers):
        yield "no slow request matches"


def _row(request: admin_pb2.SlowRequest) -> list[str]:
    partition = str(request.partitions[0].group) if request.partitions else "-"
    return [
        iso_time(request.time_s),
        f"{request.duration_ms:,}",
        request.operation,
        _first_of(request.tables[0] if request.tables else "-", len(request.tables)),
        request.caller.split(":", 5)[-1] or request.source_ip or "-",
        _first_of(partition, request.partition_count),
        str(request.attempts),
        ", ".join(f"{part.cause} {part.ms:,}" for part in request.spent[:2]),
        request.error or "OK",
        request.request_id,
    ]


def _first_of(first: str, count: int) -> str:
    return f"{first} +{count - 1}" if count > 1 else first


def _in_detail(request: admin_pb2.SlowRequest) -> str:
    tables = f" on {', '.join(request.tables)}" if request.tables else ""
    caller = " at ".join(filter(None, (request.caller, request.source_ip)))
    outcome = request.error or "OK"
    lines = [
        f"{iso_time(request.time_s)}  {request.operation}{tables} took {request.duration_ms:,} ms: {outcome}",
        f"  Request {request.request_id}",
        f"  Over {request.transport} to {request.router}" + (f", from {caller}" if caller else ""),
        "  Time went to: " + ", ".join(f"{part.cause} {part.ms:,} ms" for part in request.spent),
    ]
    for each in request.partitions:
        of = f" of {each.table}" * bool(each.table) + f", index {each.index}" * bool(each.index)
        lines.append(f"  Attempts at partition {each.group}{of}: {each.attempts}")
    if others := request.partition_count - len(request.partitions):
        attempts = request.attempts - sum(each.attempts for each in request.partitions)
        lines.append(f"  Attempts at {others} more: {attempts}")
    waits = [
        [
            f"{each.at_ms:,}",
            f"{each.ms:,}",
            each.cause,
            str(each.group or "-"),
            each.node or "-",
            each.outcome,
        ]
        for each in request.waits
    ]
    if waits:
        table = render_table(("AT MS", "MS", "WAIT", "PARTITION", "NODE", "OUTCOME"), waits)
        lines += [f"    {line}" for line in table.split("\n")]
    return "\n".join(map(printable, lines))


def _say(message: str) -> None:
    print(f"quorate: {printable(message)}", file=sys.stderr)
