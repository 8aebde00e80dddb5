"""What DynamoDB demands of a resource policy beyond IAM's grammar, and how revisions follow one another.

Sources: findings DDB-TABLE-210, -211 and -356 (see docs/testing/conformance.md), and moto's tests against AWS.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.tables.table_descriptions import INVALID
from datamodel.api.operations import STREAM_OPERATIONS
from datamodel.api.shapes import OPERATIONS
from datamodel.errors import PolicyNotFoundError, ValidationError
from datamodel.policies.documents import MalformedPolicy, Policy, PolicyKind, parse_policy
from datamodel.policies.grammar import InvalidPrincipal, WrittenStatement, read_document
from datamodel.policies.wildcards import split_arn

MAX_RESOURCE_POLICY_BYTES: Final = 20_480
"""Maximum size of a resource policy, blanks included."""
NO_POLICY: Final = "NO_POLICY"

# Their items and statements are authorised one by one, as other actions.
_OPERATIONS_WITHOUT_ACTION: Final = {
    "TransactGetItems", "TransactWriteItems", "ExecuteStatement", "BatchExecuteStatement", "ExecuteTransaction",
    "StartBulkPutItems",
}  # fmt: skip
_ACTIONS_WITHOUT_OPERATION: Final = {
    "ConditionCheckItem", "PartiQLSelect", "PartiQLInsert", "PartiQLUpdate", "PartiQLDelete",
    "AssociateTableReplica", "CreateTableReplica", "DeleteTableReplica", "CreateGlobalTableWitness",
    "DeleteGlobalTableWitness", "ReadDataForReplication", "WriteDataForReplication", "ReplicateSettings",
    "UpdateGlobalTableVersion", "StartAwsBackupJob", "RestoreTableFromAwsBackup", "BulkPutItems",
    "DisassociateTableReplica",
}  # fmt: skip
_TABLE_ACTIONS: Final = (
    set(OPERATIONS) - STREAM_OPERATIONS - _OPERATIONS_WITHOUT_ACTION
) | _ACTIONS_WITHOUT_OPERATION
_STREAM_ACTIONS: Final = {
    "DescribeStream", "GetShardIterator", "GetRecords", "PutResourcePolicy", "GetResourcePolicy",
    "DeleteResourcePolicy", "TagResource", "UntagResource", "ListTagsOfResource",
}  # fmt: skip


def check_resource_policy(text: str, *, for_stream: bool) -> Policy:
    """Return the unbound policy of a request, or raise `ValidationError` with DynamoDB's text."""
    if len(text.encode(errors="replace")) > MAX_RESOURCE_POLICY_BYTES:
        raise ValidationError(
            f"{INVALID}Maximum policy size of {MAX_RESOURCE_POLICY_BYTES} bytes exceeded"
        )
    try:
        _, statements = read_document(text, PolicyKind.RESOURCE)
        _check_actions(statements, _STREAM_ACTIONS if for_stream else _TABLE_ACTIONS)
        if not for_stream:
            _refuse_stream_arns(statements)
    except InvalidPrincipal:
        raise invalid_principal() from None
    except MalformedPolicy as error:
        raise ValidationError(f"{INVALID}Invalid policy document: {error.message}") from None
    if any(map(_is_public, statements)):
        raise ValidationError(
            "Resource-based policy grants unbounded access in one or more elements. "
            "Please revise the policy to ensure least-privilege form of access"
        )
    return parse_policy(text, PolicyKind.RESOURCE)


def _check_actions(statements: list[WrittenStatement], names: set[str]) -> None:
    actions = dict.fromkeys(
        action for each in statements for action in each.actions if action != "*"
    )
    if not all(action.lower().startswith("dynamodb:") for action in actions):
        raise MalformedPolicy(
            "Action field includes AWS services that are inconsistent with specified vendor"
        )
    known = {f"dynamodb:{name.lower()}" for name in names}
    invalid = [
        f'"{action}"'
        for action in actions
        if action.lower() not in known and not {"*", "?"} & set(action)
    ]
    if invalid:
        raise MalformedPolicy(f"The following action names are invalid: {', '.join(invalid)}")


def _refuse_stream_arns(statements: list[WrittenStatement]) -> None:
    for statement in statements:
        for arn in statement.resources:
            relative_id = split_arn(arn)[-1]
            if relative_id.split("/")[2:3] == ["stream"]:
                raise MalformedPolicy(f'The relative-id "{relative_id}" is invalid for ARN "{arn}"')


def _is_public(statement: WrittenStatement) -> bool:
    names = (statement.principals or {}).get("AWS", [])
    is_for_everyone = "*" in names or "NotPrincipal" in statement.elements
    return statement.effect.lower() == "allow" and is_for_everyone and not statement.conditions


def invalid_principal() -> ValidationError:
    """Return the error for a document that names a user or role that does not exist."""
    return ValidationError(f"{INVALID}Invalid principal in policy document.")


def policy_not_found(detail: str) -> PolicyNotFoundError:
    """Return the error for a missing policy or revision. `detail` is the ARN, or what differs."""
    return PolicyNotFoundError(
        f"Resource-based policy not found for the provided ResourceArn: {detail}"
    )


def check_revision(row: ResourcePolicyRow, expected: str | None, arn: str) -> None:
    """Raise `PolicyNotFoundError` unless the request's ExpectedRevisionId, if any, is the row's."""
    if expected in (None, str(row.revision) if row.document else NO_POLICY):
        return
    if not row.document:
        raise policy_not_found(arn)
    if expected == NO_POLICY:
        raise policy_not_found(
            f"Requested policy update expecting none to be present for table {row.table_name}, "
            f"but a policy exists with revision id {row.revision}."
        )
    raise policy_not_found(
        f"Requested update for policy with revision id {expected}, but the policy associated to "
        f"target table {row.table_name} has revision id {row.revision}."
    )


def with_document(
    row: ResourcePolicyRow, document: str, bindings: Mapping[str, str], now_ms: int
) -> ResourcePolicyRow:
    """Return the row's next version with a checked document, or the row itself if it has that policy already."""
    pairs = tuple(sorted(bindings.items()))
    if row.document and pairs == row.bindings and _content(document) == _content(row.document):
        return row
    revision = max(now_ms, row.revision + 1)
    return replace(
        row, document=document, bindings=pairs, revision=revision, version=row.version + 1
    )


def without_document(row: ResourcePolicyRow) -> ResourcePolicyRow:
    """Return the row's next version, which has no policy."""
    return replace(row, document="", bindings=(), version=row.version + 1)


def _content(document: str) -> object:
    return json.loads(document, parse_int=str, parse_float=str)
