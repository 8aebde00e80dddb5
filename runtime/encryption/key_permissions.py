"""Who may read and write a table with a customer's KMS key: those who may call `kms:Decrypt` through DynamoDB.

On AWS, DynamoDB decrypts a table's key in the name of each caller. Here storage nodes hold that key for all
callers, so routers and admins evaluate the policies that KMS would evaluate. They use their copy of the catalog,
and call no key service.
"""

from collections.abc import Callable
from typing import Final

from catalog.kms.encryption_rows import TableKeysRow
from catalog.kms.rows import KmsAlias, KmsGrant, KmsKey
from catalog.tables.encryption import BUILT_IN, KeyName
from datamodel.policies.documents import Policy
from datamodel.policies.evaluation import Decision, denial_message, evaluate
from datamodel.policies.principals import Principal
from datamodel.policies.variables import Context, ContextValue
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.key_service import DENIED, KeyRefused
from runtime.encryption.table_keys import encryption_context
from services.kms.condition_keys import KmsConditionKeys
from services.kms.directory import KeyDirectory
from services.kms.policies import allows_context, also_allowing, key_policy

DECRYPT: Final = "kms:Decrypt"
Judge = Callable[[Principal, str, str, Context, Policy | None], Decision]


def customer_key_of(view: CatalogView, table_id: int) -> KeyName | None:
    """Return the customer's key of a table, if it has one. A deleted table keeps its last key for its streams."""
    if (table := view.tables_by_id.get(table_id)) is not None:
        key = table.kms_key
    else:
        row = view.rows(TableKeysRow).get(str(table_id))
        key = row.keys[-1].kms_key if row and row.keys else None
    return None if key is None or key.is_managed else key


class KeyPermissions:
    """Decides, by one process's copy of the catalog, whether a principal has `kms:Decrypt` on a table's key."""

    def __init__(self, view: CatalogView, region: str, account_id: str) -> None:
        self._view, self._region, self._account_id = view, region, account_id

    def condition_keys(
        self, table_name: str, stored: KmsKey | None, **more: str
    ) -> KmsConditionKeys:
        """Return the condition keys of DynamoDB's call to KMS for a table. `more` are further ones of KMS."""
        return KmsConditionKeys(
            self._directory(),
            {},
            stored,
            context=encryption_context(table_name, self._account_id),
            more={
                "kms:viaservice": f"dynamodb.{self._region}.amazonaws.com",
                **{f"kms:{name}": value for name, value in more.items()},
            },
        )

    def denial(
        self,
        principal: Principal,
        key: KeyName,
        table_name: str,
        global_keys: Context,
        *,
        is_of_backup: bool = False,
        judge: Judge = evaluate,
    ) -> str:
        """Return DynamoDB's message if the principal may not decrypt with a table's key; else an empty text.

        A built-in key's policy and grants count with the principal's own policies. Those alone decide about a key
        of an outside service.

        Args:
            principal: Who reads or writes.
            key: A customer's key.
            table_name: Part of the encryption context.
            global_keys: The global condition keys of the principal's request.
            is_of_backup: Whether the key is a backup's, which may be another cluster's or a retired one. It is then
                judged like a key of an outside service.
            judge: Evaluates the policies.
        """
        stored = self._view.rows(KmsKey).get(key.key_id) if key.service == BUILT_IN else None
        if stored is None and key.service == BUILT_IN and not is_of_backup:
            # Without the key's policy, nobody can be known to have the permission.
            return str(KeyRefused(DENIED, f"The key {key.arn} does not exist."))

        def look_up(name: str) -> ContextValue:
            value = global_keys(name)
            return self.condition_keys(table_name, stored).get(name) if value is None else value

        policy = None if stored is None else key_policy(stored)
        decision = judge(principal, DECRYPT, key.arn, look_up, policy)
        if not decision and stored is not None and (ids := self._grantees(stored, table_name)):
            decision = judge(principal, DECRYPT, key.arn, look_up, also_allowing(policy, ids))
        if decision:
            return ""
        return str(KeyRefused(DENIED, denial_message(principal, DECRYPT, key.arn, decision)))

    def _grantees(self, key: KmsKey, table_name: str) -> frozenset[str]:
        context = encryption_context(table_name, self._account_id)
        return frozenset(
            grant.grantee_id
            for grant in self._directory().grants_of(key)
            if "Decrypt" in grant.operations and allows_context(grant.constraints, context)
        )

    def _directory(self) -> KeyDirectory:
        rows = self._view.rows
        no_time = 0  # no permission depends on a key's age
        return KeyDirectory(
            self._region, self._account_id, no_time, rows(KmsKey), rows(KmsAlias), rows(KmsGrant)
        )
