"""`quorate quota`: sends an admin the order, and shows the quotas that it answers with."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final, TextIO

from catalog.quotas.checks import subject
from catalog.quotas.rows import BYTES, HIGHEST
from cli.base.terminal import render_table
from cli.connecting.connection import AdminTarget
from cli.operating.partitions import ask_admin
from datamodel.formatting import size
from proto import admin_pb2

TIMEOUT_S: Final = 120.0
"""The admin asks every partition of the tables for its size."""


def run_quota(
    admin: AdminTarget,
    order: str,
    prefix: str,
    limits: Mapping[str, int],
    *,
    as_json: bool,
    out: TextIO,
) -> None:
    """Carry out `set`, `remove` or `list`, and print the quotas as they are stored then.

    Raises:
        Failed: The admin refuses, or does not answer.
    """

    def call(stub: Any) -> Any:
        if order == "set":
            return stub.SetQuota(
                admin_pb2.SetQuotaRequest(prefix=prefix, limits=limits), timeout=TIMEOUT_S
            )
        if order == "remove":
            return stub.RemoveQuota(admin_pb2.RemoveQuotaRequest(prefix=prefix), timeout=TIMEOUT_S)
        return stub.ListQuotas(admin_pb2.ListQuotasRequest(prefix=prefix), timeout=TIMEOUT_S)

    quotas = ask_admin(admin, call).quotas
    if as_json:
        print(json.dumps({"quotas": [_plain(each) for each in quotas]}, indent=2), file=out)
        return
    rows = [row for each in quotas for row in _rows(each)]
    print(render_table(("TABLES", "QUOTA", "USED", "LIMIT"), rows), file=out)
    for each in quotas:
        for note in _notes(each):
            print(f"{subject(each.prefix)}: {note}", file=out)


def _plain(quota: admin_pb2.Quota) -> dict[str, Any]:
    return {
        "prefix": quota.prefix,
        "limits": dict(sorted(quota.limits.items())),
        "used": dict(sorted(quota.used.items())),
        "defaults": list(quota.defaults),
        "is_full": quota.is_full,
        "lacks_bytes": quota.lacks_bytes,
    }


def _rows(quota: admin_pb2.Quota) -> Iterator[tuple[str, str, str, str]]:
    for name in HIGHEST:
        used, limit = quota.used.get(name), quota.limits.get(name)
        if used is not None or limit is not None:
            show = size if name == BYTES else "{:,}".format
            shown = (
                "none" if limit is None else show(limit) + " (default)" * (name in quota.defaults)
            )
            yield f"{quota.prefix}*", name, "-" if used is None else show(used), shown


def _notes(quota: admin_pb2.Quota) -> Iterator[str]:
    for name, used in sorted(quota.used.items()):
        if name != BYTES and used > quota.limits.get(name, used):
            yield f"{name} is above its quota; what exists goes on, and can only shrink"
    if quota.is_full:
        yield "the quota of bytes is reached; only reads and deletions are served"
    if quota.lacks_bytes:
        yield "a partition did not answer, so there may be more bytes"
