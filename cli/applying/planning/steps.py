"""Steps and plans, and the draft in which a plan is put together."""

from dataclasses import dataclass, field
from typing import NamedTuple

from cli.applying.live import Live, Options
from cli.applying.settings import Setting
from cli.applying.wanted import Mention, Wanted
from cli.client.definitions import Members


class Step(NamedTuple):
    """One request that brings a table nearer to its template.

    Attributes:
        text: What it does, for the user.
        operation: Of DynamoDB, or for `Setting.AUTO_SCALING` of Application Auto Scaling.
        request: Its members.
        about: What it sets, if that is a setting.
        loss: What is lost by it; empty if nothing is. Such a step is never taken unless the plan has shown it.
        is_record: Whether it changes only the table's record. That does not count as drift.
    """

    text: str
    operation: str
    request: Members
    about: Mention | None = None
    loss: str = ""
    is_record: bool = False

    @property
    def setting(self) -> Setting | None:
        """The kind of setting that it changes."""
        return None if self.about is None else self.about.setting


@dataclass(slots=True)
class Plan:
    """What is to be done with one table.

    Attributes:
        name: The table's name.
        wanted: None if no template has the table.
        live: The state that the plan starts from.
        steps: In the order in which they are taken.
        obstacles: Why the table cannot be made to match. While any table has one, no table is changed.
        notes: What differs from the template and stays so.
    """

    name: str
    wanted: Wanted | None
    live: Live
    steps: list[Step] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def has_drift(self) -> bool:
        """Whether the table does not match, or not yet."""
        is_unfinished = self.wanted is not None and bool(self.live.under_way)
        return is_unfinished or bool(self.obstacles) or not all(it.is_record for it in self.steps)


@dataclass(slots=True)
class Draft:
    """A plan in the making, for a table that exists by the time of its steps.

    Attributes:
        live: The table as the steps will find it. For a new table, that is what CreateTable makes.
        new_indexes: The indexes that earlier steps create, also those that they delete first.
        stale_indexes: The indexes that earlier steps delete for good.
        has_new_stream: Whether an earlier step enables a stream.
    """

    plan: Plan
    wanted: Wanted
    live: Live
    options: Options
    new_indexes: set[str] = field(default_factory=set)
    stale_indexes: set[str] = field(default_factory=set)
    has_new_stream: bool = False

    @property
    def table(self) -> Members:
        """The description of `live`."""
        assert self.live.table is not None, "a missing table is planned as the one to be created"
        return self.live.table

    def takes_back(self, mention: Mention) -> bool:
        """See `Options.takes_back`."""
        return self.options.takes_back(mention, self.live.record)

    def add(self, step: Step) -> None:
        """Append a step."""
        self.plan.steps.append(step)

    def update(
        self,
        text: str,
        members: Members,
        about: Mention | None = None,
        loss: str = "",
        operation: str = "UpdateTable",
    ) -> None:
        """Append a step whose request has the table's name and these members."""
        self.add(Step(text, operation, {"TableName": self.plan.name, **members}, about, loss))


def part_name(index: str | None) -> str:
    """A table or one of its indexes, in the words of a step."""
    return f"the index {index}" if index else "the table"
