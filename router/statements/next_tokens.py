"""The NextToken of a SELECT: base64 of `[version, the statement's digest, a key or the number of a range]`.

Version 1 is JSON, which takes six characters for a control character, so long keys may not fit into a request.
Such a token has version 2, in MessagePack, where the longest keys fit twice over.

These two belong to a read of partition keys in the order of the statement, which 1.0.0rc2 has begun. Version 3,
also in MessagePack, belongs to a read in the order of the keys. A read keeps its order, or it would skip and
repeat items.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence
from hashlib import sha256
from typing import Final, Literal, TypeAlias

import msgspec

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.encoded_values import EncodedMembers
from router.paging.converted_order import marked

OTHER_TOKEN: Final = "NextToken does not match request"
TOKEN_LENGTH_MAX: Final = 32_768
"""The most characters that the API allows a request's NextToken."""
_DIGEST_BYTES: Final = 16

_Place: TypeAlias = int | dict[str, dict[str, str]]
_decode_json = msgspec.json.Decoder(tuple[Literal[1], str, _Place]).decode
_decode_msgpack = msgspec.msgpack.Decoder(tuple[Literal[2, 3], str, _Place]).decode


def statement_digests(text: str, parameters: Sequence[AttributeValue]) -> list[str]:
    """Return the digests that tie a NextToken to its statement. New tokens have the first.

    It ignores the order of a map's members, which gRPC and some SDKs do not keep. A token that a client has kept
    may have the second, which depends on it.
    """
    head = text.encode("utf-8", "surrogatepass") + b"\x00"
    texts = (
        msgspec.json.encode(parameters, order="sorted", enc_hook=_sortable),
        msgspec.json.encode(parameters, enc_hook=lambda members: msgspec.Raw(members.body)),
    )
    return [sha256(head + each).digest()[:_DIGEST_BYTES].hex() for each in texts]


def _sortable(members: EncodedMembers) -> object:
    """Return encoded members for an encoder that sorts names. Only those with a map need decoding."""
    has_map = members.body.startswith(b"{") or b'{"M":' in members.body
    return members.decoded if has_map else msgspec.Raw(members.body)


def make_token(
    digest: str, place: bytes | int, *, is_converted: bool, keeps_listed_order: bool
) -> str:
    """The NextToken for the page behind a key (as JSON), or from a range on.

    The key of a table that `is_converted` gets the mark of `converted_order`.
    """
    start = msgspec.json.decode(place) if isinstance(place, bytes) else place
    if is_converted and isinstance(start, dict):
        start = marked(start)
    if not keeps_listed_order:
        return urlsafe_b64encode(msgspec.msgpack.encode([3, digest, start])).decode()
    token = urlsafe_b64encode(msgspec.json.encode([1, digest, start]))
    if len(token) > TOKEN_LENGTH_MAX:
        token = urlsafe_b64encode(msgspec.msgpack.encode([2, digest, start]))
    return token.decode()


def read_token(token: str, digests: list[str]) -> tuple[_Place, bool]:
    """The key or number in a NextToken, unchecked against the table, and whether the read keeps the listed order.

    Raises:
        ValidationError: It is no token of this statement.
    """
    try:
        content = urlsafe_b64decode(token)
        decode = _decode_json if content.startswith(b"[") else _decode_msgpack
        version, given, place = decode(content)
    except (ValueError, msgspec.DecodeError) as error:
        raise ValidationError("Invalid NextToken") from error
    if given not in digests:
        raise ValidationError(OTHER_TOKEN)
    return place, version < 3
