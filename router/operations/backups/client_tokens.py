"""Looks up and claims the client token of a request that starts an export or a bulk put."""

from typing import NamedTuple

from catalog.backups.request_tokens import (
    TOKEN_LENGTH_MAX,
    TOKEN_LIFE_MS,
    TokenRow,
    fingerprint,
    token_name,
)
from catalog.backups.wording import invalid_request
from datamodel.errors import DynamoDBError
from router.call import Call
from router.routing.clusters import Cluster
from router.tables.management import left_s, now_ms
from runtime.cluster.catalog import RowWrite, insert, update


class Claim(NamedTuple):
    """The result of looking up a client token.

    Attributes:
        earlier_id: The id of what the same request started before; empty if the request is new.
        writes: For a new request: to be written together with what it starts.
    """

    earlier_id: str
    writes: list[RowWrite]


async def claim_token(
    call: Call,
    token: str | None,
    request: object,
    new_id: str,
    conflict: DynamoDBError,
    cluster: Cluster | None = None,
) -> Claim:
    """Read the row of a token.

    Args:
        call: The request's call.
        token: None if the request has none.
        request: What must be equal for a request to be the same.
        new_id: The id of what the request starts if it is new.
        conflict: Raised if the token came with another request.
        cluster: The cluster that does the work, if it is not the region's own.
    """
    if token is None:
        return Claim("", [])
    if len(token) > TOKEN_LENGTH_MAX:
        raise invalid_request(f"ClientToken must have at most {TOKEN_LENGTH_MAX} characters")
    cluster = cluster or call.services.regional
    if cluster is not call.services.regional:
        token = f"{call.services.region}/{token}"  # each region has its own tokens
    name, asked, now = token_name(call.operation, token), fingerprint(request), now_ms(call)
    known = await cluster.catalog.fetch(TokenRow, name, left_s(call))
    if known is None:
        # The name may have been used before, so the version starts above all earlier ones.
        return Claim("", [insert(TokenRow(name, asked, new_id, now + TOKEN_LIFE_MS, now))])
    if known.expires_ms <= now:
        row = TokenRow(name, asked, new_id, now + TOKEN_LIFE_MS, known.version + 1)
        return Claim("", [update(row)])
    if known.fingerprint != asked:
        raise conflict
    return Claim(known.started_id, [])
