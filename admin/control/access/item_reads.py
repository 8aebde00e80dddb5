"""The permissions of an admin's call that hands out items: at least those of reading them from a router."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from admin.control.access.gate import Gate
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.tables.table_descriptions import TableDescription, table_arn
from datamodel.items.attribute_values import AttributeValue
from datamodel.policies.evaluation import denial_message, evaluate_at_worst
from datamodel.policies.principals import Principal
from datamodel.policies.variables import Context, ContextValue, tag_value
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.key_permissions import KeyPermissions

NEEDS_SCAN: Final = "(shown only with dynamodb:Scan on the table)"
"""Stands for what `ItemReads.may_scan` withholds."""

_LEADING_KEYS: Final = ("dynamodb:leadingkeys", "dynamodb:firstpartitionkeyvalues")
_OF_WHOLE_ITEMS: Final = {
    "dynamodb:select": "ALL_ATTRIBUTES",
    "dynamodb:returnconsumedcapacity": "NONE",
}


class ItemReads:
    """Judges such calls by the caller's policies, the table's resource policy and the policy of its KMS key.

    Whole items are handed out, with attributes that nobody knows beforehand. So a condition on attributes counts
    against the caller, and so does one on leading keys if the whole table is read.
    """

    def __init__(self, gate: Gate, view: CatalogView, region: str, account_id: str) -> None:
        self._gate = gate
        self._view = view
        self._key_permissions = KeyPermissions(view, region, account_id)
        self._arn_of = partial(table_arn, region, account_id)

    def require(
        self,
        operation: str,
        table_name: str,
        table: TableDescription | None,
        partition_key: AttributeValue | None = None,
    ) -> None:
        """Demand that the running call may read with `operation`: the items of one partition key, or else all.

        `table` is None if there is no such table. Raises as `Gate.require`.
        """
        for check in self._checks(operation, table_name, table, partition_key):
            self._gate.require(check)

    def may_scan(self, table_name: str) -> bool:
        """Whether the running call may read all of a table, and so see what others have noted of its items."""
        checks = self._checks("Scan", table_name, self._view.tables.get(table_name), None)
        return all(map(self._gate.passes, checks))

    def _checks(
        self,
        operation: str,
        table_name: str,
        table: TableDescription | None,
        partition_key: AttributeValue | None,
    ) -> Iterator[Callable[[Principal, Context], str]]:
        yield partial(self._denial, operation, table_name, table, partition_key)
        key = None if table is None or table.key_refusal else table.kms_key
        if key is not None and not key.is_managed:  # a locked table has a refusal that says more
            yield lambda who, keys: self._key_permissions.denial(who, key, table_name, keys)

    def _denial(
        self,
        operation: str,
        table_name: str,
        table: TableDescription | None,
        partition_key: AttributeValue | None,
        principal: Principal,
        global_keys: Context,
    ) -> str:
        known: dict[str, ContextValue] = dict(_OF_WHOLE_ITEMS)
        texts = tuple(
            text for kind, text in (partition_key or {}).items() if kind in ("S", "N", "B")
        )
        if texts:
            known |= dict.fromkeys(_LEADING_KEYS, texts)
        unknown = frozenset(("dynamodb:attributes", *(() if texts else _LEADING_KEYS)))

        def look_up(name: str) -> ContextValue:
            if name.startswith("aws:resourcetag/"):
                return None if table is None else tag_value(dict(table.tags), name)
            return known[name] if name in known else global_keys(name)

        row = table and self._view.rows(ResourcePolicyRow).get(policy_row_name(table.table_id, ""))
        action, arn = f"dynamodb:{operation}", self._arn_of(table_name)
        decision = evaluate_at_worst(
            principal, action, arn, look_up, row.policy if row else None, unknown
        )
        return "" if decision.is_allowed else denial_message(principal, action, arn, decision)
