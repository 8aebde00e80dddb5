"""The rule of each operation. An operation that is not listed here is refused, even to the root.

A rule takes a call with a decoded request, and checks every permission that the request needs. It raises
`PermissionDenied` for the first that is missing, or another `DynamoDBError` if the request is too wrong to tell.
"""

from collections.abc import Callable, Mapping
from typing import Final

from router.access.permissions import backups, exports, imports, items, scaling, streams, tables
from router.call import Call


def by_statement(_: Call) -> None:
    """Require nothing before the statements are parsed. The table lookup applies `statements.check_statements`."""


def _by_iterator(_: Call) -> None:
    """Require nothing before the iterator has led to its stream.

    `stream_of` then applies `streams.check_stream`.
    """


def _by_target(_: Call) -> None:
    """Require nothing here. The service applies `scaling.check_target` to each request that names a target."""


def _signature_only(_: Call) -> None:
    """No permission is needed, and no Deny counts."""


RULES: Final[Mapping[str, Callable[[Call], None]]] = {
    "GetItem": items.get_item,
    "PutItem": items.write_item,
    "UpdateItem": items.write_item,
    "DeleteItem": items.write_item,
    "Query": items.read_page,
    "Scan": items.read_page,
    "SearchVectors": items.search_vectors,
    "BatchGetItem": items.batch_get_item,
    "BatchWriteItem": items.batch_write_item,
    "TransactGetItems": items.transact_get_items,
    "TransactWriteItems": items.transact_write_items,
    "ExecuteStatement": by_statement,
    "BatchExecuteStatement": by_statement,
    "ExecuteTransaction": by_statement,
    "CreateTable": tables.create_table,
    "UpdateTable": tables.update_table,
    "DescribeTable": tables.on_table,
    "DeleteTable": tables.on_table,
    "UpdateTimeToLive": tables.on_table,
    "DescribeTimeToLive": tables.on_table,
    "UpdateContinuousBackups": tables.on_table,
    "DescribeContinuousBackups": tables.on_table,
    "UpdateContributorInsights": tables.on_table_or_index,
    "DescribeContributorInsights": tables.on_table_or_index,
    "ListContributorInsights": tables.on_account,
    "EnableKinesisStreamingDestination": tables.on_table,
    "DescribeKinesisStreamingDestination": tables.on_table,
    "UpdateKinesisStreamingDestination": tables.on_table,
    "DisableKinesisStreamingDestination": tables.on_table,
    "CreateBackup": tables.on_table,
    "DescribeBackup": backups.on_backup,
    "DeleteBackup": backups.on_backup,
    "ListBackups": backups.list_backups,
    "RestoreTableFromBackup": backups.restore_backup,
    "RestoreTableToPointInTime": backups.restore_past,
    "DescribeTableReplicaAutoScaling": tables.on_table,
    "UpdateTableReplicaAutoScaling": tables.on_table,
    "TagResource": tables.on_resource,
    "UntagResource": tables.on_resource,
    "ListTagsOfResource": tables.on_resource,
    "PutResourcePolicy": tables.on_resource,
    "GetResourcePolicy": tables.on_resource,
    "DeleteResourcePolicy": tables.on_resource,
    "ListTables": tables.list_tables,
    "DescribeLimits": tables.on_account,
    "ListGlobalTables": tables.on_account,
    "DescribeEndpoints": _signature_only,
    "DescribeGlobalTable": tables.on_global_table,
    "DescribeGlobalTableSettings": tables.on_global_table,
    "CreateGlobalTable": tables.on_global_table_and_replicas,
    "UpdateGlobalTable": tables.on_global_table_and_replicas,
    "UpdateGlobalTableSettings": tables.on_global_table_and_replicas,
    "ExportTableToPointInTime": exports.export_table,
    "DescribeExport": exports.describe_export,
    "ListExports": exports.list_exports,
    "ImportTable": imports.import_table,
    "DescribeImport": imports.describe_import,
    "ListImports": tables.on_account,
    "StartBulkPutItems": exports.start_bulk_put,
    "DescribeBulkOperation": exports.on_bulk_operation,
    "CancelBulkOperation": exports.on_bulk_operation,
    "ListBulkOperations": exports.list_bulk_operations,
    "ListStreams": streams.list_streams,
    "DescribeStream": streams.on_stream,
    "GetShardIterator": streams.on_stream,
    "GetRecords": _by_iterator,
    "AutoScaling.DescribeScalableTargets": scaling.on_account,
    "AutoScaling.DescribeScalingActivities": scaling.on_account,
    "AutoScaling.DescribeScalingPolicies": scaling.on_account,
    "AutoScaling.DescribeScheduledActions": scaling.on_account,
    "AutoScaling.RegisterScalableTarget": scaling.on_scaled_table,
    "AutoScaling.DeregisterScalableTarget": _by_target,
    "AutoScaling.PutScalingPolicy": _by_target,
    "AutoScaling.DeleteScalingPolicy": _by_target,
    "AutoScaling.PutScheduledAction": _by_target,
    "AutoScaling.DeleteScheduledAction": _by_target,
    "AutoScaling.TagResource": _by_target,
    "AutoScaling.UntagResource": _by_target,
    "AutoScaling.ListTagsForResource": _by_target,
}
