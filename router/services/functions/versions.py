"""The operations on a function's versions and aliases.

Each change also writes the function's own row. That orders them, so an alias never names a deleted version.
"""

from dataclasses import replace
from typing import Final

from catalog.triggers.rows import LATEST, FunctionRow, Members
from catalog.triggers.version_rows import AliasRow, VersionRow, qualified_key
from router.services.functions.calls import PAGE_ROWS, LambdaCall
from runtime.cluster.catalog import remove
from services.triggers.errors import Conflict, InvalidValue, NotFound, StaleRevision
from services.triggers.functions import describe_function, refuse_unsupported
from services.triggers.versions import (
    alias_of,
    aliases_of,
    check_alias,
    describe_alias,
    is_unchanged,
    new_version,
    versions_of,
)


def _with_id(call: LambdaCall, function: FunctionRow) -> FunctionRow:
    return replace(function, id=function.id or call.new_id())


async def publish(
    call: LambdaCall, function: FunctionRow, description: str | None = None
) -> tuple[FunctionRow, FunctionRow]:
    """Publish a version of a function, unless nothing has changed since its last one.

    Returns:
        The function, which the caller must store, and its newest version.
    """
    versions = versions_of(call.view, function)
    if versions and is_unchanged(function, versions[-1]):
        return function, versions[-1].function
    call.check_room(VersionRow, "versions of functions")
    function = _with_id(call, function)
    number = call.next_number(f"function:{function.name}")
    row = new_version(function, number, call.new_id(), description)
    call.add(row)
    return function, row.function


async def _publish_version(call: LambdaCall) -> Members:
    request, function = call.request, call.function()
    refuse_unsupported(request)
    if request.get("RevisionId", function.revision) != function.revision:
        raise StaleRevision
    if (wanted := request.get("CodeSha256")) and wanted != function.code.sha256:
        raise InvalidValue(
            f"CodeSHA256 ({wanted}) is different from current CodeSHA256 in $LATEST ({function.code.sha256}). "
            "Please try again with the CodeSHA256 in $LATEST."
        )
    function, version = await publish(call, function, request.get("Description"))
    call.change(function)
    return describe_function(version, call.account, version.version_name)


def page_of_versions(call: LambdaCall, member: str, functions: list[FunctionRow]) -> Members:
    """Return a page of all versions of these functions. Each has `$LATEST` first and its newest version last."""
    ids = {each.id for each in functions}
    published = [
        row.function for row in call.view.rows(VersionRow).values() if row.function_id in ids
    ]
    rows = {f"{each.name}:": each for each in functions}
    rows |= {f"{each.name}:{each.version_name:0>20}": each for each in published}
    return call.page(
        member, rows, lambda row: describe_function(row, call.account, row.version_name), PAGE_ROWS
    )


async def _list_versions(call: LambdaCall) -> Members:
    return page_of_versions(call, "Versions", [call.function()])


def delete_version(call: LambdaCall, function: FunctionRow, qualifier: str) -> None:
    """Delete a version that no alias names. As on AWS, one that does not exist is no error."""
    if qualifier == LATEST:
        raise InvalidValue("$LATEST version cannot be deleted without deleting the function.")
    if not qualifier.isdecimal():
        raise InvalidValue("Deletion of aliases is not currently supported.")
    aliases = aliases_of(call.view, function)
    if names := sorted(each.name for each in aliases if qualifier in (each.target, *each.weights)):
        raise Conflict(
            f"Unable to delete version because the following aliases reference it: [{', '.join(names)}]"
        )
    if (row := call.view.rows(VersionRow).get(qualified_key(function.id, qualifier))) is not None:
        call.writes.append(remove(row))
        call.change(function)


def _as_requested(call: LambdaCall, function: FunctionRow, alias: AliasRow) -> AliasRow:
    request = call.request
    routing = request.get("RoutingConfig", {"AdditionalVersionWeights": alias.weights})
    alias = replace(
        alias,
        target=request.get("FunctionVersion", alias.target),
        description=request.get("Description", alias.description),
        weights=routing.get("AdditionalVersionWeights", {}),
        revision=call.new_id(),
    )
    check_alias(call.view, function, alias, call.account)
    call.change(function)
    return alias


def _alias_arn(call: LambdaCall, function: FunctionRow) -> str:
    return call.account.arn("function", function.name, call.request["Name"])


async def _create_alias(call: LambdaCall) -> Members:
    function, name = _with_id(call, call.function()), call.request["Name"]
    alias = _as_requested(call, function, AliasRow(function.id, name, "", ""))
    if alias_of(call.view, function, name) is not None:
        raise Conflict(f"Alias already exists: {_alias_arn(call, function)}")
    call.check_room(AliasRow, "aliases")
    call.add(alias)
    return describe_alias(function, alias, call.account)


async def _update_alias(call: LambdaCall) -> Members:
    function = call.function()
    if (alias := alias_of(call.view, function, call.request["Name"])) is None:
        raise NotFound(f"Alias not found: {_alias_arn(call, function)}")
    if call.request.get("RevisionId", alias.revision) != alias.revision:
        raise StaleRevision
    alias = _as_requested(call, function, alias)
    call.change(alias)
    return describe_alias(function, alias, call.account)


async def _get_alias(call: LambdaCall) -> Members:
    function = call.function()
    if (alias := alias_of(call.view, function, call.request["Name"])) is None:
        raise NotFound(f"Cannot find alias arn: {_alias_arn(call, function)}")
    return describe_alias(function, alias, call.account)


async def _delete_alias(call: LambdaCall) -> None:
    function = call.function()
    if (alias := alias_of(call.view, function, call.request["Name"])) is not None:
        call.writes.append(remove(alias))
        call.change(function)


async def _list_aliases(call: LambdaCall) -> Members:
    function = call.function()
    rows = {
        each.name: each
        for each in aliases_of(call.view, function)
        if call.request.get("FunctionVersion") in (None, each.target)
    }
    return call.page(
        "Aliases", rows, lambda row: describe_alias(function, row, call.account), PAGE_ROWS
    )


OPERATIONS: Final = {
    "PublishVersion": _publish_version,
    "ListVersionsByFunction": _list_versions,
    "CreateAlias": _create_alias,
    "UpdateAlias": _update_alias,
    "GetAlias": _get_alias,
    "DeleteAlias": _delete_alias,
    "ListAliases": _list_aliases,
}
