"""The fields of the admin's answers and of the doctor's findings that a bundle may have. No other is copied."""

from collections.abc import Container, Mapping
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from cli.diagnosing.doctor.checklist import Diagnosis
from runtime.inspection.bundle.wording import GAP, Wording


class Allowed(NamedTuple):
    """The allowed fields of one kind of message, separated by spaces.

    Attributes:
        shown: Numbers, fixed words and names. A message among them is filtered by its own entry.
        texts: Free text, which is reduced to our own wording.
    """

    shown: str
    texts: str = ""


ALLOWED: Final[Mapping[str, Allowed]] = {
    "ClusterStatusResponse": Allowed(
        "cluster_id is_healthy is_catalog_current acting_admin nodes tables streams access encryption copysets"
        " troubled_archives failed_verifications stretch work verdicts deletion_pause_s health",
        "region_notes placement_notes store_trouble",
    ),
    "Health": Allowed(
        "summary serves_reads serves_writes serves_triggers is_whole problems processes"
    ),
    "Problem": Allowed("is_fault cause stops table_count"),
    "Process": Allowed("role name az release state busy free_bytes silent_s"),
    "ReplicaVerdict": Allowed(
        "table_name region state complete_ms proof_age_ms progress behind_ms disagreed_ms deletions"
        " deletion_bytes deletion_share",
        "reason",
    ),
    "Node": Allowed(
        "name node_id az host failure_domain address grpc_address metrics_address started_ms is_reachable"
        " is_current order replicas assigned_replicas leaders awaits_vectors is_stuck",
        "error passed_over",
    ),
    "Table": Allowed(
        "name table_id status billing_mode partitions partitions_with_leader item_count size_bytes global_indexes"
    ),
    "GlobalIndex": Allowed(
        "name number status partitions partitions_with_leader item_count size_bytes is_backfilling"
        " backfill_scanned backfill_items backfill_skipped"
    ),
    "Stream": Allowed("table_name table_id label view_type status created_ms disabled_ms is_table_gone"),
    # Not `start` and `end`: a partition is split at an item's key.
    "PartitionState": Allowed(
        "group table_name table_id index_name index_number epoch term shared_group leader_node_name item_count"
        " size_bytes read_units_s write_units_s refused_s open_transactions oldest_transaction_ms replicas",
        "not_split",
    ),
    "ReplicaState": Allowed(
        "node_name replica_id role term first_index last_index commit_index applied_index lag_entries"
    ),
    "Job": Allowed("job_id kind step table_name created_ms", "progress"),
    "Work": Allowed("kind node_name table_name index_name group unit done total seconds_left"),
    "AccessState": Allowed(
        "mode stored_mode is_set_by_flag master_key_id given_master_key_ids needed_master_key_ids is_rotating"
        " rotation_waits_for secrets_to_reseal old_keys_end_ms"
    ),
    "EncryptionState": Allowed(
        "is_on is_complete master_key_id generation tables_with_keys", "work troubles"
    ),
    "CopysetState": Allowed("planned in_use stray_partitions is_settled is_balancing_paused nearly_full_nodes"),
    "StretchState": Allowed("is_this_cluster is_reachable regions tables troubles"),
    "StretchState.StrongTable": Allowed("name phase home is_fenced is_remote members"),
    "StretchState.Member": Allowed("region status is_witness"),
    "StretchState.Trouble": Allowed("table_name", "text"),
    "ArchiveState": Allowed("table_name period_days earliest_ms latest_ms lag_ms verified_ms", "trouble"),
    "FailedVerification": Allowed("target table_name verified_ms", "problems"),
    "SlowRequestsResponse": Allowed("routers hidden requests"),
    "SlowRequestsResponse.Router": Allowed("name threshold_ms kept_since_s dropped"),
    # Not `caller` and `source_ip`: they name people.
    "SlowRequest": Allowed(
        "time_s router request_id transport operation tables error duration_ms spent attempts partition_count"
        " partitions waits"
    ),
    "SlowRequest.Spent": Allowed("cause ms"),
    "SlowRequest.Partition": Allowed("group table index attempts"),
    "SlowRequest.Wait": Allowed("at_ms ms cause group node outcome"),
}  # fmt: skip


def allowed_fields(message: Message, wording: Wording) -> dict[str, Any]:
    """Return what a bundle may have of a message, ready for JSON. A message without an entry has nothing."""
    kind = message.DESCRIPTOR.full_name.removeprefix(f"{message.DESCRIPTOR.file.package}.")
    shown, texts = ALLOWED.get(kind, Allowed(""))
    found = {name: _shown(getattr(message, name), wording) for name in shown.split()}
    for name in texts.split():
        text = getattr(message, name)
        is_one = isinstance(text, str)
        found[name] = wording.reduce(text) if is_one else [wording.reduce(each) for each in text]
    return found


def _shown(value: Any, wording: Wording) -> object:
    if isinstance(value, Message):
        return allowed_fields(value, wording)
    if isinstance(value, float):
        return round(value, 3)
    if isinstance(value, str | int):
        return value
    return [_shown(each, wording) for each in value]


def allowed_findings(
    diagnosis: Diagnosis, table_names: Container[str], wording: Wording
) -> list[dict[str, object]]:
    """Return what a bundle may have of each check. Only the `detail` of a finding can hold a foreign text."""
    return [
        {
            "check": result.check,
            "state": result.state,
            "summary": result.summary,
            "findings": [
                {
                    "process": each.process,
                    "text": each.text,
                    "advice": each.advice,
                    "detail": _detail(each.detail, table_names, wording),
                }
                for each in result.findings
            ],
            "unchecked": [
                {"process": each.process, "reason": each.reason} for each in result.unchecked
            ],
        }
        for result in diagnosis.results
    ]


def _detail(text: str, table_names: Container[str], wording: Wording) -> str:
    """Keep the names in a list of tables, which the status has anyway. Reduce every other text."""
    pieces = text.split(", ")
    if pieces[0] not in table_names:
        return wording.reduce(text)
    return ", ".join(each if each in table_names else GAP for each in pieces)
