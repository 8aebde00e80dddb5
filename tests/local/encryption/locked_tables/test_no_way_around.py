"""A new operation, job or sender of requests to partitions fails here until it passes the gate, or says why not."""

import ast
import re
from pathlib import Path
from typing import get_args

from catalog.job_kinds import JOB_KINDS
from router.operations.handlers import HANDLERS
from router.transports.dax import connection
from router.transports.grpc_calls.context import SERVICE
from runtime.cluster.groups import GroupRequest
from runtime.cluster.key_gate import JOBS_THAT_NEED_THE_KEY
from tests.local.encryption.locked_tables.ways_in import WAYS_IN

ROOT = Path(__file__).parents[4]

OPERATIONS_WITHOUT_ITEMS = {
    "CancelBulkOperation",
    "CreateGlobalTable",  # links empty tables; their senders ask for themselves
    "DeleteBackup",
    "DeleteResourcePolicy",
    "Hello",
    "DeleteTable",
    "DisableKinesisStreamingDestination",
    "GetResourcePolicy",
    "PutResourcePolicy",
    "TagResource",
    "UntagResource",
    "UpdateContinuousBackups",
    "UpdateGlobalTable",
    "UpdateGlobalTableSettings",
    "UpdateKinesisStreamingDestination",
    "UpdateTableReplicaAutoScaling",
    "DAX DefineAttributeList",
    "DAX DefineAttributeListId",
}
"""With all that only describe or list, these go on while a table is locked, as on AWS."""


def test_every_operation_is_tried_on_a_locked_table_or_touches_no_item():
    operations = {*HANDLERS, *(f"DAX {name}" for name in connection.HANDLERS)}
    operations |= set(SERVICE.methods_by_name)
    untried = {
        name for name in operations - WAYS_IN.keys() if not name.startswith(("Describe", "List"))
    }
    assert untried == OPERATIONS_WITHOUT_ITEMS


JOBS_WITHOUT_ITEMS = {
    "apply_rules",
    "create_table",
    "delete_index",
    "disassociate",  # ends with the table still a replica if that is locked
    "release_table",
    "replace_replica",  # copies records as they are encrypted
    "restore_order",  # starts a restore_table for each table
    "retire_partitions",
    "share_settings",
    "split",
}
JOBS_THAT_LEAVE_LOCKED_TABLES_OUT = {"cluster_backup"}
JOBS_OF_TABLES_WITHOUT_A_KEY = {"make_regional", "make_strong"}


def test_every_kind_of_job_says_whether_it_needs_the_key():
    others = JOBS_WITHOUT_ITEMS | JOBS_THAT_LEAVE_LOCKED_TABLES_OUT | JOBS_OF_TABLES_WITHOUT_A_KEY
    assert JOB_KINDS.keys() - JOBS_THAT_NEED_THE_KEY == others


REQUESTS_WITHOUT_ITEMS = {"AskArchive", "AskCopy", "AskUse", "DescribeFeed", "Stats", "TellUse"}
CARRIERS = {each.__name__ for each in get_args(GroupRequest)} - REQUESTS_WITHOUT_ITEMS | {
    "ApplyRequest",
    "PlanReader",
}
"""What code must construct to move items: to or from a partition, to another region, or out of the archive."""
MENTION = re.compile(rf"\b(?:{'|'.join(CARRIERS)})\b")
GATE = {
    "check_is_accessible",
    "check_key",
    "key_refusal",
    "open_table",
    "open_tables",
    "TableClient",
}
"""A module that imports one of these from `GATE_MODULES` and calls it, or reads `key_refusal`, has asked."""
GATE_MODULES = (
    "runtime.cluster.key_gate",
    "runtime.cluster.table_client",
    "catalog.tables.encryption",
    "router.tables.lookup",
)

_OPENED = "its callers have opened the table, and the test of the ways in tries each of them"
_OWN_TABLE = "the cluster's own table, which has no KMS key"
_ON_THE_NODE = "it first reads the items on their storage node, which has forgotten the secret"
EXCUSED = {
    "quorate/_local/control/stale_reads.py": "it changes answers to requests that have opened their table",
    "router/paging/item_pages.py": _OPENED,
    "router/transactions/read_coordinator.py": _OPENED,
    "router/transactions/token_lookup.py": "it asks only for tokens, and gets no key of a locked table",
    "router/transactions/write_coordinator.py": _OPENED,
    "runtime/cluster/catalog.py": _OWN_TABLE,
    "runtime/cluster/continuity.py": _OWN_TABLE,
    "storagenode/workers/abandoned_transactions/resolver.py": "it only ends transactions that were let in",
    "storagenode/workers/erasures/pages.py": _ON_THE_NODE,
    "storagenode/workers/expiry/expirer.py": _ON_THE_NODE,
    "storagenode/workers/global_indexes/feeder.py": _ON_THE_NODE,
}


def sources():
    for package in ("admin", "cli", "quorate", "router", "runtime", "storagenode"):
        yield from (ROOT / package).rglob("*.py")


def moves_items_unasked(source):
    """Whether a module constructs one of `CARRIERS` and never asks the gate."""
    nodes = list(ast.walk(ast.parse(source)))
    imports = [node for node in nodes if isinstance(node, ast.ImportFrom)]
    carriers = {
        name.asname or name.name
        for node in imports
        if (node.module or "").startswith(("proto", "runtime.archive"))
        for name in node.names
        if name.name in CARRIERS
    }
    called = [node.func for node in nodes if isinstance(node, ast.Call)]
    moves = any(
        getattr(each, "id", "") in carriers or getattr(each, "attr", "") in CARRIERS
        for each in called
    )
    gates = {name.name for node in imports if node.module in GATE_MODULES for name in node.names}
    asks = any(getattr(each, "id", "") in gates & GATE for each in called) or any(
        getattr(node, "attr", "") == "key_refusal" for node in nodes
    )
    return moves and not asks


def test_all_code_that_moves_items_checks_whether_the_table_is_locked():
    found = {
        path.relative_to(ROOT).as_posix()
        for path in sources()
        if MENTION.search(source := path.read_text()) and moves_items_unasked(source)
    }
    assert found == EXCUSED.keys()


def test_only_the_audit_trail_takes_the_table_client_past_the_gate():
    found = {
        path.relative_to(ROOT).as_posix()
        for path in sources()
        if "even_if_locked" in path.read_text()
    }
    assert found == {"runtime/audit/table.py", "runtime/cluster/table_client.py"}


def test_a_module_without_the_check_for_locked_tables_is_noticed():
    source = (ROOT / "admin/control/backups/loads.py").read_text()
    assert not moves_items_unasked(source)
    assert moves_items_unasked(source.replace("key_refusal(", "str("))
