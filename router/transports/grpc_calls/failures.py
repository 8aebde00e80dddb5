"""DynamoDB's errors as gRPC has them: a status, and an `ErrorDetail`."""

from typing import Any, Final
from urllib.parse import quote_from_bytes

import grpc
import msgspec

from proto import dynamodb_pb2
from proto.wire.translate import from_members

# Trailing metadata of a failed call: a serialized `ErrorDetail`.
ERROR_DETAIL_KEY: Final = "quorate-error-bin"
REQUEST_ID_KEY: Final = "x-amzn-requestid"

# Clients refuse trailing metadata of more than 8 KB: what counts is the status text as it is escaped on the
# wire, and the detail in base64.
STATUS_TEXT_BYTES_MAX: Final = 1 << 10
DETAIL_BYTES_MAX: Final = 4 << 10
DETAIL_MESSAGE_CHARS_MAX: Final = 700

_Status = grpc.StatusCode

STATUS_BY_CODE: Final[dict[str, Any]] = {
    "ValidationException": _Status.INVALID_ARGUMENT,
    "SerializationException": _Status.INVALID_ARGUMENT,
    "IdempotentParameterMismatchException": _Status.INVALID_ARGUMENT,
    "InvalidRestoreTimeException": _Status.INVALID_ARGUMENT,
    "InvalidExportTimeException": _Status.INVALID_ARGUMENT,
    "ExportConflictException": _Status.INVALID_ARGUMENT,
    "ImportConflictException": _Status.INVALID_ARGUMENT,
    "ResourceNotFoundException": _Status.NOT_FOUND,
    "TableNotFoundException": _Status.NOT_FOUND,
    "IndexNotFoundException": _Status.NOT_FOUND,
    "BackupNotFoundException": _Status.NOT_FOUND,
    "ExportNotFoundException": _Status.NOT_FOUND,
    "ImportNotFoundException": _Status.NOT_FOUND,
    "PolicyNotFoundException": _Status.NOT_FOUND,
    "GlobalTableNotFoundException": _Status.NOT_FOUND,
    "ReplicaNotFoundException": _Status.NOT_FOUND,
    "TableAlreadyExistsException": _Status.ALREADY_EXISTS,
    "GlobalTableAlreadyExistsException": _Status.ALREADY_EXISTS,
    "ReplicaAlreadyExistsException": _Status.ALREADY_EXISTS,
    "DuplicateItemException": _Status.ALREADY_EXISTS,
    "ResourceInUseException": _Status.FAILED_PRECONDITION,
    "TableInUseException": _Status.FAILED_PRECONDITION,
    "BackupInUseException": _Status.FAILED_PRECONDITION,
    "ConditionalCheckFailedException": _Status.FAILED_PRECONDITION,
    "ItemCollectionSizeLimitExceededException": _Status.FAILED_PRECONDITION,
    "ContinuousBackupsUnavailableException": _Status.FAILED_PRECONDITION,
    "PointInTimeRecoveryUnavailableException": _Status.FAILED_PRECONDITION,
    "TransactionConflictException": _Status.ABORTED,
    "TransactionCanceledException": _Status.ABORTED,
    "TransactionInProgressException": _Status.ABORTED,
    "ReplicatedWriteConflictException": _Status.ABORTED,
    "ExpiredIteratorException": _Status.FAILED_PRECONDITION,
    "TrimmedDataAccessException": _Status.OUT_OF_RANGE,
    "LimitExceededException": _Status.RESOURCE_EXHAUSTED,
    "ProvisionedThroughputExceededException": _Status.RESOURCE_EXHAUSTED,
    "RequestLimitExceeded": _Status.RESOURCE_EXHAUSTED,
    "ThrottlingException": _Status.RESOURCE_EXHAUSTED,
    "RequestEntityTooLarge": _Status.RESOURCE_EXHAUSTED,
    "MissingAuthenticationTokenException": _Status.UNAUTHENTICATED,
    "IncompleteSignatureException": _Status.UNAUTHENTICATED,
    "InvalidSignatureException": _Status.UNAUTHENTICATED,
    "UnrecognizedClientException": _Status.UNAUTHENTICATED,
    "ExpiredTokenException": _Status.UNAUTHENTICATED,
    "AccessDeniedException": _Status.PERMISSION_DENIED,
    "UnknownOperationException": _Status.UNIMPLEMENTED,
    "InternalServerError": _Status.INTERNAL,
    "ServiceUnavailable": _Status.UNAVAILABLE,
}
_STATUS_BY_HTTP: Final = {
    413: _Status.RESOURCE_EXHAUSTED,
    500: _Status.INTERNAL,
    503: _Status.UNAVAILABLE,
}


class Failure(Exception):
    """A request's failure, made of the status and the body that HTTP would have."""

    def __init__(self, http_status: int, body: bytes, request_id: bytes) -> None:
        super().__init__()
        self._http_status, self._request_id = http_status, request_id.decode()
        self._members = _error_members(body)

    def summary(self) -> dynamodb_pb2.ErrorDetail:
        """Return the detail without items and reasons."""
        members = self._members
        code = str(members.get("__type", "")).rpartition("#")[2]
        if not code and self._http_status == 413:
            code = "RequestEntityTooLarge"
        return dynamodb_pb2.ErrorDetail(
            code=code,
            message=str(members.get("message") or members.get("Message") or ""),
            http_status=self._http_status,
            request_id=self._request_id,
        )

    def detail(self) -> dynamodb_pb2.ErrorDetail:
        """Return the whole detail."""
        detail = self.summary()
        _add_members(detail, self._members)
        return detail

    async def abort(self, rpc: Any, method: str) -> None:
        """End a call with this failure, which raises gRPC's own exception."""
        detail = self.detail()
        code, message = detail.code, detail.message
        status = STATUS_BY_CODE.get(code) or _STATUS_BY_HTTP.get(self._http_status, _Status.UNKNOWN)
        if method == "CreateTable" and code == "ResourceInUseException":
            status = _Status.ALREADY_EXISTS
        if detail.ByteSize() > DETAIL_BYTES_MAX:
            _truncate(detail)
        rpc.set_trailing_metadata(
            ((REQUEST_ID_KEY, self._request_id), (ERROR_DETAIL_KEY, detail.SerializeToString()))
        )
        await rpc.abort(status, _shorten(f"{code}: {message}" if message else code))


def _error_members(body: bytes) -> dict[str, Any]:
    try:
        members = msgspec.json.decode(body)
    except msgspec.DecodeError:
        return {}
    return members if isinstance(members, dict) else {}


def _add_members(detail: dynamodb_pb2.ErrorDetail, members: dict[str, Any]) -> None:
    item = members.get("Item")
    if item is not None:
        detail.item.CopyFrom(from_members(item, dynamodb_pb2.Item))
    reasons = members.get("ThrottlingReasons") or members.get("throttlingReasons") or ()
    detail.throttling_reasons.extend(
        from_members(reason, dynamodb_pb2.ThrottlingReason) for reason in reasons
    )
    detail.cancellation_reasons.extend(
        from_members(reason, dynamodb_pb2.CancellationReason)
        for reason in members.get("CancellationReasons", ())
    )


def _truncate(detail: dynamodb_pb2.ErrorDetail) -> None:
    """Leave out what may be large; why each action of a transaction failed stays."""
    detail.truncated = True
    detail.ClearField("item")
    detail.ClearField("throttling_reasons")
    detail.message = detail.message[:DETAIL_MESSAGE_CHARS_MAX]
    for reason in detail.cancellation_reasons:
        reason.ClearField("item")
    if detail.ByteSize() > DETAIL_BYTES_MAX:
        for reason in detail.cancellation_reasons:
            reason.ClearField("message")


def _shorten(text: str) -> str:
    """Return the beginning of a text, short enough to stay small when grpc escapes it."""
    if len(text) * 12 <= STATUS_TEXT_BYTES_MAX:
        return text
    text = text[:STATUS_TEXT_BYTES_MAX]
    while len(quote_from_bytes(text.encode("utf-8", "replace"), safe=" ")) > STATUS_TEXT_BYTES_MAX:
        text = text[: len(text) * 3 // 4]
    return text
