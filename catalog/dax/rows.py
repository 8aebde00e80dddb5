"""The catalog's rows for DAX, version 1. Names of fields are stored, so they never change."""

from dataclasses import dataclass, field
from typing import Any, Final

from catalog.json_rows import json_row_kind
from datamodel.items.key_encoding import KeySchema

SERVICE_PRINCIPAL: Final = "dax.amazonaws.com"
CONFIGURATION: Final = "configuration"
DEFAULT_PARAMETER_GROUP: Final = "default.dax1.0"
DEFAULT_SUBNET_GROUP: Final = "default"
ITEM_TTL, QUERY_TTL = "record-ttl-millis", "query-ttl-millis"
DEFAULT_TTL_MS: Final = 300_000
"""AWS's default for both caches: five minutes."""


@dataclass(slots=True)
class DaxCluster:
    """A cache that every router serves at one of its `--dax-ports`.

    Attributes:
        port_index: Which of those ports, from 0.
        nodes: The zones of the nodes that it shows, by id. They stand for no process.
        members: Those of its description that have no effect, and `IamRoleArn`.
    """

    name: str
    port_index: int
    created_ms: int
    parameter_group: str
    subnet_group: str
    needs_tls: bool
    nodes: dict[str, str]
    members: dict[str, Any]
    tags: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class ParameterGroup:
    """The times to live that differ from the default, by parameter."""

    description: str
    values: dict[str, int] = field(default_factory=dict)


@dataclass(slots=True)
class SubnetGroup:
    """Subnets, which are only shown."""

    description: str
    subnet_ids: list[str]


@dataclass(frozen=True, slots=True)
class DaxConfiguration:
    """All that the control API has made, by name. It is one row, so its parts always fit together.

    Attributes:
        events: The newest events, as DescribeEvents shows them.
        generation: Routers empty their caches when it changes.
    """

    clusters: dict[str, DaxCluster] = field(default_factory=dict)
    parameter_groups: dict[str, ParameterGroup] = field(
        default_factory=lambda: {
            DEFAULT_PARAMETER_GROUP: ParameterGroup("Default parameter group for dax1.0")
        }
    )
    subnet_groups: dict[str, SubnetGroup] = field(
        default_factory=lambda: {DEFAULT_SUBNET_GROUP: SubnetGroup("Default subnet group", [])}
    )
    events: list[dict[str, Any]] = field(default_factory=list)
    generation: int = 0
    version: int = 0

    def ttl_s(self, cluster: DaxCluster, parameter: str) -> float:
        """Return one of a cluster's two times to live."""
        return (
            self.parameter_groups[cluster.parameter_group].values.get(parameter, DEFAULT_TTL_MS)
            / 1000
        )


@dataclass(frozen=True, slots=True)
class DaxNodeRow:
    """A router that serves DAX. It rewrites the row to show that it lives, and what was written through it.

    Attributes:
        address: The IP address at which clients reach it; empty if it does not know.
        ports: The first of its ports, and their number.
        written: The cache keys of the items written since the previous version; None if it may have been any.
        in_doubt: The cache keys of the items that a write without an answer may still change.
        doubts_all: Whether that may be so for any item.
        has_stopped: Whether the router is about to delete the row, and no write through it can take effect any
        more.
    """

    id: str
    zone: str
    address: str
    ports: tuple[int, int]
    written: tuple[bytes, ...] | None = ()
    version: int = 0
    in_doubt: tuple[bytes, ...] = ()
    doubts_all: bool = False
    has_stopped: bool = False


@dataclass(frozen=True, slots=True)
class AttributeListRow:
    """The attribute names for which clients send a number, with their size."""

    id: int
    names: tuple[str, ...]
    size_bytes: int
    version: int = 1


@dataclass(frozen=True, slots=True)
class KeySchemaRow:
    """The key schema that clients were last given for a table's name. It outlives the table.

    Attributes:
        table_id: The first table that was given out with this schema.
        mixed_until_ms: Until then, some clients may still have the schema before it.
    """

    table_name: str
    table_id: int
    schema: KeySchema
    mixed_until_ms: int = 0
    version: int = 1


def cluster_arn(region: str, account_id: str, name: str) -> str:
    """Return the ARN of a DAX cluster."""
    return f"arn:aws:dax:{region}:{account_id}:cache/{name}"


DAX_ROWS: Final = (
    json_row_kind("dax", DaxConfiguration, lambda _: CONFIGURATION),
    json_row_kind("dax_node", DaxNodeRow, lambda row: row.id),
    json_row_kind("dax_attribute_list", AttributeListRow, lambda row: str(row.id)),
    json_row_kind("dax_key_schema", KeySchemaRow, lambda row: row.table_name),
)
