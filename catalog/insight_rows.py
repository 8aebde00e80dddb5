"""Whether Contributor Insights are on for a table or a global index, and the rules that follow from it.

A row is named by numbers that are never used again, so a new table or index of the same name inherits nothing.
Source: the developer guide, "CloudWatch contributor insights for DynamoDB", and probes of the service in 2026.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from catalog.item_layouts import Layout, always, row_version
from catalog.row_kinds import RowKind
from catalog.tables.table_descriptions import TableDescription

ALL_KEYS: Final = "ACCESSED_AND_THROTTLED_KEYS"
THROTTLED_KEYS: Final = "THROTTLED_KEYS"
RULE_PREFIX: Final = "DynamoDBContributorInsights-"
RULE_NAME_LENGTH_MAX: Final = 128
RULES_MAX: Final = 500
"""Maximum insight rules, which is CloudWatch's quota. It bounds what a router keeps in memory."""

PKC, SKC, PKT, SKT = "PKC", "SKC", "PKT", "SKT"
"""Kinds of rules: by partition key or by both keys, what was consumed or what was throttled."""


@dataclass(frozen=True, slots=True)
class InsightRow:
    """The setting of one table or index.

    Attributes:
        table_id: The table's number.
        index: The global index's; 0 for the table itself.
        table_name: The table's name.
        index_name: The index's; empty for the table itself.
        has_sort_key: Whether that has one.
        mode: `ALL_KEYS` or `THROTTLED_KEYS`. It stays when they are switched off.
        enabled_ms: Since when they are on, which ends the names of the rules; 0: they are off.
        updated_ms: The last change.
        version: 0 for a row that is not stored.
    """

    table_id: int
    index: int
    table_name: str
    index_name: str
    has_sort_key: bool
    mode: str = ALL_KEYS
    enabled_ms: int = 0
    updated_ms: int = 0
    version: int = 0

    @property
    def name(self) -> str:
        """The row's sort key."""
        return insight_row_name(self.table_id, self.index)

    @property
    def kinds(self) -> list[str]:
        """Return the kinds of the rules that exist now."""
        if not self.enabled_ms:
            return []
        kinds = (PKC, SKC, PKT, SKT) if self.mode == ALL_KEYS else (PKT, SKT)
        return [kind for kind in kinds if self.has_sort_key or kind in (PKC, PKT)]

    def rule_name(self, kind: str) -> str:
        """Return the name of a rule as CloudWatch lists it."""
        subject = "-".join(filter(None, (self.table_name, self.index_name)))
        suffix = f"-{self.enabled_ms}"
        return f"{RULE_PREFIX}{kind}-{subject}"[: RULE_NAME_LENGTH_MAX - len(suffix)] + suffix

    def table_in(self, tables: Mapping[int, TableDescription]) -> TableDescription | None:
        """Return this row's table from `tables` (by number); None if it is missing or has lost the index."""
        table = tables.get(self.table_id)
        if table is None or self.index not in (0, *(each.number for each in table.global_indexes)):
            return None
        return table

    def changed(self, *, is_enabled: bool, mode: str | None, now_ms: int) -> "InsightRow":
        """The next version, or the row itself if that would be the same. A mode of None is the default."""
        mode = (mode or ALL_KEYS) if is_enabled else self.mode
        if (is_enabled, mode) == (bool(self.enabled_ms), self.mode):
            return self
        now_ms = max(now_ms, self.updated_ms + 1)
        enabled_ms = (self.enabled_ms or now_ms) if is_enabled else 0
        return replace(
            self, mode=mode, enabled_ms=enabled_ms, updated_ms=now_ms, version=self.version + 1
        )

    def summary(self, status: str = "") -> dict[str, Any]:
        """The members that all answers have; by default with the status that it has."""
        status = status or ("ENABLED" if self.enabled_ms else "DISABLED")
        shown = {"TableName": self.table_name, "ContributorInsightsStatus": status}
        if self.index_name:
            shown["IndexName"] = self.index_name
        if self.version:
            shown["ContributorInsightsMode"] = self.mode
        return shown


def rules_of(
    rows: Iterable[InsightRow], tables: Mapping[int, TableDescription]
) -> dict[str, tuple[InsightRow, str]]:
    """The rules of these tables, which are given by number. By a rule's name: its setting and its kind."""
    return {
        row.rule_name(kind): (row, kind)
        for row in rows
        if row.table_in(tables) is not None
        for kind in row.kinds
    }


def insight_row_name(table_id: int, index: int) -> str:
    """The sort key of a row. A table's comes before those of its indexes."""
    return f"{table_id:020d}#{index:05d}"


_LAYOUT: Final = Layout(
    InsightRow,
    always("table_name index_name has_sort_key mode enabled_ms updated_ms"),
    table_id=lambda item: int(item["sk"]["S"].partition("#")[0]),
    index=lambda item: int(item["sk"]["S"].partition("#")[2]),
    version=row_version,
)
INSIGHTS_ROWS: Final = RowKind(
    "insights", InsightRow, lambda row: row.name, _LAYOUT.attributes, _LAYOUT.parse
)
