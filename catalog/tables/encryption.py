"""A table's KMS key: `SSESpecification`, `SSEDescription`, and the state in between. Pure.

The texts are the service's, as recorded in 2026 by the authors of an AWS controller (DDB-TABLE-036, 079, 082, 330).

A change of the key begins here, with `changing_to`. The acting admin carries it out:
`admin.control.encryption.reconciler` lists the steps and states.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from datamodel.api.requests.tables import SSESpecification
from datamodel.errors import ValidationError

MANAGED_ALIAS: Final = "alias/aws/dynamodb"
BUILT_IN: Final = "built-in"
INACCESSIBLE: Final = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"

_INVALID: Final = "One or more parameter values were invalid: "


@dataclass(frozen=True, slots=True)
class KeyName:
    """A KMS key, and the key service that has it. `is_managed` marks the key behind `MANAGED_ALIAS`."""

    arn: str
    service: str = BUILT_IN
    is_managed: bool = False

    @property
    def key_id(self) -> str:
        """The end of the ARN."""
        return self.arn.partition(":key/")[2]

    @property
    def reference(self) -> str:
        """What a request names to get this key again, also in a cluster that has restored it."""
        if self.is_managed:
            return MANAGED_ALIAS
        return self.key_id if self.service == BUILT_IN else self.arn


@dataclass(frozen=True, slots=True)
class Encryption:
    """The state of a table that has, or once had, a KMS key. The names of its fields are stored.

    Attributes:
        key: The KMS key that the client has asked for; None after a change back to the default.
        is_updating: Whether the change to `key` is unfinished, so that some data may still need the previous key.
        refusal: The error for requests while the key cannot be used; else empty.
        inaccessible_ms: Since when the key cannot be used, in Unix time; else 0.
    """

    key: KeyName | None
    is_updating: bool = False
    refusal: str = ""
    inaccessible_ms: int = 0


def requested_key(specification: SSESpecification | None) -> str:
    """Return the id, ARN or alias of the key that a request asks for; empty for the default.

    Raises:
        ValidationError: Its members contradict each other.
    """
    if specification is None:
        return ""
    if specification.Enabled is False:
        for member in ("SSEType", "KMSMasterKeyId"):
            if getattr(specification, member) is not None:
                raise ValidationError(
                    f"{_INVALID}{member} can not be specified if Enabled is false"
                )
    if specification.SSEType == "AES256":
        raise ValidationError(f"{_INVALID}SSEType AES256 is not supported")
    if specification.KMSMasterKeyId is not None and specification.SSEType is None:
        raise ValidationError(f"{_INVALID}SSEType KMS is required if KMSMasterKeyId is specified")
    if specification.Enabled or specification.SSEType:
        return specification.KMSMasterKeyId or MANAGED_ALIAS
    return ""


def same_key(key: KeyName | None) -> SSESpecification | None:
    """Return the specification that asks for a key."""
    return None if key is None else SSESpecification(SSEType="KMS", KMSMasterKeyId=key.reference)


def check_is_other_key(current: KeyName | None, requested: str) -> None:
    """Refuse an update that names the present key. As on the service, its id or an alias does not count."""
    if current is None and not requested:
        raise ValidationError(f"{_INVALID}Table is already encrypted by default")
    if current is not None and requested == current.arn:
        raise ValidationError(
            f"{_INVALID}Table is already encrypted with given KMSMasterKeyId. "
            "Use KMSMasterKeyId parameter if you want to change Master Key"
        )


def changing_to(key: KeyName | None, encryption: Encryption | None) -> Encryption:
    """Return the state in which a change to `key` begins. None stands for the default encryption."""
    return replace(encryption or Encryption(None), key=key, is_updating=True)


def naming_key(refusal: str, key: KeyName | None) -> str:
    """Return a key service's refusal with the key's ARN in it. Not every service names the key itself."""
    if not refusal or key is None or key.arn in refusal:
        return refusal
    return f"{refusal} The table's key is {key.arn}."


def check_is_accessible(encryption: Encryption | None) -> None:
    """Raise `ValidationError` while a table's key cannot be used. See `runtime.cluster.key_gate`."""
    if encryption is not None and encryption.refusal:
        raise ValidationError(encryption.refusal)


def render_encryption(encryption: Encryption | None, status: str) -> dict[str, Any]:
    """Return the members that the key adds to, or changes in, the description of a table with this status."""
    if encryption is None or not (encryption.key or encryption.is_updating or encryption.refusal):
        return {}
    shown: dict[str, Any] = {"Status": "UPDATING" if encryption.is_updating else "ENABLED"}
    if encryption.key is not None:
        shown |= {"SSEType": "KMS", "KMSMasterKeyArn": encryption.key.arn}
    if encryption.refusal:
        shown["InaccessibleEncryptionDateTime"] = encryption.inaccessible_ms / 1000
        status = INACCESSIBLE if status == "ACTIVE" else status
    return {"SSEDescription": shown, "TableStatus": status}
