"""Tables are looked up through one entry point only. `tests/local/permissions` tests what it allows."""

import ast
from pathlib import Path

import router

DOOR = {"tables/lookup.py", "routing/partition_map.py"}
ENTRANCES = {"fetch_table", "refresh_table", "look_up"}
"""What finds a table by a name, whoever asks."""
BEHIND_IT = {"streams/stream_access.py", "routing/token_partitions.py"}
"""What looks a table up only to find its stream, and authorises the call for that stream; and what looks up
only the cluster's own table of tokens."""


def ways_to_tables(path):
    """Find the lines that look up a table by name without that entry point."""
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
            continue
        owner = node.func.value
        is_map = ast.unparse(owner).endswith("services.tables") and node.func.attr == "get"
        if node.func.attr in ENTRANCES or is_map:
            yield f"{path.name}:{node.lineno}"


def test_tables_are_found_nowhere_else():
    folder = Path(router.__file__).parent
    found = {path: list(ways_to_tables(path)) for path in sorted(folder.rglob("*.py"))}
    elsewhere = [
        place
        for path, places in found.items()
        if str(path.relative_to(folder)) not in DOOR | BEHIND_IT
        for place in places
    ]
    assert elsewhere == []
    assert all(found[folder / name] for name in DOOR)
