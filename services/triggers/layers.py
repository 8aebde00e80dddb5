"""The rules of layers, and how answers describe them. Texts are as LocalStack recorded them of AWS."""

from collections.abc import Sequence
from typing import Final

from catalog.identities.directory import Rows
from catalog.triggers.rows import FunctionRow, Layer, Members
from catalog.triggers.version_rows import LayerRow
from services.triggers.errors import InvalidValue
from services.triggers.functions import UNPACKED_BYTES_MAX, Account, shown_time

LAYERS_MAX: Final = 5
"""AWS's limit for one function."""
LAYER_SETTINGS: Final = (
    "Description",
    "CompatibleRuntimes",
    "CompatibleArchitectures",
    "LicenseInfo",
)
"""The members of a request that a layer's version keeps."""


def layer_at(catalog: Rows, arn: str, account: Account) -> LayerRow | None:
    """Return the layer's version with an ARN; None if this cluster has none."""
    return catalog.rows(LayerRow).get(arn.removeprefix(account.arn("layer", "")))


def layers_named(
    catalog: Rows, arns: Sequence[str], present: Sequence[Layer], account: Account
) -> tuple[Layer, ...]:
    """Return the layers that a request gives a function. Raises `InvalidValue`.

    `present` are those that the function has. It may keep them although they have been deleted.
    """
    if len(arns) > LAYERS_MAX:
        raise InvalidValue(f"Cannot reference more than {LAYERS_MAX} layers.")
    kept = {each.arn: each for each in present}
    by_layer: dict[str, Layer] = {}
    for arn in arns:
        if (name := arn.rpartition(":")[0]) in by_layer:
            raise InvalidValue(
                "Two different versions of the same layer are not allowed to be referenced in the same function. "
                f"{by_layer[name].arn} and {arn} are versions of the same layer."
            )
        if arn in kept:
            by_layer[name] = kept[arn]
        elif (row := layer_at(catalog, arn, account)) is not None:
            by_layer[name] = Layer(arn, row.code)
        elif arn.startswith(account.arn("layer", "")):
            raise InvalidValue(f"Layer version {arn} does not exist.")
        else:
            raise InvalidValue(
                f"Layer version {arn} is of another account or region, which Quorate cannot reach. "
                "Publish its zip file here with PublishLayerVersion."
            )
    return tuple(by_layer.values())


def check_layers(function: FunctionRow) -> None:
    """Raise `InvalidValue` if a function's code and its layers do not go together."""
    if function.layers and function.code.uri:
        raise InvalidValue("Please don't provide Layers when the function's PackageType is Image.")
    if (size := sum(each.unpacked_size for each in function.zips)) > UNPACKED_BYTES_MAX:
        raise InvalidValue(
            f"Function code combined with layers exceeds the maximum allowed size of {UNPACKED_BYTES_MAX} bytes. "
            f"The actual size is {size} bytes."
        )


def is_compatible(row: LayerRow, request: Members) -> bool:
    """Whether a layer's version has the runtime and the architecture that a listing asks for."""
    return all(
        request[member] in row.settings.get(f"{member}s", ())
        for member in ("CompatibleRuntime", "CompatibleArchitecture")
        if member in request
    )


def list_layer(row: LayerRow, account: Account) -> Members:
    """Return a `LayerVersionsListItem`."""
    return row.settings | {
        "LayerVersionArn": account.arn("layer", row.name, str(row.number)),
        "Version": row.number,
        "CreatedDate": shown_time(row.created_ms),
    }


def describe_layer(row: LayerRow, account: Account) -> Members:
    """Return the answer of GetLayerVersion."""
    return (
        {"Description": ""}
        | list_layer(row, account)
        | {
            "LayerArn": account.arn("layer", row.name),
            "Content": {"CodeSha256": row.code.sha256, "CodeSize": row.code.size},
        }
    )
