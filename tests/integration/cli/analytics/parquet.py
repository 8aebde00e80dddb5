"""For tests of `quorate parquet` and `quorate sql`: awkward items, and the way back from Parquet to items.

The way back uses only what the manual says of the files. pyarrow is imported late, since `make test` lacks it.
"""

import importlib.util
import json
import random
from base64 import b64encode
from decimal import Decimal
from pathlib import Path

import pytest

from datamodel.items.items import normalise_item

NAMES = [
    *("name", "Name", "NAME", "name_1", "a.b", 'q"uote', "it's", " ", "_types", "_Extra", "0"),
    *("straße", "STRASSE", "日本", "nul\0", "nul_", "\x1b[2J", "$", "select", "x" * 300),
]
TEXTS = ["", "a", "NULL", "12", "=1+1", 'q"\\', "line\nbreak\r", "\0\x1b[0m\x9b\u202e", "日本😀"]
EDGES = [
    *("0", "9223372036854775807", "-9223372036854775808", "9223372036854775808", "9" * 38),
    *("9007199254740993", "0." + "9" * 38, "1E-130", "-" + "9" * 38 + "E88", "0.30000000000000004"),
]
KINDS = ["S", "N", "B", "BOOL", "NULL", "SS", "NS", "BS", "L", "M"]


def require_extra() -> None:
    if not all(map(importlib.util.find_spec, ("pyarrow", "duckdb"))):
        pytest.fail("the extra `sql` is missing: `make test-slow` installs it", pytrace=False)


def _numbers(rng):
    """Return what draws numbers of one sort."""

    def scaled(digits, exponents):
        def draw():
            return f"{rng.randrange(-(10**digits) + 1, 10**digits)}E{rng.choice(exponents)}"

        return draw

    edges = rng.sample(EDGES, 2)
    return rng.choice(
        [
            scaled(5, [0]),
            scaled(19, [0]),
            scaled(6, [-2, -1]),
            scaled(15, range(-40, 3)),
            scaled(38, [rng.choice([0, -10, -38])]),
            scaled(38, range(-130, 88)),
            lambda: rng.choice(edges),
        ]
    )


def _values(rng, depth, kind=None):
    """Return what draws the values of one place in the items: mostly of one type, else mixed."""
    if kind is None and rng.random() < 0.25:
        mixed = [_values(rng, depth + 1) for _ in range(3)] if depth < 4 else []
        mixed.append(_values(rng, 9, "NULL"))
        return lambda: rng.choice(mixed)()
    kind = kind or rng.choice(KINDS if depth < 4 else KINDS[:8])
    scalars = {
        "S": lambda: rng.choice(TEXTS),
        "N": _numbers(rng),
        "B": lambda: b64encode(rng.randbytes(rng.randrange(5))).decode(),
        "BOOL": lambda: rng.random() < 0.5,
        "NULL": lambda: True,
    }
    if kind == "L":
        element = _values(rng, depth + 1)
        return lambda: {"L": [element() for _ in range(rng.randrange(4))]}
    if kind == "M":
        fields = {name: _values(rng, depth + 1) for name in rng.sample(NAMES, rng.randrange(5))}
        return lambda: {"M": {name: draw() for name, draw in fields.items() if rng.random() < 0.7}}

    def scalar(kind):
        return normalise_item({"x": {kind: scalars[kind]()}})[0]["x"][kind]

    if kind in scalars:
        return lambda: {kind: scalar(kind)}
    return lambda: {kind: sorted({scalar(kind[0]) for _ in range(3)})}


def random_items(seed: int, count: int) -> list[dict]:
    """Return normal items with the key `pk`, in its order, that have all ten types alone, nested and mixed."""
    rng = random.Random(seed)
    places = {f"of_{kind}": _values(rng, 1, kind) for kind in KINDS}
    every = list(places.values())
    places |= {"mixed": lambda: rng.choice(every)()}
    places |= {name: _values(rng, 1) for name in rng.sample(NAMES, 12)}
    items = []
    for number in range(count):
        item = {"pk": {"S": f"{number:06d}"}}
        for name, draw in places.items():
            if rng.random() < 0.8:
                item[name] = {"NULL": True} if rng.random() < 0.05 else draw()
        items.append(normalise_item(item)[0])
    return items


def items_in(folder: Path) -> list[dict]:
    """Return the items in the Parquet files below a folder, in the order of `pk`."""
    import pyarrow.parquet as pq

    items = []
    for file in folder.rglob("*.parquet"):
        table = pq.ParquetFile(file).read()
        fields = [field for field in table.schema if field.name not in ("_types", "_extra")]
        for row in table.to_pylist():
            types = json.loads(row["_types"] or "{}")
            extra = _of_json(exact_json(row.get("_extra") or "{}"), types)["M"]
            items.append(_members(row, fields, types) | extra)
    return sorted(items, key=lambda item: item["pk"]["S"])


def exact_json(text: str):
    return json.loads(text, parse_float=Decimal, parse_constant=pytest.fail)


def _members(cells, fields, types):
    found = {}
    for field in fields:
        name = field.metadata[b"dynamodb.name"].decode()
        if cells[field.name] is not None or name in types:
            found[name] = _of_cell(cells[field.name], field, types.get(name, {}))
    return found


def _of_cell(cell, field, types):
    if cell is None:
        assert types == "NULL"
        return {"NULL": True}
    if is_json(field):
        return _of_json(exact_json(cell), types)
    kind = field.metadata[b"dynamodb.types"].decode()
    if kind == "M":
        return {"M": _members(cell, field.type.fields, types)}
    if kind == "L":
        element = field.type.value_field
        return {"L": [_of_cell(x, element, types.get(str(at), {})) for at, x in enumerate(cell)]}
    if kind in ("SS", "NS", "BS"):
        return {kind: [_scalar(each, kind[0]) for each in cell]}
    return {kind: _scalar(cell, kind)}


def is_json(field) -> bool:
    return getattr(field.type, "extension_name", "") == "arrow.json"


def _scalar(cell, kind):
    if kind == "N":
        assert isinstance(cell, int | Decimal | str)
        text = format(Decimal(cell), "f")
        return text.rstrip("0").rstrip(".") if "." in text else text
    return b64encode(cell).decode() if kind == "B" else cell


def _of_json(plain, types):
    if types == "NULL":
        assert plain is None
        return {"NULL": True}
    if types == "NS":
        return {"NS": [_of_json(each, "N" if isinstance(each, str) else {})["N"] for each in plain]}
    if isinstance(types, str):
        return {types: plain}
    if isinstance(plain, dict):
        return {"M": {name: _of_json(each, types.get(name, {})) for name, each in plain.items()}}
    if isinstance(plain, list):
        return {"L": [_of_json(each, types.get(str(at), {})) for at, each in enumerate(plain)]}
    if isinstance(plain, str | bool):
        return {"S" if isinstance(plain, str) else "BOOL": plain}
    assert Decimal(repr(float(plain))) == plain, "a reader of floating point would round it"
    return {"N": _scalar(plain, "N")}
