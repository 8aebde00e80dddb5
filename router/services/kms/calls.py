"""One attempt at a call of KMS: it finds keys, demands permissions, collects writes and cuts pages."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, TypeVar

from catalog.kms.rows import KeyMaterial, KmsAlias, KmsGrant, KmsKey, KmsRow, RotationType
from datamodel.errors import AccessDeniedError
from datamodel.listings import Listing, if_more
from datamodel.policies.documents import Policy
from router.access.authorisation import decide, is_checked, require
from router.services.serving import ServiceCall
from runtime.access.secret_cipher import KeyringLocked
from runtime.cluster.catalog import RowWrite, insert, remove, unchanged, update
from services.kms.condition_keys import KmsConditionKeys
from services.kms.directory import KeyDirectory
from services.kms.errors import InvalidMarker
from services.kms.policies import READING, allows_child, allows_context, also_allowing, key_policy
from services.kms.requests import Members

PAGE_ENTRIES: Final = 100
"""Entries in a page of a listing if the request has no `Limit`. It is AWS's default for ListKeys."""

_Entry = TypeVar("_Entry")


class KmsCall:
    """What an operation works with. Nothing is awaited during an attempt, so it sees one state of the catalog.

    Attributes:
        writes: They take effect together when the operation has returned, or the operation runs again.
        renewed_key_id: The key to which they add material; empty if there is none.
    """

    def __init__(self, caller: ServiceCall, request: Members) -> None:
        services = caller.services
        view = services.catalog.view
        self.caller, self.request = caller, request
        self.cipher, self.random_bytes = services.access.kms_cipher, services.random_bytes
        self.identities = services.access.identities.directory
        self.now_ms = int(services.wall_clock() * 1000)
        self.directory = KeyDirectory(
            services.region,
            services.account_id,
            self.now_ms,
            view.rows(KmsKey),
            view.rows(KmsAlias),
            view.rows(KmsGrant),
        )
        self.writes: list[RowWrite] = []
        self.renewed_key_id = ""

    def record(self, member: str, value: str) -> None:
        """Have the audit trail, which records no answers of KMS, show a value among the request's parameters."""
        self.request[member] = value

    # --- permissions ---

    def require(self, resource: str = "*", action: str = "") -> None:
        """Demand a permission that only IAM policies can give. The action is by default the operation's."""
        keys = KmsConditionKeys(self.directory, self.request)
        require(self.caller, f"kms:{action or self.caller.name}", resource, keys)

    def key(self, member: str = "KeyId", *, allows_alias: bool = False) -> KmsKey:
        """Return the key that a member names, once the caller has the operation's permission on it."""
        reference = self.request[member]
        key = self.directory.key(reference, allows_alias=allows_alias)
        self.require_on(KmsConditionKeys(self.directory, self.request, key, reference))
        return key

    def require_on(self, keys: KmsConditionKeys, action: str = "") -> None:
        """Demand a permission on `keys.key`, from its policy or from a grant."""
        assert keys.key is not None
        if keys.key.is_managed and not self.caller.name.startswith(READING):
            raise AccessDeniedError(
                f"{self.directory.arn(keys.key.key_id)} is an AWS managed key, which only DynamoDB uses"
            )
        if not is_checked(self.caller):
            return
        action, policy = action or self.caller.name, key_policy(keys.key)
        asked = self.caller, f"kms:{action}", self.directory.arn(keys.key.key_id), keys
        if not decide(*asked, policy):
            require(*asked, self._with_grants(policy, keys.key, action, keys.context))

    def _with_grants(
        self, policy: Policy, key: KmsKey, action: str, context: Mapping[str, str] | None
    ) -> Policy:
        def covers(grant: KmsGrant) -> bool:
            if action == "CreateGrant":
                constraints = self.request.get("Constraints", {})
                return allows_child(grant, self.request["Operations"], constraints)
            return context is None or allows_context(grant.constraints, context)

        grants = (each for each in self.directory.grants_of(key) if action in each.operations)
        return also_allowing(policy, frozenset(each.grantee_id for each in grants if covers(each)))

    # --- writes ---

    def add(self, row: KmsRow) -> None:
        """Store a new row."""
        self.writes.append(insert(replace(row, version=self.caller.services.catalog.first_version)))

    def change(self, row: KmsRow, **fields: Any) -> None:
        """Store the next version of a row."""
        self.writes.append(update(replace(row, **fields, version=row.version + 1)))

    def remove(self, row: KmsRow) -> None:
        """Delete a row."""
        self.writes.append(remove(row))

    def new_material(self, key_id: str, rotation: RotationType | None = None) -> KeyMaterial:
        """Generate key material, which is stored only if the master key has not changed by then."""
        keyring = self.caller.services.access.secret_cipher.keyring
        if keyring is None:
            raise KeyringLocked("the cluster has no keyring")
        self.writes.append(unchanged(keyring))
        self.renewed_key_id = key_id
        return self.cipher.new_material(key_id, keyring.master_key_id, self.now_ms, rotation)

    # --- listings ---

    def page(
        self, member: str, entries: Mapping[str, _Entry], describe: Callable[[_Entry], object]
    ) -> Members:
        """Return the requested page of entries, in the order of their names."""
        marker, limit = self.request.get("Marker"), self.request.get("Limit", PAGE_ENTRIES)
        page, token = Listing(self.caller.name, InvalidMarker).page(entries, marker, limit)
        more = if_more("NextMarker", token)
        return {member: list(map(describe, page)), "Truncated": bool(more), **more}
