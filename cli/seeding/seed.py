"""What seed files hold, and the requests that they add up to. Pure."""

import json
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from cli.seeding.errors import SeedError
from cli.seeding.values import Value
from datamodel.items.items import Item, encode_item

_NO_SUCH_KEY: Final = ("kms.model.NotFoundException", "kms.model.InvalidArnException")
"""How CreateTable says that KMS does not have a key."""


class Note(str):
    """A warning that leaves no doubt whether all of the files has arrived, or whose loss needs consent anyway."""

    __slots__ = ()


class Step(NamedTuple):
    """One request to send: its place in the files, its table, and its JSON, which for a delete is a key."""

    place: str
    table: str
    body: bytes
    is_delete: bool = False


def write_of(place: str, table: str, item: Item, *, is_delete: bool = False) -> Step:
    """The step that puts a normal item, or deletes the one with a normal key."""
    return Step(place, table, encode_item(item), is_delete)


def step_of(place: str, table: str, value: Any) -> Step:
    """The step that sends a decoded request. Raises `SeedError` if that is no JSON."""
    try:
        return Step(place, table, json.dumps(value, allow_nan=False).encode())
    except (ValueError, RecursionError) as error:
        raise SeedError(place, error) from error


def lacks_key(refusal: str) -> bool:
    """Whether CreateTable was refused because KMS does not have the table's key."""
    return any(each in refusal for each in _NO_SUCH_KEY)


class Resource(NamedTuple):
    """A resource of a template, of any type.

    Attributes:
        name: Its logical ID, after those of the nested stacks that it lies in: `Data/Orders`.
        kind: Its Type; empty if it cannot be read, and so may stand for any number of resources.
        value: Its place in the template.
        stack: Returns the name of the outermost stack; empty if that has none. It may raise `SeedError`.
        shared: The properties that SAM's `Globals` gives to a SimpleTable.
        file: Its template.
    """

    name: str
    kind: str
    value: Value
    stack: Callable[[], str]
    shared: Value
    file: Path = Path()


class Table(NamedTuple):
    """A table that a file defines.

    Attributes:
        place: Where the definition is.
        request: The members of CreateTable.
        expiry: The attribute of its time to live, if it has one.
        aliases: Other names by which a file of items may mean it.
        long_name: The name to use if another table has the short one, for a table that has no TableName or is
            named after its nested stack.
        resource: What a template says of it. Such a table gives way to any other definition with its name.
        identity: Tells it from all other tables of templates, also if its file is nested twice.
        earlier_name: The name that releases up to 0.12 gave it, if that is another.
        description: What DescribeTable has said of it, if the definition comes from that.
    """

    place: str
    request: dict[str, Any]
    expiry: str | None = None
    aliases: tuple[str, ...] = ()
    long_name: str | None = None
    resource: Resource | None = None
    identity: str = ""
    earlier_name: str | None = None
    description: dict[str, Any] | None = None

    @property
    def is_from_template(self) -> bool:
        """Whether a template defines it."""
        return self.resource is not None

    @property
    def name(self) -> str:
        """The table's TableName."""
        return str(self.request["TableName"])


class Items(NamedTuple):
    """Writes to one table.

    Attributes:
        names: Possible names of the table. The first that a table has counts.
        steps: The writes.
        origin: Explains where the names come from, for the message if no table has one.
    """

    names: tuple[str, ...]
    steps: list[Step]
    origin: str = ""


@dataclass(slots=True)
class Contents:
    """What one file or export holds.

    `expiries` are UpdateTimeToLive requests. `resources` are those of templates that make no table, whatever their
    Condition says. `stacks` return the names of the templates' stacks, as `Resource.stack` does. `doubts` name
    what may be a slip in a template, outside its tables.
    """

    tables: list[Table] = field(default_factory=list)
    expiries: list[Step] = field(default_factory=list)
    items: list[Items] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    resources: list[Resource] = field(default_factory=list)
    stacks: list[Callable[[], str]] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)

    def add(self, other: "Contents") -> None:
        """Append what another part of the file holds."""
        self.tables += other.tables
        self.expiries += other.expiries
        self.items += other.items
        self.warnings += other.warnings
        self.resources += other.resources
        self.stacks += other.stacks
        self.doubts += other.doubts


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
        self.warnings = [warning for part in parts for warning in (*part.warnings, *part.doubts)]
        self._exists = exists
        self.definitions: dict[str, Table] = {}
        self._define([table for part in parts for table in part.tables])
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
