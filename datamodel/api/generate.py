"""Generates this package's committed data: the service model and the request types made from it.

    python -m datamodel.api.generate model      # service_model.json from the installed botocore (a dev dependency)
    python -m datamodel.api.generate requests   # the modules in requests/, from that and shape_rules.py
    python -m datamodel.api.generate scaling    # services/scaling/service_model.json, likewise
    python -m datamodel.api.generate inputs     # the models of IAM, STS, KMS and Lambda, likewise

All outputs are committed; tests check that generating again gives the same files.
"""

import argparse
import gzip
import json
import re
import sys
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

from datamodel.api.identity_requests import IAM, STS
from datamodel.api.lambda_routes import PROTOCOL as LAMBDA
from datamodel.api.operations import (
    BY_NAME,
    GLOBAL_TABLE_OPERATIONS,
    IMPLEMENTED_OPERATIONS,
    STREAM_OPERATIONS,
    Access,
)
from datamodel.api.shape_rules import enforced_shapes

_HERE = Path(__file__).parent
_SERVICES = _HERE.parents[1] / "services"
MODEL_PATH = _HERE / "service_model.json"
SCALING_MODEL_PATH = _SERVICES / "scaling" / "service_model.json"

# Constraints of a shape that the service enforces; everything else in the model is for SDKs.
_SHAPE_KEYS = ("type", "required", "enum", "min", "max", "pattern", "exception", "fault")
_LINE_LENGTH = 100
_INT32 = (-(2**31), 2**31 - 1)
_INT64 = (-(2**63), 2**63 - 1)

Model = dict[str, Any]

_NO_PARTS = {"type": "structure"}
_PACKAGE = "datamodel.api.requests"
_MODULES = {
    "tables": "tables",
    "items": "items",
    "transactions": "transactions",
    "statements": "PartiQL statements",
    "streams": "streams and streaming destinations",
    "backups": "backups and restores",
    "bulk": "exports, imports and bulk puts",
    "global_tables": "global tables",
}
"""The modules in `requests/`, with what their operations are about. Each may import from those before it."""

_LIBRARY_NAMES = (
    {"collections.abc": ("Mapping",), "typing": ("Annotated", "Any", "Literal", "TypeAlias")},
    {"msgspec": ("Meta",)},
)
"""What generated code may use of libraries, in the sections of its imports."""


def condense(source: Model) -> Model:
    """The part of a botocore service description that decides what is accepted, without documentation."""
    operations = {}
    for name, operation in sorted(source["operations"].items()):
        entry: Model = {
            side: operation[side]["shape"] for side in ("input", "output") if side in operation
        }
        entry["errors"] = [error["shape"] for error in operation.get("errors", ())]
        operations[name] = entry
    shapes = {name: _condense_shape(shape) for name, shape in sorted(source["shapes"].items())}
    return {"operations": operations, "shapes": shapes}


def _condense_shape(shape: Model) -> Model:
    entry = {key: shape[key] for key in _SHAPE_KEYS if key in shape}
    if "members" in shape:
        entry["members"] = {name: member["shape"] for name, member in shape["members"].items()}
    for part in ("member", "key", "value"):
        if part in shape:
            entry[part] = shape[part]["shape"]
    return entry


def model_text(source: Model) -> str:
    """`service_model.json`: one shape per line, so that a new version of the model reads well as a diff."""
    condensed = condense(source)
    parts = []
    for section, entries in condensed.items():
        lines = ",\n".join(
            f"{json.dumps(name)}:{json.dumps(entry, separators=(',', ':'))}"
            for name, entry in entries.items()
        )
        parts.append(f"{json.dumps(section)}:{{\n{lines}\n}}")
    return "{" + ",\n".join(parts) + "}\n"


def requests_texts(model: Model) -> dict[Path, str]:
    """The sources of the request types."""
    shapes = enforced_shapes(model["shapes"])
    homes: dict[str, str] = {}
    texts = {}
    for module in _MODULES:
        inputs = {
            name: model["operations"][name]["input"]
            for name in IMPLEMENTED_OPERATIONS
            if _module_of(name) == module
        }
        for name in children_first(shapes, inputs.values()):
            if _is_class(name, shapes):
                homes.setdefault(name, module)
        texts[_HERE / "requests" / f"{module}.py"] = _requests_text(module, shapes, inputs, homes)
    return texts


def _module_of(operation: str) -> str:
    access = BY_NAME[operation].access
    if operation in GLOBAL_TABLE_OPERATIONS:
        return "global_tables"
    if re.search("Export|Import|Bulk", operation):
        return "bulk"
    if re.search("Backup|Restore", operation):
        return "backups"
    if operation in STREAM_OPERATIONS or "StreamingDestination" in operation:
        return "streams"
    if access is Access.STATEMENT:
        return "statements"
    if operation.startswith("Transact"):
        return "transactions"
    return "tables" if access is Access.MANAGE else "items"


def _requests_text(
    module: str, shapes: Model, inputs: dict[str, str], homes: dict[str, str]
) -> str:
    """One module. It imports the classes whose home is another one, and repeats aliases, which are private."""
    foreign = {name for name, home in homes.items() if home != module}
    ordered = list(children_first(shapes | dict.fromkeys(foreign, _NO_PARTS), inputs.values()))
    # Inside a class a member's name hides a type of the same name, so such types get a second, private name.
    hidden = {
        member
        for name in ordered
        if name not in foreign
        for member in shapes[name].get("members", ())
    }
    imported = {f"{_PACKAGE}.shape": ["Shape"]}
    definitions = []
    for name in ordered:
        if not _is_class(name, shapes):
            target = _type_source(name, shapes[name], shapes, hidden)
            definitions.append(_alias_source(f"_{name}", target))
            continue
        if name in foreign:
            imported.setdefault(f"{_PACKAGE}.{homes[name]}", []).append(name)
        else:
            definitions.append(_class_source(name, shapes, inputs, hidden))
        if name in hidden:
            definitions.append(f"_{name}: TypeAlias = {name}\n")
    table = "\n".join(f'    "{operation}": {shape},' for operation, shape in inputs.items())
    definitions.append(f"REQUEST_TYPES: dict[str, type[Shape]] = {{\n{table}\n}}\n")
    body = _joined(definitions)
    return _header(module, imported, set(re.findall(r"\w+", body))) + body


def _header(module: str, imported: dict[str, list[str]], words: Collection[str]) -> str:
    """The docstring and imports of a module whose definitions have these words."""
    text = (
        f'"""Request types of the operations on {_MODULES[module]}.\n\n'
        'Generated by `python -m datamodel.api.generate requests`; do not edit.\n"""\n'
    )
    for section in (*_LIBRARY_NAMES, imported):
        text += "\n"
        for source, names in sorted(section.items()):
            if used := sorted((name for name in names if name in words), key=str.lower):
                text += _import_source(source, used)
    if module == "global_tables":
        text += "\n# (Names are too long for lines of the usual length.)\n# fmt: off\n"
    return text


def _import_source(source: str, names: list[str]) -> str:
    line = f"from {source} import {', '.join(names)}\n"
    if len(line) <= _LINE_LENGTH + 1:
        return line
    lines = "".join(f"    {name},\n" for name in names)
    return f"from {source} import (\n{lines})\n"


def _joined(definitions: list[str]) -> str:
    """What follows the imports, with two blank lines around classes and none between aliases."""
    text = "" if definitions[0].startswith("class ") else "\n"
    after_class = False
    for definition in definitions:
        is_class = definition.startswith("class ")
        text += "\n\n" + definition if is_class or after_class else definition
        after_class = is_class
    return text


def _is_class(name: str, shapes: Model) -> bool:
    return bool(shapes[name]["type"] == "structure" and name != "AttributeValue")


def _reference(name: str, shapes: Model, hidden: Collection[str]) -> str:
    return name if _is_class(name, shapes) and name not in hidden else f"_{name}"


def _inner(shape: Model) -> list[str]:
    """Names of the shapes that this shape is made of."""
    if shape["type"] == "structure":
        return list(shape.get("members", {}).values())
    return [shape[part] for part in ("key", "member", "value") if part in shape]


def children_first(shapes: Model, roots: Iterable[str]) -> Iterator[str]:
    """The names of the roots and of all shapes that they are made of, each after its parts."""
    seen: set[str] = set()

    def visit(name: str) -> Iterator[str]:
        if name in seen:
            return
        seen.add(name)
        if name != "AttributeValue":
            for child in _inner(shapes[name]):
                yield from visit(child)
        yield name

    for root in roots:
        yield from visit(root)


def _bounds(shape: Model) -> list[str]:
    """Arguments of `Meta` for a shape's constraints."""
    kind = shape["type"]
    if kind in ("integer", "long"):
        lowest, highest = _INT32 if kind == "integer" else _INT64
        return [
            f"ge={shape.get('min', lowest)}",
            f"le={shape.get('max', highest)}",
        ]
    arguments = []
    if shape.get("min", 0) > 0:
        arguments.append(f"min_length={shape['min']}")
    if "max" in shape:
        arguments.append(f"max_length={shape['max']}")
    if "pattern" in shape:
        arguments.append(f'pattern=r"^(?:{shape["pattern"]})\\Z"')
    return arguments


_PLAIN = {
    "boolean": "bool",
    "string": "str",
    "integer": "int",
    "long": "int",
    "double": "float",
    "timestamp": "float",
}


def _type_source(name: str, shape: Model, shapes: Model, hidden: Collection[str]) -> str:
    if name == "AttributeValue":
        return "Any"
    if "enum" in shape:
        return "Literal[{}]".format(", ".join(f'"{value}"' for value in shape["enum"]))
    match shape["type"]:
        case "list":
            plain = f"list[{_reference(shape['member'], shapes, hidden)}]"
        case "map":
            # A large request has its items as `EncodedItem`, which is no dict.
            container = "Mapping" if name == "PutItemInputAttributeMap" else "dict"
            plain = f"{container}[str, {_reference(shape['value'], shapes, hidden)}]"
        case kind:
            plain = _PLAIN[kind]
    arguments = _bounds(shape)
    return f"Annotated[{plain}, Meta({', '.join(arguments)})]" if arguments else plain


def _alias_source(name: str, target: str) -> str:
    line = f"{name}: TypeAlias = {target}\n"
    if len(line) <= _LINE_LENGTH + 1:
        return line
    head, inside = target.rstrip("]").split("[", 1)
    items = inside.split(", ")
    one_line = f"    {inside}\n"
    if len(one_line) <= _LINE_LENGTH + 1:
        return f"{name}: TypeAlias = {head}[\n{one_line}]\n"
    lines = "".join(f"    {item},\n" for item in items)
    return f"{name}: TypeAlias = {head}[\n{lines}]\n"


def _class_source(name: str, shapes: Model, inputs: dict[str, str], hidden: Collection[str]) -> str:
    shape = shapes[name]
    operations = [operation for operation, target in inputs.items() if target == name]
    title = f"Request of {operations[0]}." if operations else f"`{name}` of the service model."
    lines = [f"class {name}(Shape, frozen=True):", f'    """{title}"""']
    members: dict[str, str] = shape.get("members", {})
    if members:
        lines.append("")
    required = shape.get("required", ())
    for member in sorted(members, key=lambda member: member not in required):
        annotation = _reference(members[member], shapes, hidden)
        if member in required:
            lines.append(f"    {member}: {annotation}")
        else:
            lines.append(f"    {member}: {annotation} | None = None")
    return "\n".join(lines) + "\n"


def described(service: str) -> Model:
    """Botocore's description of a service, by its folder."""
    import botocore

    with gzip.open(Path(botocore.__file__).parent / f"data/{service}/service-2.json.gz") as file:
        source: Model = json.load(file)
    return source


def scaling_source() -> Model:
    """The description of Application Auto Scaling."""
    return described("application-autoscaling/2016-02-06")


def input_model_texts() -> dict[Path, str]:
    """The models of IAM, STS, KMS and Lambda, reduced to the shapes of their requests."""
    paths = {
        f"{api.name}/{api.protocol.version}": _HERE / f"{api.name}_model.json" for api in (IAM, STS)
    }
    paths["kms/2014-11-01"] = _SERVICES / "kms" / "service_model.json"
    paths["lambda/2015-03-31"] = _SERVICES / "triggers" / "service_model.json"
    texts = {}
    for service, path in paths.items():
        source = described(service)
        operations = {
            name: {"input": each["input"]} if "input" in each else {}
            for name, each in source["operations"].items()
            if name in LAMBDA.routes or not service.startswith("lambda/")
        }
        inputs = [each["input"]["shape"] for each in operations.values() if each]
        used = children_first(condense(source)["shapes"], inputs)
        shapes = {name: source["shapes"][name] for name in used}
        texts[path] = model_text({"operations": operations, "shapes": shapes})
    return texts


def botocore_source() -> Model:
    """The service's description and that of its streams in one: shapes that both have are the same in both."""
    merged: Model = {"operations": {}, "shapes": {}}
    for service in ("dynamodb", "dynamodbstreams"):
        source = described(f"{service}/2012-08-10")
        merged["operations"] |= source["operations"]
        for name, shape in source["shapes"].items():
            known = merged["shapes"].setdefault(name, shape)
            assert _condense_shape(known) == _condense_shape(shape), f"{name} is two shapes"
    return merged


def main(argv: list[str]) -> int:
    """Write the file that the command names."""
    parser = argparse.ArgumentParser(prog="python -m datamodel.api.generate", description=__doc__)
    parser.add_argument("what", choices=("model", "requests", "scaling", "inputs"))
    arguments = parser.parse_args(argv)
    if arguments.what == "model":
        MODEL_PATH.write_text(model_text(botocore_source()), encoding="utf-8")
    elif arguments.what == "inputs":
        for path, text in input_model_texts().items():
            path.write_text(text, encoding="utf-8")
    elif arguments.what == "scaling":
        SCALING_MODEL_PATH.write_text(model_text(scaling_source()), encoding="utf-8")
    else:
        model = json.loads(MODEL_PATH.read_text(encoding="utf-8"))
        for path, text in requests_texts(model).items():
            path.write_text(text, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
