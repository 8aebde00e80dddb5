"""The operations on layers, and how a function gets some."""

from dataclasses import replace
from typing import Final

from catalog.triggers.rows import FunctionRow, Members
from catalog.triggers.version_rows import LayerRow
from router.access.authorisation import require
from router.services.functions.calls import PAGE_ROWS, LambdaCall
from router.services.functions.code import prepare
from runtime.cluster.catalog import remove, unchanged
from services.triggers.errors import InvalidValue, NotFound
from services.triggers.layers import (
    LAYER_SETTINGS,
    describe_layer,
    is_compatible,
    layer_at,
    layers_named,
    list_layer,
)


def with_layers(call: LambdaCall, function: FunctionRow) -> FunctionRow:
    """Return a function with the layers that the request names, if any. The caller must be able to read them."""
    if (arns := call.request.get("Layers")) is None:
        return function
    for arn in arns:
        require(call.caller, "lambda:GetLayerVersion", arn)
    layers = layers_named(call.view, arns, function.layers, call.account)
    # If a layer were deleted meanwhile, the admin could find its zip file unused.
    rows = (layer_at(call.view, each.arn, call.account) for each in layers)
    call.writes += [unchanged(row) for row in rows if row is not None]
    return replace(function, layers=layers)


def _layer_name(call: LambdaCall, number: str = "") -> str:
    """Return the name in the member `LayerName`, once the caller has the operation's permission."""
    name: str = call.request["LayerName"].removeprefix(call.account.arn("layer", ""))
    if ":" in name:
        raise NotFound
    call.require(call.account.arn("layer", name, number))
    return name


def _layer_version(call: LambdaCall) -> LayerRow | None:
    number = call.request["VersionNumber"]
    name = _layer_name(call, str(number))
    if number < 1:
        raise InvalidValue("Layer Version Cannot be less than 1")
    return layer_at(call.view, call.account.arn("layer", name, str(number)), call.account)


async def _publish_layer(call: LambdaCall) -> Members:
    request, name = call.request, _layer_name(call)
    call.check_room(LayerRow, "versions of layers")
    code = await prepare(call, request["Content"])
    settings = {member: request[member] for member in LAYER_SETTINGS if request.get(member)}
    row = LayerRow(name, call.next_number(f"layer:{name}"), code, settings, call.now_ms)
    call.add(row)
    return describe_layer(row, call.account)


def _describe(call: LambdaCall, row: LayerRow | None) -> Members:
    if row is None:
        raise NotFound
    return describe_layer(row, call.account)


async def _get_layer(call: LambdaCall) -> Members:
    return _describe(call, _layer_version(call))


async def _get_layer_by_arn(call: LambdaCall) -> Members:
    call.require(call.request["Arn"])
    return _describe(call, layer_at(call.view, call.request["Arn"], call.account))


async def _delete_layer(call: LambdaCall) -> None:
    if (row := _layer_version(call)) is not None:
        call.writes.append(remove(row))


def _matching(call: LambdaCall) -> list[LayerRow]:
    """Return the versions of all layers that a listing asks for, the oldest first."""
    rows = [row for row in call.view.rows(LayerRow).values() if is_compatible(row, call.request)]
    return sorted(rows, key=lambda row: row.number)


async def _list_layer_versions(call: LambdaCall) -> Members:
    name = _layer_name(call)
    # A page is in the order of these keys, and AWS lists the newest version first.
    rows = {f"{(1 << 63) - row.number}": row for row in _matching(call) if row.name == name}
    return call.page("LayerVersions", rows, lambda row: list_layer(row, call.account), PAGE_ROWS)


async def _list_layers(call: LambdaCall) -> Members:
    def describe(row: LayerRow) -> Members:
        return {
            "LayerName": row.name,
            "LayerArn": call.account.arn("layer", row.name),
            "LatestMatchingVersion": list_layer(row, call.account),
        }

    call.require()
    return call.page("Layers", {row.name: row for row in _matching(call)}, describe, PAGE_ROWS)


OPERATIONS: Final = {
    "PublishLayerVersion": _publish_layer,
    "GetLayerVersion": _get_layer,
    "GetLayerVersionByArn": _get_layer_by_arn,
    "DeleteLayerVersion": _delete_layer,
    "ListLayerVersions": _list_layer_versions,
    "ListLayers": _list_layers,
}
