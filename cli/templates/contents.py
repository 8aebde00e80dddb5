"""What one template, or another file of a seed, holds. Pure."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from cli.templates.places import Place
from cli.templates.values import Value


class Note(str):
    """A warning that leaves no doubt whether all of the files has arrived, or whose loss needs consent anyway."""

    __slots__ = ()


class Step(NamedTuple):
    """One request to send: its place in the files, its table, and its JSON, which for a delete is a key."""

    place: Place | str
    table: str
    body: bytes
    is_delete: bool = False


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
        left_to_apply: Warnings of settings that a seed does not give it, and `quorate apply` does.
    """

    place: Place | str
    request: dict[str, Any]
    expiry: str | None = None
    aliases: tuple[str, ...] = ()
    long_name: str | None = None
    resource: Resource | None = None
    identity: str = ""
    earlier_name: str | None = None
    description: dict[str, Any] | None = None
    left_to_apply: tuple[str, ...] = ()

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
    Condition says. `stacks` return the names of the templates' stacks, as `Resource.stack` does. `slip_reasons`
    name what may be a slip in a template, outside its tables. `pages` has the table of each answer of Scan or
    Query, and a warning if that answer has a next page.
    """

    tables: list[Table] = field(default_factory=list)
    expiries: list[Step] = field(default_factory=list)
    items: list[Items] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    resources: list[Resource] = field(default_factory=list)
    stacks: list[Callable[[], str]] = field(default_factory=list)
    slip_reasons: list[str] = field(default_factory=list)
    pages: list[tuple[str, str]] = field(default_factory=list)

    def add(self, other: "Contents") -> None:
        """Append what another part of the file holds."""
        self.tables += other.tables
        self.expiries += other.expiries
        self.items += other.items
        self.warnings += other.warnings
        self.resources += other.resources
        self.stacks += other.stacks
        self.slip_reasons += other.slip_reasons
        self.pages += other.pages

    def warn(self, warning: str) -> None:
        """Add a warning, once. A template's value may be evaluated many times."""
        if warning not in self.warnings:
            self.warnings.append(warning)
