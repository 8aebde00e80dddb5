"""`quorate advise`: asks an admin for all pages of its advice, and prints them."""

import argparse
import json
import shlex
import sys
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import grpc

from cli.base.terminal import plain, render_table
from cli.connecting.connection import AdminTarget, admin_stub
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed
from datamodel.formatting import duration, size
from datamodel.plurals import counted
from proto import admin_pb2
from runtime.settings.tls import CLUSTER_TLS
from services.advice import hot_keys
from services.advice.findings import moment, money
from services.advice.prices import (
    PRICES_BYTES_MAX,
    BadPrices,
    decode_prices,
    read_prices,
    shipped_text,
)

TIMEOUT_S: Final = 60.0
PAGES_MAX: Final = 20
"""Maximum number of pages fetched without --all. An admin works on a page for about two seconds at most."""
WIDTH: Final = 100

_PLANS: Final = {
    "present": "as it is set",
    "on_demand": "on demand",
    "provisioned": "provisioned",
    "auto_scaling": "auto scaling",
    "reserved_1_year": "reserved, 1 year",
    "reserved_3_years": "reserved, 3 years",
}
_CLASSES: Final = {"STANDARD": "Standard", "STANDARD_INFREQUENT_ACCESS": "Standard-IA"}
_UNKNOWN: Final = "-"


def advise(flags: argparse.Namespace) -> int:
    """Run the command; returns its exit code."""
    if flags.show_prices:
        sys.stdout.write(shipped_text())
        return 0
    try:
        prices = "" if flags.prices is None else _read_file(flags.prices)
        admin, cluster = find_admin(flags)
        advice = _fetch(admin, _request(flags, prices, cluster.http if cluster else ""), flags.all)
    except Failed as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("quorate: interrupted", file=sys.stderr)
        return 1
    if flags.json:
        print(json.dumps(_as_json(advice), indent=2))
    else:
        print("\n\n".join(_sections(advice, in_detail=bool(flags.table))))
    return 0


def _read_file(path: Path) -> str:
    try:
        with path.open("rb") as file:
            text = decode_prices(file.read(PRICES_BYTES_MAX + 1))
        read_prices(text)
    except OSError as error:
        raise Failed(f"the price list {path} cannot be read: {error.strerror}") from None
    except BadPrices as error:
        raise Failed(f"the price list {path} cannot be used: {error}") from None
    return text


def _request(flags: argparse.Namespace, prices: str, endpoint_url: str) -> admin_pb2.AdviseRequest:
    """Build the request. Advised `quorate` commands get the flags with which this one found its admin."""
    given = {
        "--data-dir": flags.data_dir.absolute() if "typed_data_dir" in flags else None,
        "--admin": flags.admin if "typed_admin" in flags else None,
        "--credentials": flags.credentials and flags.credentials.absolute(),
        "--profile": flags.profile,
        CLUSTER_TLS.flag: flags.cluster_tls and flags.cluster_tls.absolute(),
    }
    try:
        return admin_pb2.AdviseRequest(
            table_name=flags.table,
            days=flags.days,
            prices=prices,
            after=flags.after,
            endpoint_url=flags.endpoint_url or endpoint_url,
            admin_flags=[f"{flag}={value}" for flag, value in given.items() if value],
        )
    except ValueError:
        raise Failed("an argument is not UTF-8") from None


def _fetch(
    admin: AdminTarget, request: admin_pb2.AdviseRequest, is_endless: bool
) -> admin_pb2.AdviseResponse:
    """Fetch all pages and merge them, with the urgent findings first."""
    try:
        with admin_stub(admin) as stub:
            whole: admin_pb2.AdviseResponse = stub.Advise(request, timeout=TIMEOUT_S)
            pages = 1
            while whole.next_after and (is_endless or pages < PAGES_MAX):
                request.after = whole.next_after
                page = stub.Advise(request, timeout=TIMEOUT_S)
                whole.nodes.extend(page.nodes)
                whole.tables.extend(page.tables)
                whole.findings.extend(page.findings)
                whole.next_after, whole.tables_left = page.next_after, page.tables_left
                pages += 1
    except grpc.RpcError as error:
        if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
            raise Failed(f"the admin process at {admin}: {error.details()}") from error
        raise Failed(error.details()) from error
    whole.findings.sort(key=lambda finding: not finding.is_urgent)
    return whole


def _as_json(advice: admin_pb2.AdviseResponse) -> dict[str, Any]:
    """Return the advice as JSON. A node's unknown figures are null, since 0 would say that its disk is full."""
    document = plain(advice)
    for node, shown in zip(advice.nodes, document["nodes"], strict=True):
        for field in node.DESCRIPTOR.fields:
            if field.has_presence and not node.HasField(field.name):
                shown[field.name] = None
    return document


def _sections(advice: admin_pb2.AdviseResponse, *, in_detail: bool) -> Iterator[str]:
    start_s, end_s = advice.start_ms / 1000, advice.end_ms / 1000
    yield f"Traffic from {moment(start_s)} to {moment(end_s)} ({duration(end_s - start_s)})."
    yield from map(_wrapped, advice.notes)
    if advice.nodes:
        yield _nodes(advice.nodes)
    yield f"On AWS in {advice.prices_region}, at the prices of {advice.prices_date}, this would have cost:"
    if not advice.tables:
        yield "(no tables)"
    elif in_detail:
        yield from _table_in_detail(advice.tables[0], advice.currency)
    else:
        yield _tables(advice.tables, advice.currency)
    if any(cost.is_unsure for table in advice.tables for cost in table.costs):
        yield "? marks a figure that depends on an unsure price."
    yield "\n".join(["Left out:", *(_wrapped(each, "  - ") for each in advice.left_out)])
    yield from map(_finding, advice.findings) if advice.findings else ["Nothing to advise."]
    if advice.next_after:
        yield (
            f"Stopped early, with {counted(advice.tables_left, 'table')} left."
            f" Go on with --after={shlex.quote(advice.next_after)}, or pass --all."
        )


def _wrapped(text: str, first: str = "") -> str:
    return textwrap.fill(
        text,
        WIDTH,
        initial_indent=first,
        subsequent_indent=" " * len(first),
        break_long_words=False,
        break_on_hyphens=False,
    )


def _nodes(nodes: Sequence[admin_pb2.NodeHeadroom]) -> str:
    def row(node: admin_pb2.NodeHeadroom) -> list[str]:
        full = "not filling" if node.HasField("growth_bytes_day") else _UNKNOWN
        return [
            node.name,
            f"{100 - node.busy * 100:.0f} %" if node.HasField("busy") else _UNKNOWN,
            size(node.stored_bytes) if node.HasField("stored_bytes") else _UNKNOWN,
            size(node.free_bytes) if node.HasField("free_bytes") else _UNKNOWN,
            duration(node.full_in_s) if node.HasField("full_in_s") else full,
        ]

    return render_table(["NODE", "IDLE CPU", "DATA", "FREE", "DISK FULL IN"], list(map(row, nodes)))


def _sum(value: float, cost: admin_pb2.Cost, currency: str) -> str:
    return money(value, currency) + ("?" if cost.is_unsure else "")


def _tables(tables: Sequence[admin_pb2.TableCosts], currency: str) -> str:
    def cell(table: admin_pb2.TableCosts, plan: str, *, is_own: bool = True) -> str:
        for cost in table.costs:
            if cost.plan == plan and (cost.table_class == table.table_class) == is_own:
                throttled = f" ({cost.throttled_minutes:,} min)" if cost.throttled_minutes else ""
                return _sum(cost.total, cost, currency) + throttled
        return _UNKNOWN

    head = ["TABLE", "AS SET", "ON DEMAND", "PROVISIONED", "AUTO SCALING", "1 YEAR", "3 YEARS"]
    rows = [
        [table.name, *(cell(table, plan) for plan in _PLANS), cell(table, "present", is_own=False)]
        for table in tables
    ]
    legend = (
        "Each figure is throughput and storage of a table with its indexes. In brackets are the minutes that would"
        " have been throttled. The years are reserved capacity. `quorate advise TABLE` has more."
    )
    return f"{render_table([*head, 'OTHER CLASS'], rows)}\n\n{_wrapped(legend)}"


def _table_in_detail(table: admin_pb2.TableCosts, currency: str) -> Iterator[str]:
    present = table.costs[0].total

    def row(cost: admin_pb2.Cost) -> list[str]:
        return [
            _CLASSES.get(cost.table_class, cost.table_class),
            _PLANS.get(cost.plan, cost.plan),
            *(money(part, currency) for part in (cost.reads, cost.writes, cost.storage)),
            _sum(cost.total, cost, currency),
            f"{round(100 - 100 * cost.total / present)} %" if present else _UNKNOWN,
            f"{cost.throttled_minutes:,}",
        ]

    head = ["CLASS", "PLAN", "READS", "WRITES", "STORAGE", "TOTAL", "SAVING", "THROTTLED MINUTES"]
    yield render_table(head, list(map(row, table.costs)))
    yield f"Table {table.name} holds {size(table.size_bytes)}. In {duration(table.minutes * 60)} it used:"
    rows = [
        [
            part.index_name or "(the table)",
            *(f"{units:,.0f}" for units in (part.read_units, part.write_units)),
            *(f"{peak:,.1f}" for peak in (part.peak_read_units_s, part.peak_write_units_s)),
        ]
        for part in table.parts
    ]
    yield render_table(
        ["INDEX", "READ UNITS", "WRITE UNITS", "PEAK READS/S", "PEAK WRITES/S"], rows
    )


def _finding(finding: admin_pb2.Finding) -> str:
    """Format a finding. Its command is never wrapped, so that it can be pasted."""
    lines = [
        ("URGENT: " if finding.is_urgent else "") + finding.title,
        _wrapped(finding.reason, "  "),
    ]
    is_hot = finding.kind == hot_keys.KIND
    if finding.keys:
        label = "Partition key" if is_hot else "Most throttled keys"
        lines.append(f"  {label}: {', '.join(map(_quoted, finding.keys))}")
    elif is_hot:
        lines.append("  The key's name needs the permission quorate:HotPartitions.")
    return "\n".join([*lines, textwrap.indent(finding.command, "    ")])


def _quoted(key: str) -> str:
    """Quote a key. It is a user's text, and must not control the terminal."""
    text = json.dumps(key, ensure_ascii=False)
    return "".join(each if each.isprintable() else json.dumps(each)[1:-1] for each in text)
