"""What is stored of versions, aliases and layers, version 2, still means the same. Never write the file anew."""

import json
from dataclasses import replace
from pathlib import Path

from catalog.stored_rows import parse_row
from catalog.triggers.rows import Code, FunctionRow, Layer, MappingRow, MappingSettings
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionCounter, VersionRow

LAYER = Layer("arn:aws:lambda:us-east-1:000000000000:layer:l:2", Code("bGF5", "", "layer", 3, 4))
SETTINGS = {"PackageType": "Zip", "Runtime": "python3.11", "Handler": "index.handler", "Timeout": 3}
FUNCTION = FunctionRow(
    "f", SETTINGS, Code("c2hh", "", "zip", 7, 9), "r", 5, layers=(LAYER,), id="id"
)
ROWS = [
    FUNCTION,
    FunctionRow("g", {"Runtime": "provided.al2023"}, Code("c2hh", "", "zip", 7, 9), "r", 5),
    VersionRow(replace(FUNCTION, revision="own", version_name="7"), "description", 2),
    AliasRow("id", "live", "7", "r", "description", {"6": 0.25}, 3),
    LayerRow("l", 2, LAYER.code, {"LicenseInfo": "MIT"}, 5, 4),
    VersionCounter("function:f", 7, 5),
    MappingRow(
        id="m",
        table_id=256,
        table_name="orders",
        transition="Creating",
        modified_ms=5,
        label="label",
        function="f:live",
        settings=MappingSettings(),
    ),
]


def test_rows_open():
    stored = json.loads((Path(__file__).parent / "rows" / "second_triggers.json").read_text())
    assert list(map(parse_row, stored)) == ROWS
    assert (ROWS[-1].function_name, ROWS[-1].function_qualifier) == ("f", "live")
