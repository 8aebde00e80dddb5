"""The rules of exports and bulk puts. Their records have neither tags nor a resource policy."""

from dataclasses import replace
from typing import Final

from catalog.backups.arns import (
    bulk_operation_arn,
    export_arn,
    parse_bulk_operation_arn,
    parse_export_arn,
)
from catalog.backups.export_requests import exported_table
from catalog.tables.table_descriptions import table_arn
from datamodel.files.bulk_reports import CONDITION_CHECK_FAILURE
from datamodel.files.export_layout import service_folder
from datamodel.policies.evaluation import denial_message, evaluate_at_worst, evaluate_endpoint
from datamodel.policies.global_keys import GLOBAL_KEYS
from datamodel.policies.variables import ContextValue
from router.access.authorisation import PermissionDenied, check_permission, circumstances
from router.access.permissions.buckets import check_reading, check_writing
from router.access.permissions.resources import check_table, resolve, tags_of
from router.access.resource_policies import policy_of
from router.call import Call

_KEYS_OF_ITEMS: Final = frozenset(
    ("dynamodb:leadingkeys", "dynamodb:firstpartitionkeyvalues", "dynamodb:attributes")
)


def export_table(call: Call) -> None:
    """Require ExportTableToPointInTime on the table, and writing below the prefix."""
    request = call.request
    name, table = resolve(call, exported_table(request.TableArn, *_here(call)))
    check_table(call, "dynamodb:ExportTableToPointInTime", name, table, tags_of(table))
    folder = service_folder(request.S3Prefix or "")
    check_writing(call, request.S3Bucket, folder, request.S3SseAlgorithm, request.S3SseKmsKeyId)


def describe_export(call: Call) -> None:
    """Require DescribeExport on the export."""
    arn = parse_export_arn(call.request.ExportArn, *_here(call))
    resource = export_arn(*_here(call), arn.table_name, arn.id)
    check_permission(call, "dynamodb:DescribeExport", resource)


def list_exports(call: Call) -> None:
    """Require ListExports on the table, or on `table/*`."""
    arn = call.request.TableArn
    name = "*" if arn is None else exported_table(arn, *_here(call))
    check_permission(call, "dynamodb:ListExports", table_arn(*_here(call), name))


def start_bulk_put(call: Call) -> None:
    """Require StartBulkOperation, BulkPutItems on the table, reading the input and writing the output."""
    request = call.request
    check_permission(call, "dynamodb:StartBulkOperation", bulk_operation_arn(*_here(call), "*"))
    source, output = request.InputS3Configuration, request.OutputS3Configuration
    _check_any_put(call, "NONE")
    if CONDITION_CHECK_FAILURE in (output.OutputType or ()):  # that report has the old items
        _check_any_put(call, "ALL_OLD")
    check_reading(call, source.S3Bucket, source.S3KeyPrefix or "")
    if output.S3Bucket is not None:  # else the request is invalid
        folder = f"{service_folder(output.S3KeyPrefix or '')}BulkOperation/"
        check_writing(call, output.S3Bucket, folder, output.S3SseAlgorithm, output.S3SseKmsKeyId)


def _check_any_put(call: Call, return_values: str) -> None:
    """Require BulkPutItems for every key and attribute, because the input has not been read yet."""
    principal, action = call.context.principal, "dynamodb:BulkPutItems"
    assert principal is not None, "a call that is judged has been authenticated"
    name, table = resolve(call, call.request.TableName)
    arn = table_arn(*_here(call), name)
    policy = None if table is None else policy_of(call.services.catalog.view, table.table_id)
    keys = replace(tags_of(table), others={"dynamodb:returnvalues": return_values})

    def look_up(key: str) -> ContextValue:
        return circumstances(call).get(key) if key in GLOBAL_KEYS else keys.get(key)

    decision = evaluate_at_worst(principal, action, arn, look_up, policy, _KEYS_OF_ITEMS)
    if (
        decision.is_allowed
        and (endpoint := call.context.vpc_endpoint())
        and endpoint.policy is not None
    ):
        decision = evaluate_endpoint(
            principal, action, arn, look_up, endpoint.policy, 1, _KEYS_OF_ITEMS
        )
    if not decision.is_allowed:
        raise PermissionDenied(denial_message(principal, action, arn, decision))


def on_bulk_operation(call: Call) -> None:
    """Require the operation's own action on the bulk operation."""
    arn = parse_bulk_operation_arn(call.request.BulkOperationArn, *_here(call))
    check_permission(call, f"dynamodb:{call.operation}", bulk_operation_arn(*_here(call), arn.id))


def list_bulk_operations(call: Call) -> None:
    """Require ListBulkOperations on `bulk-operation/*`."""
    check_permission(call, "dynamodb:ListBulkOperations", bulk_operation_arn(*_here(call), "*"))


def _here(call: Call) -> tuple[str, str]:
    return call.services.region, call.services.account_id
