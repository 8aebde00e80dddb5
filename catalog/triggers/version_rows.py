"""The catalog's rows of published versions, aliases and layers.

Versions and aliases belong to a function's `id`, not to its name. So deleting the function's row ends them all at
once, and a new function of that name inherits none. The acting admin removes their rows afterwards.
"""

from dataclasses import dataclass, field
from typing import Final

from catalog.json_rows import json_row_kind
from catalog.triggers.rows import Code, FunctionRow, Members


@dataclass(frozen=True, slots=True)
class VersionRow:
    """A published version of a function. It never changes.

    Attributes:
        function: The function as it was, with the version's own name, revision and description.
        latest_description: The description that `$LATEST` had, by which a later change of it is recognised.
    """

    function: FunctionRow
    latest_description: str = ""
    version: int = 1

    @property
    def function_id(self) -> str:
        """The `id` of its function."""
        return self.function.id


@dataclass(frozen=True, slots=True)
class AliasRow:
    """A name for one of a function's versions.

    Attributes:
        target: The version's number, or `$LATEST`.
        weights: At most one further version, and the share of the calls that it gets.
    """

    function_id: str
    name: str
    target: str
    revision: str
    description: str = ""
    weights: dict[str, float] = field(default_factory=dict)
    version: int = 1


@dataclass(frozen=True, slots=True)
class LayerRow:
    """One version of a layer. `settings` has its description and the like under Lambda's names."""

    name: str
    number: int
    code: Code
    settings: Members
    created_ms: int
    version: int = 1


@dataclass(frozen=True, slots=True)
class VersionCounter:
    """The last number that a version of `function:NAME` or `layer:NAME` has got.

    It outlives the function or layer, because on AWS a qualified ARN never comes to mean other code.
    """

    name: str
    last: int = 0
    version: int = 1


def qualified_key(owner: str, qualifier: str | int) -> str:
    """Return the name of a version's or an alias's row, given its function's `id`; or a layer's, given its name."""
    return f"{owner}:{qualifier}"


VERSION_ROWS: Final = (
    json_row_kind(
        "function_version",
        VersionRow,
        lambda row: qualified_key(row.function_id, row.function.version_name),
    ),
    json_row_kind("function_alias", AliasRow, lambda row: qualified_key(row.function_id, row.name)),
    json_row_kind("function_layer", LayerRow, lambda row: qualified_key(row.name, row.number)),
    json_row_kind("function_counter", VersionCounter, lambda row: row.name),
)
