"""The rules of versions and aliases: what a qualifier means, when there is something to publish, and descriptions.

Texts are as LocalStack recorded them of AWS.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from catalog.identities.directory import Rows
from catalog.triggers.rows import LATEST, FunctionRow, Members
from catalog.triggers.version_rows import AliasRow, VersionRow, qualified_key
from services.triggers.errors import InvalidValue, NotFound
from services.triggers.functions import Account

VERSIONS_MAX: Final = 5_000
"""The most versions of functions in a cluster, and likewise of aliases and of layers' versions.

Every router and admin holds them in memory, and a version's configuration has up to some kilobytes.
"""


class Share(NamedTuple):
    """A version of a function, and the part of the calls that it gets."""

    function: FunctionRow
    weight: float = 1.0


def version_of(catalog: Rows, function: FunctionRow, name: str) -> FunctionRow | None:
    """Return `$LATEST` or the version with a number; None if the function has no such version."""
    if name == LATEST:
        return function
    row = catalog.rows(VersionRow).get(qualified_key(function.id, name))
    return None if row is None else row.function


def alias_of(catalog: Rows, function: FunctionRow, name: str) -> AliasRow | None:
    """Return a function's alias; None if it has none of that name."""
    return catalog.rows(AliasRow).get(qualified_key(function.id, name))


def versions_of(catalog: Rows, function: FunctionRow) -> list[VersionRow]:
    """Return a function's published versions, the oldest first."""
    rows = [row for row in catalog.rows(VersionRow).values() if row.function_id == function.id]
    return sorted(rows, key=lambda row: int(row.function.version_name))


def aliases_of(catalog: Rows, function: FunctionRow) -> list[AliasRow]:
    """Return a function's aliases."""
    return [row for row in catalog.rows(AliasRow).values() if row.function_id == function.id]


def shares_of(catalog: Rows, function: FunctionRow, qualifier: str) -> list[Share]:
    """Return the versions that a qualifier reaches, an alias's main one first; none if it names nothing."""
    weights = {qualifier or LATEST: 1.0}
    if (alias := alias_of(catalog, function, qualifier)) is not None:
        weights = {alias.target: 1 - sum(alias.weights.values())} | alias.weights
    return [
        Share(version, weight)
        for name, weight in weights.items()
        if (version := version_of(catalog, function, name)) is not None
    ]


def chosen(shares: Sequence[Share], random_bytes: Callable[[int], bytes]) -> FunctionRow:
    """Return the version that gets the next call."""
    if len(shares) > 1 and int.from_bytes(random_bytes(4)) / 2**32 < shares[1].weight:
        return shares[1].function
    return shares[0].function


def is_unchanged(function: FunctionRow, since: VersionRow) -> bool:
    """Whether a new version would be the same as this one. Lambda then publishes none."""
    published = since.function
    return (
        function.settings == published.settings | {"Description": since.latest_description}
        and function.code.sha256 == published.code.sha256
        and [each.arn for each in function.layers] == [each.arn for each in published.layers]
    )


def new_version(
    function: FunctionRow, number: int, revision: str, description: str | None
) -> VersionRow:
    """Return a version of a function as it is now. Tags and the reserved concurrency stay the function's alone."""
    own = function.settings["Description"]
    published = replace(
        function,
        settings=function.settings | {"Description": description or own},
        version_name=str(number),
        revision=revision,
        tags={},
        concurrency=None,
        version=1,
    )
    return VersionRow(published, own)


def check_alias(catalog: Rows, function: FunctionRow, alias: AliasRow, account: Account) -> None:
    """Raise `NotFound` or `InvalidValue` unless an alias of the function may name these versions."""
    if len(alias.weights) > 1:
        raise InvalidValue("Number of items in AdditionalVersionWeights cannot be greater than 1")
    if alias.target in alias.weights:
        raise InvalidValue(
            f"Invalid function version {alias.target}. "
            f"Function version {alias.target} is already included in routing configuration."
        )
    if alias.weights and alias.target == LATEST:
        raise InvalidValue("$LATEST is not supported for an alias pointing to more than 1 version")
    roles = set()
    for name in (alias.target, *alias.weights):
        if (version := version_of(catalog, function, name)) is None:
            raise NotFound(f"Function not found: {account.arn('function', function.name, name)}")
        roles.add(version.settings["Role"])
    if len(roles) > 1:
        raise InvalidValue("Both versions of an alias must have the same execution role")


def describe_alias(function: FunctionRow, alias: AliasRow, account: Account) -> Members:
    """Return an `AliasConfiguration`."""
    routing = {"RoutingConfig": {"AdditionalVersionWeights": alias.weights}}
    return {
        "AliasArn": account.arn("function", function.name, alias.name),
        "Name": alias.name,
        "FunctionVersion": alias.target,
        "Description": alias.description,
        "RevisionId": alias.revision,
    } | (routing if alias.weights else {})
