"""Counts the effects of faults, as opposed to the attempts to cause them."""

import ast
from collections import Counter
from pathlib import Path

SIMULATION = Path(__file__).resolve().parents[1]

REACHED: Counter[str] = Counter()
"""How often this process has seen each effect, and has passed each code probe."""


def took_effect(name: str) -> None:
    """Count an effect that a run has seen. A campaign fails unless it sees every effect.

    The name must be a string literal, since a campaign finds the effects in the source.
    """
    REACHED[name] += 1


def declared_effects() -> list[tuple[str, Path]]:
    """Return the name and the file of each effect that the simulators count."""
    return [
        (ast.literal_eval(node.args[0]), path)
        for path in sorted(SIMULATION.rglob("*.py"))
        if took_effect.__name__ in (source := path.read_text("utf-8"))
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") == took_effect.__name__
    ]
