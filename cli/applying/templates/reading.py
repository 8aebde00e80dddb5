"""Turns the files of a run into the tables that are wanted, and the list of all that is left out."""

import json
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path

from catalog.scaling.targets import Place
from cli.applying.record import Record
from cli.applying.rules import check_request
from cli.applying.settings import Setting
from cli.applying.templates.naming import name_tables
from cli.applying.templates.scaling import read_targets
from cli.applying.templates.tables import TableReader, checking, reading, stack_name
from cli.applying.wanted import LeftOut, Origin, Scaling, Templates
from cli.seeding.seed import Seed
from cli.templates.contents import Resource
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs
from cli.templates.properties import oddities
from cli.templates.stacks import is_created
from cli.templates.tables import CDK_REPLICA


def read_templates(
    seed: Seed,
    inputs: Inputs,
    skipped: Collection[Setting],
    record_of: Callable[[str], Record | None] = lambda _: None,
    adopts: Collection[str] = (),
) -> Templates:
    """What the templates of a seed want, without the `skipped` settings. Raises `SeedError`.

    `record_of` returns the record of the cluster's table with a name. `adopts` are the tables of `--adopt`.
    """
    # Names come first, because a wrong one would show as a mistake in all that refers to it.
    stacks = {stack_name(find) for part in seed.parts for find in part.stacks}
    tables = name_tables(seed, inputs, record_of, adopts)
    for name, resource in tables.items():
        with checking(resource.value["Properties"]):
            check_request("DescribeTable", {"TableName": name})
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
    left_out: list[LeftOut] = []
    slip_reasons = [reason for part in seed.parts for reason in part.slip_reasons]
    slip_reasons += [
        reason for resource in scaled_by for reason in _slip_reasons(resource, left_out)
    ]
    read = []
    for name, resource in tables.items():
        own_reasons = _slip_reasons(resource, left_out)
        reader = TableReader(name, resource, inputs, skipped)
        regions = [region for table, region in replicas.values() if table == name]
        table = reader.read({at: it for at, it in targets.items() if at.table == name}, regions)
        is_named = resource.value["Properties"]["TableName"].get() is not None
        file = "" if is_named else str(resource.file.resolve())
        read.append((table, file, reader.fallbacks(), (*own_reasons, *slip_reasons)))
        left_out += reader.left_out
    # Only now is it known which parameters the tables use.
    origin = _origin(inputs, stacks, slip_reasons)
    wanted = [
        replace(table, origin=replace(origin, file=file, fallbacks=fallbacks, slip_reasons=found))
        for table, file, fallbacks, found in read
    ]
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
    return Templates(wanted, frozenset(stacks), left_out, unread, origin)


def refuse_parameter_files(seed: Seed, inputs: Inputs, paths: Sequence[Path]) -> None:
    """Raise `SeedError` if one of the paths is CloudFormation's file of parameters, and a table needs it."""
    named = tuple(f"{path}:" for path in paths)
    for step in seed.items:
        if b'"ParameterKey"' in step.body and str(step.place).startswith(named):
            item = json.loads(step.body)
            name, value = (item.get(it, {}).get("S") for it in ("ParameterKey", "ParameterValue"))
            if inputs.omitted.get(name, value) != value:
                problem = f"a file of parameters is not read: give {inputs.flag} {name}=VALUE"
                raise SeedError(step.place, problem)


def _slip_reasons(resource: Resource, left_out: list[LeftOut]) -> list[str]:
    """Return what may be a slip in a resource, and refuse what is one. All of it is added to `left_out`."""
    found = list(oddities(resource.kind, resource.value))
    if misplaced := next((each for each in found if each.is_misplaced), None):
        raise SeedError(*misplaced.reason.split(": ", 1))
    left_out += [LeftOut(resource.name + each.path, "properties") for each in found]
    return [each.reason for each in found if each.reason]


def _origin(inputs: Inputs, stacks: Collection[str], slip_reasons: list[str]) -> Origin:
    overrides = dict(inputs.overrides)
    # A run that lacks what names the stack is another stack's, which the record shows anyway.
    ending = f"-{inputs.parameters.get('stage')}"
    if not overrides.pop("AWS::StackName", False) and all(it.endswith(ending) for it in stacks):
        overrides.pop("stage", None)
    return Origin(
        overrides=overrides,
        omitted=frozenset(inputs.omitted),
        defaults=frozenset(inputs.defaults),
        slip_reasons=tuple(slip_reasons),
    )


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
