"""The requests that seed files add up to. Pure."""

import json
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, Final

from cli.templates.contents import Contents, Items, Note, Step, Table
from cli.templates.errors import SeedError
from cli.templates.places import Place
from datamodel.items.items import Item, encode_item

_NO_SUCH_KEY: Final = ("kms.model.NotFoundException", "kms.model.InvalidArnException")
"""How CreateTable says that KMS does not have a key."""


def write_of(place: Place | str, table: str, item: Item, *, is_delete: bool = False) -> Step:
    """The step that puts a normal item, or deletes the one with a normal key."""
    return Step(place, table, encode_item(item), is_delete)


def step_of(place: Place | str, table: str, value: Any) -> Step:
    """The step that sends a decoded request. Raises `SeedError` if that is no JSON."""
    try:
        return Step(place, table, json.dumps(value, allow_nan=False).encode())
    except (ValueError, RecursionError) as error:
        raise SeedError(place, error) from error


def lacks_key(refusal: str) -> bool:
    """Whether CreateTable was refused because KMS does not have the table's key."""
    return any(each in refusal for each in _NO_SUCH_KEY)


class Seed:
    """The requests for all files together.

    Attributes:
        tables: CreateTable requests.
        expiries: UpdateTimeToLive requests.
        items: Puts and deletes, in the order of the files.
        warnings: What was left out or assumed, for the user.
        parts: What the files hold.
        definitions: The tables by their final names.
    """

    def __init__(self, parts: Iterable[Contents], exists: Callable[[str], bool] | None) -> None:
        """Match items with their tables. `exists` tells whether the target has a table; None if it has none.

        Raises:
            SeedError: A table has two different definitions, or items have no table.
        """
        self.parts = parts = list(parts)
        self.warnings = [
            warning for part in parts for warning in (*part.warnings, *part.slip_reasons)
        ]
        self._exists = exists
        self.definitions: dict[str, Table] = {}
        self._define([table for part in parts for table in part.tables])
        self.warnings += (each for it in self.definitions.values() for each in it.left_to_apply)
        pages = [page for part in parts for page in part.pages]
        ended = {table for table, warning in pages if not warning}
        self.warnings += (Note(it) for table, it in dict(pages).items() if table not in ended)
        self.tables = [step_of(it.place, name, it.request) for name, it in self.definitions.items()]
        self.expiries = [step for part in parts for step in part.expiries]
        for step in self.expiries:
            self._table_of(Items((step.table,), [step]))
        requested = {step.table for step in self.expiries}
        for name, table in self.definitions.items():
            if table.expiry is not None and name not in requested:
                live = {"Enabled": True, "AttributeName": table.expiry}
                request = {"TableName": name, "TimeToLiveSpecification": live}
                self.expiries.append(step_of(table.place, name, request))
        self.items: list[Step] = []
        for items in (items for part in parts for items in part.items if items.steps):
            name = self._table_of(items)
            self.items += (
                it if it.table == name else it._replace(table=name) for it in items.steps
            )

    @property
    def gaps(self) -> list[str]:
        """The warnings of something in the files that is left out, or may be."""
        return [each for each in self.warnings if not isinstance(each, Note)]

    def with_managed_key(self, step: Step, refusal: str) -> tuple[Step, str] | None:
        """Return the CreateTable to send instead, and a warning, if the target lacks the key of a template's table.

        Templates name keys at AWS, which `quorate local` does not have. None for any other refusal.
        """
        table = self.definitions[step.table]
        key = table.request.get("SSESpecification", {}) if table.is_from_template else {}
        if "KMSMasterKeyId" not in key or not lacks_key(refusal):
            return None
        request = table.request | {"SSESpecification": {"Enabled": True}}
        warning = (
            f"there is no KMS key {key['KMSMasterKeyId']!r}; the table gets the AWS managed key"
        )
        return step_of(step.place, step.table, request), f"{step.place}: {warning}"

    def _define(self, tables: list[Table]) -> None:
        counts = Counter(table.name for table in tables if table.is_from_template)
        for table in sorted(tables, key=lambda each: each.is_from_template):
            if table.long_name and counts[table.name] > 1:
                table = table._replace(request=table.request | {"TableName": table.long_name})
            first = self.definitions.setdefault(table.name, table)
            if (first.request, first.expiry) == (table.request, table.expiry):
                if table.is_from_template and not first.is_from_template:
                    self.definitions[table.name] = table  # a template says more than its request
                continue
            if first.is_from_template == table.is_from_template:
                problem = f"the table {table.name!r} has a different definition at {first.place}"
                raise SeedError(table.place, problem)
            self.warnings.append(
                f"{table.place}: skipped: {first.place} defines {table.name!r} too"
            )

    def _table_of(self, items: Items) -> str:
        place = items.steps[0].place
        for name in items.names:
            if name in self.definitions:
                return name
            meant = [each for each, table in self.definitions.items() if name in table.aliases]
            if len(meant) > 1:
                raise SeedError(place, f"{name!r} can mean any of the tables {meant}")
            if meant:
                return meant[0]
        if self._exists is not None and (found := next(filter(self._exists, items.names), None)):
            return found
        problem = f"the seed defines no table {items.names[0]!r}"
        if self.definitions:
            problem += f", only {sorted(self.definitions)}"
        if self._exists is not None:
            problem += ", and the cluster has none of that name"
        raise SeedError(place, f"{problem} ({items.origin})" if items.origin else problem)
