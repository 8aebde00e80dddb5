"""Spreads a periodic question over a cluster's nodes. Asking all would grow with the square of their number."""

from collections.abc import Sequence
from typing import TypeVar

_Node = TypeVar("_Node")


def in_turn(nodes: Sequence[_Node], round_number: int, count: int) -> list[_Node]:
    """Return the `count` nodes whose turn it is in this round, or all if there are no more."""
    first = round_number * count
    return [nodes[(first + n) % len(nodes)] for n in range(min(count, len(nodes)))]
