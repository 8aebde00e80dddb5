"""The rules of ImportTable and ListImports.

Sources: findings on the service published in October 2026 by the authors of an AWS controller; ScyllaDB's tests of
imports, which were written against the service.
"""

from collections.abc import Iterable
from hashlib import sha512
from typing import Final

import msgspec

from catalog.backups.bucket_jobs import newest_first
from catalog.backups.imports import ImportRow
from catalog.backups.wording import invalid_request
from catalog.job_kinds import IMPORT_TABLE
from catalog.rows import JobRow
from catalog.tables.table_descriptions import INVALID, TableDescription
from datamodel.api.requests.bulk import ImportTableInput
from datamodel.api.requests.tables import CreateTableInput
from datamodel.errors import LimitExceededError, ValidationError

RUNNING_MAX: Final = 50
REQUEST_BYTES_MAX: Final = 100_000
"""Maximum size of a request, which the import's row keeps. Only a HeaderList of huge names reaches it."""
REPEAT_MS: Final = 60_000
"""How long a repeated request returns its import even if that has ended. The service's imports last longer."""
PAGE_DEFAULT: Final = 25

_POSITION_LENGTH: Final = 32
_TOKEN_LENGTH: Final = 112


def table_request(request: ImportTableInput) -> CreateTableInput:
    """Check the rules of ImportTable itself, and return the request for its table. Raises `ValidationError`."""
    if request.ClientToken is None:
        raise ValidationError(
            "1 validation error detected: Value null at 'clientToken' failed to satisfy constraint: "
            "Member must not be null"
        )
    options = request.InputFormatOptions
    if options is not None and options.Csv is not None and request.InputFormat != "CSV":
        raise invalid_request(
            f"Unsupported InputFormatOptions for the given input format: {request.InputFormat}."
        )
    parameters = request.TableCreationParameters
    if any(index.WarmThroughput is not None for index in parameters.GlobalSecondaryIndexes or ()):
        raise ValidationError(
            f"{INVALID}WarmThroughput is not supported on Global Secondary Indexes via ImportTable"
        )
    if len(msgspec.json.encode(request)) > REQUEST_BYTES_MAX:
        raise invalid_request(
            f"The request is longer than {REQUEST_BYTES_MAX} bytes. Put a long header into the files"
        )
    return CreateTableInput(**msgspec.structs.asdict(parameters))


def new_import(
    request: ImportTableInput, import_id: str, table: TableDescription
) -> tuple[ImportRow, JobRow]:
    """The row of an import into a new table, and its job."""
    whole = msgspec.structs.replace(
        request, InputCompressionType=request.InputCompressionType or "NONE"
    )
    text, now_ms = msgspec.json.encode(whole).decode(), table.created_ms
    return (
        ImportRow(import_id, table.table_id, table.name, table.uuid, text, now_ms),
        IMPORT_TABLE.new((import_id,), table.name, table.table_id, now_ms, {"import": import_id}),
    )


def is_repeated(earlier: ImportRow, table: TableDescription | None, now_ms: int) -> bool:
    """Whether a request with an import's token gets that import, and not the error that its table exists."""
    return (
        earlier.status == "IN_PROGRESS" or table is None or now_ms < earlier.started_ms + REPEAT_MS
    )


def check_can_import(jobs: Iterable[JobRow]) -> None:
    """Raise `LimitExceededError` if `RUNNING_MAX` of these jobs are imports."""
    if sum(map(IMPORT_TABLE.matches, jobs)) >= RUNNING_MAX:
        raise LimitExceededError(
            f"Subscriber limit exceeded: Only {RUNNING_MAX} imports can be in progress at a time"
        )


def import_page(
    ids: Iterable[str], next_token: str | None, limit: int | None
) -> tuple[list[str], dict[str, str]]:
    """Return a page like `newest_first`, with tokens of the length that the model demands of ListImports."""
    position = None if next_token is None else next_token[:_POSITION_LENGTH]
    if position is not None and next_token != _token(position):
        raise invalid_request("Invalid NextToken")
    page, more = newest_first(ids, position, limit or PAGE_DEFAULT)
    return page, {member: _token(value) for member, value in more.items()}


def _token(position: str) -> str:
    return (position + sha512(position.encode()).hexdigest())[:_TOKEN_LENGTH]
