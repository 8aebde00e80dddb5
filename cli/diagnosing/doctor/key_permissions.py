"""`quorate doctor --missing-key-permissions`: lists who may use a table, but lacks `kms:Decrypt` on its key.

It judges the stored policies, so it also finds callers that are idle. It reads the catalog from the storage nodes,
so it works before any admin or router of a migrated cluster has started.
"""

import argparse
import asyncio
import json
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from catalog.identities.directory import Directory
from catalog.identities.rows import ROOT_ID, Role, User
from catalog.identities.sessions import Session, session_principal
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.tables.table_descriptions import stream_arn, table_arn
from cli.diagnosing.reaching import admin_flags_of, machine_platform
from cli.up.cluster_file import ClusterFileError
from datamodel.policies.documents import Policy
from datamodel.policies.evaluation import (
    decide,
    evaluate_at_worst,
    find_candidates,
    implied_findings,
)
from datamodel.policies.global_keys import GLOBAL_KEYS, Circumstances
from datamodel.policies.principals import Principal
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.key_permissions import KeyPermissions, customer_key_of
from runtime.process.all_settings import parser_of
from runtime.process.platform import connect
from runtime.process.tls_setup import with_tls
from runtime.settings.setting import ADMIN

_OF_INDEXES: Final = ("Query", "Scan", "PartiQLSelect", "SearchVectors")
_OF_STREAMS: Final = ("GetRecords", "GetShardIterator")
_OF_TABLES: Final = (
    *("GetItem", "BatchGetItem", *_OF_INDEXES, "ConditionCheckItem"),
    *("PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem", "BulkPutItems"),
    *("PartiQLInsert", "PartiQLUpdate", "PartiQLDelete", "EnableKinesisStreamingDestination"),
    *("ExportTableToPointInTime", "RestoreTableToPointInTime", "CreateTableReplica"),
)
_OF_CONNECTIONS: Final = frozenset(GLOBAL_KEYS) - {"aws:requestedregion", "aws:resourceaccount"}
"""The condition keys that only a real request has. A condition on one counts against the caller."""


def list_missing(flags: argparse.Namespace) -> int:
    """Print the callers, and return 1 if there are any. Raises `ClusterFileError`."""
    if (arguments := admin_flags_of(flags)) is None:
        raise ClusterFileError(
            "run this command where an admin runs, or end it with an admin's flags: -- --catalog HOST:PORT,..."
            " --cluster-tls DIR --region REGION --account-id ID"
        )

    async def find() -> list[dict[str, str]]:
        async with opened_catalog(arguments, flags.timeout) as (catalog, admin):
            print(f"quorate: region {admin.region}, account {admin.account_id}", file=sys.stderr)
            return list(missing_permissions(catalog.view, admin.region, admin.account_id))

    try:
        found = asyncio.run(find())
    except TimeoutError:
        raise ClusterFileError("the catalog does not answer; run the command again") from None
    except OSError as error:
        raise ClusterFileError(str(error)) from None
    if flags.json:
        print(json.dumps({"missing": found}, indent=2))
    else:
        for each in found:
            print("{caller} may {action} on {table}, but lacks kms:Decrypt on {key}".format(**each))
        print(f"missing permissions: {len(found)}")
    return 1 if found else 0


@asynccontextmanager
async def opened_catalog(
    arguments: Sequence[str], timeout_s: float
) -> AsyncIterator[tuple[CatalogClient, argparse.Namespace]]:
    """Yield the catalog that an admin's flags and variables name, and those flags. Raises `OSError`."""
    admin = parser_of(ADMIN, "Read the catalog.").parse_args(arguments)
    client = connect(with_tls(machine_platform(), admin, ADMIN), ADMIN, "doctor", "", admin.catalog)
    catalog = CatalogClient(client)
    client.start()
    catalog.start()
    try:
        await asyncio.wait_for(catalog.ready(), timeout_s)
        yield catalog, admin
    finally:
        await catalog.stop()
        client.stop()


def missing_permissions(
    view: CatalogView, region: str, account_id: str
) -> Iterator[dict[str, str]]:
    """Yield one entry for each table and each user, role or root that may reach its items without its key."""
    directory, permissions = Directory(view, account_id), KeyPermissions(view, region, account_id)
    owners = (ROOT_ID, *sorted(directory.rows(User)), *sorted(directory.rows(Role)))
    sessions = (Session(owner_id=each, issued_s=0, expires_s=0) for each in owners)
    callers = [who for each in sessions if (who := session_principal(directory, each, ""))]
    context = Circumstances("", True, "", region, account_id, 0).get
    judge = partial(evaluate_at_worst, open_keys=_OF_CONNECTIONS)
    tables = {(each.name, each.table_id) for each in view.tables.values()}
    tables |= {(each.table_name, each.table_id) for each in view.streams.values()}
    for name, table_id in sorted(tables):
        if (key := customer_key_of(view, table_id)) is None:
            continue
        ways = list(_ways_in(view, region, account_id, name, table_id))
        for caller in callers:
            action = next((way[0] for way in ways if _may_allow(caller, *way)), None)
            if action and permissions.denial(caller, key, name, context, judge=judge):
                arn = caller.role_arn or caller.arn
                yield {"caller": arn, "action": action, "table": name, "key": key.arn}


def _ways_in(
    view: CatalogView, region: str, account_id: str, name: str, table_id: int
) -> Iterator[tuple[str, str, Policy | None]]:
    """Yield each action, resource and resource policy by which a caller reaches a table's items."""

    def ways(
        actions: tuple[str, ...], arn: str, label: str = ""
    ) -> Iterator[tuple[str, str, Policy | None]]:
        row = view.rows(ResourcePolicyRow).get(policy_row_name(table_id, label))
        return ((f"dynamodb:{each}", arn, row.policy if row else None) for each in actions)

    if (table := view.tables_by_id.get(table_id)) is not None:
        arn = table_arn(region, account_id, name)
        yield from ways(_OF_TABLES, arn)
        yield from ways(("RestoreTableFromBackup",), f"{arn}/backup/*")
        for indexes in (table.local_indexes, table.global_indexes):
            for index in indexes:
                yield from ways(_OF_INDEXES, f"{arn}/index/{index.name}")
    for of_table, label in view.streams:
        if of_table == table_id:
            yield from ways(_OF_STREAMS, stream_arn(region, account_id, name, label), label)


def _may_allow(caller: Principal, action: str, resource: str, policy: Policy | None) -> bool:
    """Whether some request could be allowed: each condition may hold in an Allow, and fail in a Deny."""
    findings = implied_findings(caller, policy)
    for finding, statement, _ in find_candidates(caller, action, resource, policy):
        if not (statement.is_deny and statement.keys):
            findings |= finding
    return decide(findings).is_allowed
