"""Turns the files of a run into the tables that are wanted, and the list of all that is left out."""

from collections.abc import Collection, Sequence
from typing import Final

from cli.applying.rules import check_request
from cli.applying.settings import Setting
from cli.applying.templates.properties import unknown_properties
from cli.applying.templates.scaling import read_targets
from cli.applying.templates.tables import TableReader, checking, reading, stack_name
from cli.applying.wanted import LeftOut, Scaling, Templates
from cli.seeding.errors import SeedError
from cli.seeding.seed import Resource, Seed
from cli.seeding.templates.inputs import Inputs
from cli.seeding.templates.stacks import is_created
from datamodel.catalog.scaling.targets import Place

CDK_REPLICA: Final = "Custom::DynamoDBReplica"
"""What the CDK's `Table` emits for each of its `replicationRegions`."""


def read_templates(seed: Seed, inputs: Inputs, skipped: Collection[Setting]) -> Templates:
    """What the templates of a seed want, without the `skipped` settings. Raises `SeedError`."""
    # Names come first, because a wrong one would show as a mistake in all that refers to it.
    stacks = {stack_name(find) for part in seed.parts for find in part.stacks}
    tables = _tables(seed)
    for name, resource in tables.items():
        with checking(resource.value["Properties"]):
            check_request("DescribeTable", {"TableName": name})
    inputs.long_names.update(name for name, it in seed.definitions.items() if name == it.long_name)
    others = [resource for part in seed.parts for resource in part.resources]
    targets: dict[Place, Scaling] = {}
    scaled_by: list[Resource] = []
    if Setting.AUTO_SCALING not in skipped:
        with reading(Setting.AUTO_SCALING):
            targets, scaled_by = read_targets(others, tables)
    replicas = {}
    if Setting.REPLICAS not in skipped:
        with reading(Setting.REPLICAS):
            replicas = _cdk_replicas(others, tables)
    left_out = [
        LeftOut(resource.name + path, "properties")
        for resource in (*tables.values(), *scaled_by)
        for path in unknown_properties(resource.kind, resource.value["Properties"])
    ]
    wanted = []
    for name, resource in tables.items():
        reader = TableReader(name, resource, inputs, skipped)
        regions = [region for table, region in replicas.values() if table == name]
        wanted.append(
            reader.read({at: it for at, it in targets.items() if at.table == name}, regions)
        )
        left_out += reader.left_out
    left_out += [
        LeftOut(each.name, _why_left_out(each))
        for each in others
        if each not in scaled_by and each not in replicas
    ]
    left_out += [LeftOut(each.word, "--leave-out") for each in Setting if each in skipped]
    requests = (step for part in seed.parts for step in part.expiries)
    with_items = dict.fromkeys(step.table for step in (*seed.items, *requests))
    left_out += [LeftOut(name, "items and requests, for `quorate seed`") for name in with_items]
    unread = [each.name for each in others if not each.kind]
    return Templates(wanted, frozenset(stacks), left_out, unread)


def _tables(seed: Seed) -> dict[str, Resource]:
    """The resource of each table. `Seed` accepts two that agree on CreateTable, but their settings may differ."""
    places: dict[str, str] = {}
    for table in (table for part in seed.parts for table in part.tables):
        if table.resource is None:
            raise SeedError(table.place, "this is no template; `quorate seed` creates its table")
        name = table.long_name if table.long_name in seed.definitions else table.name
        if (first := places.setdefault(str(name), table.place)) != table.place:
            raise SeedError(table.place, f"the table {name!r} is defined at {first} too")
    return {name: it.resource for name, it in seed.definitions.items() if it.resource is not None}


def _cdk_replicas(
    resources: Sequence[Resource], tables: Collection[str]
) -> dict[Resource, tuple[str, str]]:
    """The table and the region of each replica that the CDK would create with a function."""
    found = {}
    for resource in resources:
        if resource.kind == CDK_REPLICA and is_created(resource.value):
            properties = resource.value["Properties"]
            if (table := properties["TableName"].text()) in tables:
                found[resource] = table, properties["Region"].text()
    return found


def _why_left_out(resource: Resource) -> str:
    if not resource.kind:
        return "what cannot be read here"
    try:
        if not is_created(resource.value):
            return "resources whose Condition is false"
    except SeedError:
        pass  # it is left out either way
    return resource.kind
