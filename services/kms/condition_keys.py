"""The condition keys of a request to KMS."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from catalog.kms.rows import KmsKey
from datamodel.policies.variables import ContextValue, tag_value
from services.kms.directory import ALIAS_PREFIX, KeyDirectory
from services.kms.requests import SYMMETRIC, Members

_OF_EVERY_KEY: Final = {
    "kms:keyspec": SYMMETRIC,
    "kms:customermasterkeyspec": SYMMETRIC,
    "kms:keyusage": "ENCRYPT_DECRYPT",
    "kms:customermasterkeyusage": "ENCRYPT_DECRYPT",
    "kms:keyorigin": "AWS_KMS",
    "kms:multiregion": "false",
}
_MEMBERS: Final = {
    "kms:bypasspolicylockoutsafetycheck": "BypassPolicyLockoutSafetyCheck",
    "kms:grantconstrainttype": "Constraints",
    "kms:granteeprincipal": "GranteePrincipal",
    "kms:grantoperations": "Operations",
    "kms:retiringprincipal": "RetiringPrincipal",
    "kms:rotationperiodindays": "RotationPeriodInDays",
    "kms:schedulekeydeletionpendingwindowindays": "PendingWindowInDays",
}


@dataclass(frozen=True)
class KmsConditionKeys:
    """The condition keys for one permission of a request.

    Attributes:
        key: The key that is the resource, if one is.
        reference: How the request names that key.
        context: The encryption context of a cryptographic operation; None for other operations.
        more: Keys that only the operation knows, by lower-case name.
    """

    directory: KeyDirectory
    request: Members
    key: KmsKey | None = None
    reference: str = ""
    context: Mapping[str, str] | None = None
    more: Mapping[str, str] = field(default_factory=dict)

    def get(self, name: str, /) -> ContextValue:
        """Return the value of a condition key, None if it is absent."""
        if name.startswith("aws:requesttag/"):
            return tag_value(self._request_tags, name)
        if self.key is not None and name.startswith("aws:resourcetag/"):
            return tag_value(self.key.tags, name)
        if self.key is not None and name == "kms:resourcealiases":
            return tuple(each.name for each in self.directory.aliases_of(self.key))
        return self._plain.get(name)

    @cached_property
    def _request_tags(self) -> dict[str, str]:
        return {each["TagKey"]: each["TagValue"] for each in self.request.get("Tags", ())}

    @cached_property
    def _plain(self) -> dict[str, ContextValue]:
        request, named = self.request, self.directory.name_in(self.reference)
        found: dict[str, ContextValue] = {
            **_OF_EVERY_KEY,
            **self.more,
            **{name: _value(request[each]) for name, each in _MEMBERS.items() if each in request},
            "aws:tagkeys": tuple(request.get("TagKeys", self._request_tags)),
            "kms:calleraccount": self.directory.account_id,
            "kms:requestalias": named if named.startswith(ALIAS_PREFIX) else None,
        }
        if self.context is not None:
            found["kms:encryptionalgorithm"] = SYMMETRIC
            found["kms:encryptioncontextkeys"] = tuple(self.context)
            for name, value in self.context.items():
                found[f"kms:encryptioncontext:{name.lower()}"] = value
        return found


def _value(member: object) -> ContextValue:
    if isinstance(member, list):
        return tuple(member)
    if isinstance(member, dict):
        return min(member, default=None)
    return str(member).lower() if isinstance(member, bool) else str(member)
