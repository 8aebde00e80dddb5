"""The catalog row that holds the resource policy of a table or a stream.

Rows are named by table id, which is never used again, so a new table of the same name inherits nothing. Deleting a
policy leaves a row without a document. Versions therefore only grow, and a late read cannot bring a deleted policy
back into a router's copy. The control plane removes the row when its table or stream is gone.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Final

from catalog.item_layouts import TEXT, Layout, always, map_of, row_version
from catalog.row_kinds import RowKind
from datamodel.policies.documents import MalformedPolicy, Policy, PolicyKind, parse_policy

_DENY_ALL: Final = '{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}'


@dataclass(frozen=True)
class ResourcePolicyRow:
    """The policy of one resource.

    Attributes:
        table_id: The id of the table, or of the stream's table.
        table_name: That table's name. Empty if the stored row cannot be read; the document then denies everything.
        stream_label: Empty for the table's own policy.
        document: As it was given. Empty if there is no policy.
        bindings: The unique id behind each user and role ARN of the document, sorted.
        revision: The RevisionId: the time of the last put in milliseconds, and above all earlier ones.
        version: 0 for a row that is not stored.
    """

    table_id: int
    table_name: str
    stream_label: str = ""
    document: str = ""
    bindings: tuple[tuple[str, str], ...] = ()
    revision: int = 0
    version: int = 0

    @cached_property
    def policy(self) -> Policy | None:
        """The compiled document. One that this release cannot read denies everything."""
        if not self.document:
            return None
        try:
            return parse_policy(self.document, PolicyKind.RESOURCE, dict(self.bindings))
        except MalformedPolicy:
            return parse_policy(_DENY_ALL, PolicyKind.RESOURCE)


def policy_row_name(table_id: int, stream_label: str = "") -> str:
    """Return the sort key of a table's or a stream's row."""
    return f"{table_id}#{stream_label}"


_LAYOUT: Final = Layout(
    ResourcePolicyRow,
    always("table_name document bindings revision"),
    bindings=map_of(TEXT),
    table_id=lambda item: int(item["sk"]["S"].partition("#")[0]),
    stream_label=lambda item: item["sk"]["S"].partition("#")[2],
    version=row_version,
)


def _stand_in(name: str, version: int) -> ResourcePolicyRow:
    table_id, _, stream_label = name.partition("#")
    return ResourcePolicyRow(int(table_id), "", stream_label, _DENY_ALL, version=version)


# This name hashes behind "table" in the keyspace (a test checks it). A process that loads the catalog page by page
# and finds a new table therefore finds the table's policy too.
POLICY_ROWS: Final = RowKind(
    "policy",
    ResourcePolicyRow,
    sort_key=lambda row: policy_row_name(row.table_id, row.stream_label),
    attributes=_LAYOUT.attributes,
    parse=_LAYOUT.parse,
    stand_in=_stand_in,
)
