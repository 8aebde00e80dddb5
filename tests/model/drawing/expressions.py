"""Draws conditions, updates and projections."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from tests.model.drawing.tables import Population
from tests.model.drawing.values import MEMBER_NAMES, distinct, key_value, large_value, small_value
from tests.model.reference.expressions import COMPARISONS, ORDERINGS, Node, joined, node
from tests.model.reference.tables import Index
from tests.model.reference.values import (
    KEY_TYPES,
    SET_TYPES,
    TYPES,
    Item,
    Path,
    Value,
    binary,
    container_of,
    look_up,
    members,
    rank,
    type_of,
)


@dataclass(frozen=True)
class Expressions:
    """Draws expressions that mostly fit one item.

    Attributes:
        sample: The item from which paths and values are taken; empty if there is none.
        is_flat: Whether to favour what legacy parameters can say.
    """

    rng: Random
    population: Population
    sample: Item
    is_flat: bool

    def _path(self, names: Sequence[str]) -> Path:
        rng = self.rng
        path: Path = (rng.choice(names),)
        while not self.is_flat and path[0] in self.population.ordinary:
            kind = type_of(look_up(self.sample, path))
            if rng.random() > (0.6 if kind in ("L", "M") else 0.04):
                break
            path += (
                rng.choice({"L": (0, 0, 1, 2, 3, 999), "M": MEMBER_NAMES}.get(kind, (0, "a"))),
            )
        return path

    def paths(self, names: Sequence[str]) -> tuple[Path, ...]:
        """Draw paths into these attributes that can stand in one projection or update."""
        paths: list[Path] = []
        for _ in range(self.rng.choice((1, 2, 3, 6))):
            path = self._path(names)
            if all(_are_apart(path, other) for other in paths):
                paths.append(path)
        return tuple(paths)

    def _operand(self, path: Path, types: Sequence[str] = TYPES) -> Value:
        """Draw a value of one of these types, often the one that the sample has at a path."""
        rng, held = self.rng, look_up(self.sample, path)
        if type_of(held) in types and rng.random() < 0.5:
            return held
        if kind := self.population.table.types.get(path[0]):
            return self.population.value(path[0]) if rng.random() < 0.8 else key_value(rng, kind)
        kind = type_of(held) if type_of(held) in types and rng.random() < 0.8 else rng.choice(types)
        return (large_value if rng.random() < 0.04 else small_value)(rng, kind)

    # --- conditions ---

    def condition(self, names: Sequence[str], depth: int = 3) -> Node:
        """Draw a condition on these attributes."""
        rng = self.rng
        if not depth or rng.random() < 0.55:
            return self._test(self._path(names), names)
        name = rng.choice(("AND", "OR", "NOT"))
        count = 1 if name == "NOT" else rng.choice((2, 2, 3))
        return node(
            name, *(self.condition(names, 0 if self.is_flat else depth - 1) for _ in range(count))
        )

    def _test(self, path: Path, names: Sequence[str]) -> Node:
        rng, held = self.rng, look_up(self.sample, path)
        match rng.choice(
            ("equal", "range", "range", "in", "in", "exists", "type", "contains", "size", "paths")
        ):
            case "range":
                return self._range(path)
            case "in":
                candidates = [self._operand(path) for _ in range(rng.randint(1, 3))]
                if path[0] in self.population.ordinary and rng.random() < 0.4:
                    candidates.insert(rng.randint(0, 1), large_value(rng, "S"))
                return node("IN", path, *candidates)
            case "exists":
                return node(rng.choice(("attribute_exists", "attribute_not_exists")), path)
            case "type":
                return node("attribute_type", path, {"S": type_of(self._operand(path))})
            case "contains":
                elements = members(held) if type_of(held) in ("L", *SET_TYPES) else []
                test = node(
                    "contains",
                    path,
                    rng.choice([*elements[-2:], self._prefix(self._operand(path, KEY_TYPES))]),
                )
                return rng.choice(
                    (test, node("AND", node("attribute_exists", path), node("NOT", test)))
                )
            case "size":
                return node(
                    rng.choice(COMPARISONS), node("size", path), {"N": str(rng.randrange(4))}
                )
            case "paths" if (other := self._path(names)) != path:
                return node(rng.choice(COMPARISONS), path, other)
        return node(rng.choice(("=", "<>")), path, self._operand(path))

    def _range(self, path: Path) -> Node:
        """Draw a condition that a Query can have on a sort key."""
        value = self._operand(path, KEY_TYPES)
        match self.rng.randrange(4):
            case 0:
                return node(
                    "BETWEEN",
                    path,
                    *sorted((value, self._operand(path, [type_of(value)])), key=rank),
                )
            case 1 if "N" not in value:
                return node("begins_with", path, self._prefix(value))
        return node(self.rng.choice(("=", *ORDERINGS)), path, value)

    def _prefix(self, value: Value) -> Value:
        length = self.rng.choice((1, 2, None))
        if "S" in value:
            return {"S": value["S"][:length]}
        return binary(rank(value)[:length]) if "B" in value else value

    def key_condition(self, index: Index) -> Node:
        """Draw a Query's condition: equalities from the left, and perhaps one range behind them."""
        names = index.keys[: self.rng.randint(len(index.partition), len(index.keys))]
        terms = [node("=", (name,), self._operand((name,))) for name in names]
        if names[-1] in index.sort:
            terms[-1] = self._range(names[-1:])
        return joined("AND", *terms)

    def key_alternatives(self, index: Index) -> Node:
        """Draw a SELECT's condition that names several partition keys or ranges."""
        rng, path = self.rng, index.partition[:1]
        if rng.random() < 0.4:
            return node("OR", *(self.key_condition(index) for _ in range(rng.randint(2, 3))))
        values = [self._operand(path) for _ in range(rng.randint(1, 4))]
        if rng.random() < 0.3:
            values = distinct(values + [key_value(rng, type_of(values[0])) for _ in range(20)])
        on_sort_key = None
        if index.sort:
            first, second = self._range(index.sort[:1]), self._range(index.sort[:1])
            listed = node("IN", *first.operands[:2], second.operands[1])
            on_sort_key = rng.choice(
                (
                    None,
                    first,
                    listed,
                    node("NOT", first),
                    node("AND", first, second),
                    node("OR", first, second),
                )
            )
        return joined("AND", node("IN", path, *values), on_sort_key)

    # --- updates ---

    def update(self) -> tuple[Node, ...]:
        keys = self.population.table.primary.keys
        return tuple(
            map(
                self._action,
                self.paths([name for name in self.population.names if name not in keys]),
            )
        )

    def _action(self, path: Path) -> Node:
        rng, population = self.rng, self.population
        if rng.random() < 0.2:
            return node("REMOVE", path)
        kind = population.table.types.get(path[0])
        if kind and (kind != "N" or rng.random() < 0.5):
            return node(
                "SET", path, population.value(path[0]) if rng.random() < 0.95 else small_value(rng)
            )
        fitting = rng.random() < 0.95 and type_of(look_up(self.sample, path))
        kind = kind or fitting or rng.choice(TYPES)
        value = (large_value if rng.random() < 0.1 else small_value)(rng, kind)
        if kind == "N":
            start = rng.choice((path, node("if_not_exists", path, {"N": "0"})))
            value = rng.choice((value, {"N": "1"}, {"N": "-2"}))
            return rng.choice(
                (node("ADD", path, value), node("SET", path, node(rng.choice("+-"), start, value)))
            )
        if kind in SET_TYPES:
            return node(
                rng.choice(("ADD", "DELETE")),
                path,
                rng.choice((value, self._operand(path, [kind]))),
            )
        if kind == "L" and rng.random() < 0.7:
            start = rng.choice((path, node("if_not_exists", path, {"L": []})))
            return node("SET", path, node("list_append", *rng.sample((start, value), 2)))
        source = self._path(population.names)
        return node(
            "SET",
            path,
            rng.choice((value, value, value, source, node("if_not_exists", source, value))),
        )


def _are_apart(one: Path, other: Path) -> bool:
    """Return whether neither path is within the other, and none takes for a list what the other takes for a map."""
    for left, right in zip(one, other, strict=False):
        if left != right:
            return container_of(left) == container_of(right)
    return False
