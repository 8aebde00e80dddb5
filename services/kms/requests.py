"""Decodes and checks the requests of KMS. `service_model.json` comes from `datamodel.api.generate`."""

import importlib.resources
import json
import re
from base64 import b64decode
from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from datamodel.api.shape_checks import checked_members, failures_message
from datamodel.errors import ValidationError
from services.kms.errors import InvalidKeyUsage, InvalidTags, Unsupported

Members: TypeAlias = dict[str, Any]
"""A request or an answer. Blobs are bytes."""

SYMMETRIC: Final = "SYMMETRIC_DEFAULT"
BODY_BYTES_MAX: Final = 256 << 10
"""Maximum size of a request, checked before it is parsed. It leaves room for the largest policy with JSON's
escapes."""

_MODEL: Final[dict[str, Any]] = json.loads(
    importlib.resources.files(__package__).joinpath("service_model.json").read_bytes()
)
OPERATIONS: Final = frozenset(_MODEL["operations"])
"""Every operation of KMS, supported or not."""

_BLOBS: Final = {"Plaintext": "PlaintextType", "CiphertextBlob": "CiphertextType"}
# The shared checks would count the characters of base64, and quote a plaintext in their message.
_SHAPES: Final = _MODEL["shapes"] | {name: {"type": "blob"} for name in _BLOBS.values()}
_ONLY_VALUES: Final[dict[str, object]] = {
    "KeySpec": SYMMETRIC,
    "CustomerMasterKeySpec": SYMMETRIC,
    "KeyUsage": "ENCRYPT_DECRYPT",
    "Origin": "AWS_KMS",
    "MultiRegion": False,
}
_UNSUPPORTED_MEMBERS: Final = (
    "CustomKeyStoreId",
    "DryRunModifiers",
    "GranteeServicePrincipal",
    "Recipient",
    "RetiringServicePrincipal",
    "XksKeyId",
)
_TAG_TEXT: Final = re.compile(r"(?:[\w.:/=+\-@]|[^\S\x00-\x1f])*")


def decode(operation: str, body: bytes) -> Members:
    """Return the members of a request. Raises a `DynamoDBError` that quotes no plaintext."""
    if len(body) > BODY_BYTES_MAX:
        raise ValidationError(f"The request has more than {BODY_BYTES_MAX} bytes")
    members = checked_members(_SHAPES, _MODEL["operations"][operation]["input"], body)
    for name, value in members.items():
        if name in _BLOBS:
            members[name] = _blob(name, value)
        elif name in _UNSUPPORTED_MEMBERS and value:
            raise Unsupported(f"Quorate does not support {name}")
        elif operation == "CreateKey" and value != _ONLY_VALUES.get(name, value):
            raise Unsupported(f"Quorate supports only keys whose {name} is {_ONLY_VALUES[name]}")
        elif name.endswith("EncryptionAlgorithm") and value != SYMMETRIC:
            raise InvalidKeyUsage(f"Algorithm {value} is incompatible with key spec {SYMMETRIC}.")
        elif name.endswith("EncryptionContext") and len(set(map(str.lower, value))) < len(value):
            # Conditions ignore the case of these keys, so one of the two would escape a Deny.
            raise ValidationError(f"{name} has keys that differ only in case")
    return members


def _blob(member: str, text: str) -> bytes:
    value, most = b64decode(text), _MODEL["shapes"][_BLOBS[member]]["max"]
    if 1 <= len(value) <= most:
        return value
    rule = f"less than or equal to {most}" if value else "greater than or equal to 1"
    where = member[0].lower() + member[1:]
    failure = f"Value at '{where}' failed to satisfy constraint: Member must have length {rule}"
    raise ValidationError(failures_message([failure]))


def required(request: Members, member: str) -> Any:
    """Return a member that the model lets other, unsupported ones replace. Raises `ValidationError`."""
    if member not in request:
        raise ValidationError(f"{member} must be specified")
    return request[member]


def checked_tags(listed: Sequence[Mapping[str, str]]) -> dict[str, str]:
    """Return a request's tags by their keys. Raises `InvalidTags`."""
    tags = {each["TagKey"]: each["TagValue"] for each in listed}
    if len(tags) < len(listed):
        raise InvalidTags("Duplicate tag keys")
    if any(key.lower().startswith("aws:") for key in tags):
        raise InvalidTags("Tags beginning with aws: are reserved")
    if not all(map(_TAG_TEXT.fullmatch, (*tags, *tags.values()))):
        raise InvalidTags("Tags may have only letters, numbers, spaces and _ . : / = + - @")
    return tags
