"""Draws the tables and the steps of a scenario."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import islice
from random import Random

from tests.model.drawing.expressions import Expressions
from tests.model.drawing.tables import Population
from tests.model.notations.requests import is_expressible
from tests.model.reference.database import Database
from tests.model.reference.expressions import holds, parts_of
from tests.model.reference.steps import (
    BATCH,
    DAX,
    EXPRESSIONS,
    GRPC,
    HTTP,
    LEGACY,
    MOVE_LEADERS,
    NOTATIONS,
    PARTIQL,
    SINGLE,
    SPLIT,
    TRANSACTION,
    Disturbance,
    Get,
    Gets,
    Read,
    Route,
    Scenario,
    Step,
    Write,
    Writes,
)
from tests.model.reference.tables import Index, Table
from tests.model.reference.values import ITEM_BYTES_MAX, Item, item_size, size

STEPS = 200
TRANSACTION_BYTES_MAX = 3 << 20
BATCH_BYTES_MAX = 6 << 20
"""Transactions and batches end at these sizes, so that none passes DynamoDB's 4 MB and 16 MB."""


def draw_scenario(seed: int) -> Scenario:
    generator = _Generator(Random(seed))
    return Scenario(
        tuple(each.table for each in generator.populations), tuple(islice(generator.steps(), STEPS))
    )


class _Generator:
    """Draws steps. It applies them to a model of its own, to aim later ones at what the tables hold."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self.populations = [
            Population(rng, f"table-{number}") for number in range(rng.randint(1, 3))
        ]
        self._database = Database()
        self._with_tokens: list[Writes] = []

    def steps(self) -> Iterator[Step]:
        rng = self._rng
        for _ in range(2 * len(self.populations)):
            yield from self._writes(BATCH)
        weights = {
            partial(self._writes, SINGLE): 34,
            partial(self._writes, BATCH): 7,
            partial(self._writes, TRANSACTION): 9,
            self._reused_token: 4,
            partial(self._in_all_notations, self._gets): 12,
            partial(self._in_all_notations, self._read): 32,
            self._disturbances: 2,
        }
        while True:
            yield from rng.choices(list(weights), list(weights.values()))[0]()

    def _route(self, notation: str) -> Route:
        transports = (HTTP, GRPC, DAX) if notation == EXPRESSIONS else (HTTP, HTTP, GRPC)
        return Route(self._rng.choice(transports), notation, self._rng.getrandbits(16))

    def _expressions(
        self, population: Population, route: Route, key: Item | None = None
    ) -> Expressions:
        """Return a source of expressions that fit the item with this key, or any item."""
        table = population.table
        sample = (
            self._database.item(table, key)
            if key
            else self._rng.choice(self._database.items(table) or [{}])
        )
        return Expressions(self._rng, population, sample, route.notation == LEGACY)

    def _keys(self, grouping: str, most: int) -> list[tuple[Population, Item]]:
        """Draw the keys of a request, each of another item."""
        rng, found = self._rng, {}
        for _ in range(1 if grouping == SINGLE else rng.choice((1, 2, 3, 6, 12, most))):
            population = rng.choice(self.populations)
            table, key = population.table, population.key()
            if rng.random() < 0.4:
                key = table.key_of(rng.choice(self._database.items(table) or [key]))
            found[table.identity(key)] = population, key
        return list(found.values())

    def _within_limit(self, grouping: str, parts: list[Write] | list[Get]) -> tuple:
        room = TRANSACTION_BYTES_MAX if grouping == TRANSACTION else BATCH_BYTES_MAX
        for count, part in enumerate(parts):
            given = part.item if isinstance(part, Write) else part.key
            room -= item_size(given) + _operand_bytes(part)
            if grouping == TRANSACTION:
                room -= item_size(self._database.item(part.table, given))
            if room < 0:
                return tuple(parts[:count])
        return tuple(parts)

    # --- writes ---

    def _writes(self, grouping: str) -> Iterator[Writes]:
        rng = self._rng
        route = self._route(
            rng.choice(
                (EXPRESSIONS, EXPRESSIONS, PARTIQL, LEGACY if grouping == SINGLE else EXPRESSIONS)
            )
        )
        # By chance alone, hardly any request of many writes would succeed.
        must_succeed = rng.random() < (0.3 if grouping == SINGLE else 0.7)
        writes = []
        for population, key in self._keys(grouping, 25 if grouping == BATCH else 100):
            while True:
                write = self._write(population, key, route, grouping)
                if (
                    is_expressible(Writes(route, grouping, (write,)))
                    and _has_known_answer(write, route, grouping)
                    and not (must_succeed and self._database.effect(write, route.notation).errors)
                ):
                    break
            writes.append(write)
        step = Writes(route, grouping, self._within_limit(grouping, writes))
        effects = [self._database.effect(write, route.notation) for write in step.parts]
        if not any(effect.errors for effect in effects):
            for effect in effects:
                self._database.apply(effect)
        if grouping == TRANSACTION and rng.random() < 0.6:
            step = replace(step, token=f"token-{len(self._with_tokens)}")
            self._with_tokens.append(step)
        yield step

    def _write(self, population: Population, key: Item, route: Route, grouping: str) -> Write:
        rng, table = self._rng, population.table
        if grouping == BATCH and route.notation != PARTIQL:
            if rng.random() < 0.15:
                return Write("Delete", table, key)
            return Write("Put", table, population.item(key, may_be_invalid=rng.random() < 0.2))
        expressions = self._expressions(population, route, key)
        kind = rng.choices(
            ("Put", "Update", "Delete", "ConditionCheck"), (3, 6, 1, grouping == TRANSACTION)
        )[0]
        has_condition = kind == "ConditionCheck" or rng.random() < 0.5
        returns = [
            "NONE",
            "ALL_OLD",
            *(("ALL_NEW", "UPDATED_OLD", "UPDATED_NEW") if kind == "Update" else ()),
        ]
        return Write(
            kind,
            table,
            population.item(key, may_be_invalid=True) if kind == "Put" else key,
            actions=expressions.update() if kind == "Update" and rng.random() < 0.97 else (),
            condition=expressions.condition(population.names) if has_condition else None,
            returns="NONE" if grouping == TRANSACTION else rng.choice(returns),
            returns_old_on_failure=has_condition and grouping != BATCH and rng.random() < 0.4,
        )

    def _reused_token(self) -> Iterator[Writes]:
        """Repeat an earlier transaction, as it was or with one more attribute in its largest item."""
        if not self._with_tokens:
            return
        step = self._rng.choice(self._with_tokens)
        largest = max(step.parts, key=lambda write: item_size(write.item))
        item = largest.item | {"more": {"NULL": True}}
        if largest.kind == "Put" and item_size(item) <= ITEM_BYTES_MAX and self._rng.random() < 0.6:
            step = replace(
                step,
                parts=tuple(
                    replace(each, item=item) if each is largest else each for each in step.parts
                ),
            )
        yield step

    # --- reads ---

    def _in_all_notations(self, draw: Callable[[Route], Gets | Read]) -> Iterator[Gets | Read]:
        """Draw a read for one notation, and repeat it in each other one that can say it."""
        first, *others = map(self._route, self._rng.sample(NOTATIONS, 3))
        while not is_expressible(step := draw(first)):
            pass
        yield step
        if isinstance(step, Read):
            step = replace(step, disturbance=None, deletes_last_key=False)
        yield from filter(is_expressible, (replace(step, route=route) for route in others))

    def _gets(self, route: Route) -> Gets:
        rng = self._rng
        grouping = rng.choice((SINGLE, BATCH, TRANSACTION))
        projections = {
            each: rng.choice(((), self._expressions(each, route).paths(each.names)))
            for each in self.populations
        }
        gets = [Get(each.table, key, projections[each]) for each, key in self._keys(grouping, 100)]
        return Gets(
            route, grouping, self._within_limit(grouping, gets), is_strong=rng.random() < 0.4
        )

    def _read(self, route: Route) -> Read:
        rng = self._rng
        population = rng.choice(self.populations)
        table, expressions = population.table, self._expressions(population, route)
        index = rng.choice(table.indexes)
        read = Read(
            route,
            table,
            index,
            is_strong=not index.is_global and rng.random() < 0.5,
            limits=tuple(rng.choices((0, 0, 1, 1, 2, 3, 7, 40), k=rng.randint(1, 3))),
            disturbance=self._disturbance(table, index) if rng.random() < 0.12 else None,
            deletes_last_key=rng.random() < 0.1,
        )
        if read.disturbance:
            read = replace(read, limits=(1, *read.limits))  # so that there is a second page
        read = self._with_keys(read, expressions)
        if rng.random() < 0.6:
            names = [name for name in population.names if not read.keys or name not in index.keys]
            read = replace(read, filter=expressions.condition(names))
        readable = [
            name for name in population.names if not index.is_global or table.projects(index, name)
        ]
        match rng.randrange(10):
            case 0 | 1 | 2:
                return replace(
                    read,
                    projection=expressions.paths(readable),
                    select=rng.choice(("", "", "SPECIFIC_ATTRIBUTES")),
                )
            case 3:
                return replace(read, select="COUNT")
            case 4 if index.name:
                return replace(read, select="ALL_PROJECTED_ATTRIBUTES")
            case 5 if not index.is_global or index.included is None:
                return replace(read, select="ALL_ATTRIBUTES")
        return read

    def _with_keys(self, read: Read, expressions: Expressions) -> Read:
        """Make a read a scan or a query, and draw its order."""
        rng = self._rng
        if rng.random() < 0.4:
            return replace(read, segments=rng.choices((0, 1, 2, 5, 30), (12, 1, 3, 3, 1))[0])
        is_descending = rng.random() < 0.5
        if read.route.notation == PARTIQL and rng.random() < 0.7:
            order = rng.choice(("", "ASC", "DESC"))
            keys = expressions.key_alternatives(read.index)
            return replace(
                read, keys=keys, partition_order=order, is_descending=is_descending and bool(order)
            )
        return replace(
            read, keys=expressions.key_condition(read.index), is_descending=is_descending
        )

    # --- disturbances ---

    def _disturbance(self, table: Table, index: Index) -> Disturbance:
        return Disturbance(
            self._rng.choice((SPLIT, MOVE_LEADERS)),
            table,
            index,
            is_concurrent=self._rng.random() < 0.5,
        )

    def _disturbances(self) -> Iterator[Disturbance]:
        table = self._rng.choice(self.populations).table
        yield self._disturbance(table, self._rng.choice(table.indexes))


def _operand_bytes(part: Write | Get) -> int:
    trees = (part.condition, *part.actions) if isinstance(part, Write) else ()
    return sum(size(each) for tree in trees for each in parts_of(tree) if isinstance(each, dict))


def _has_known_answer(write: Write, route: Route, grouping: str) -> bool:
    """Return whether the model knows what DynamoDB answers to a write."""
    # UpdateItem also limits the size of its expression with all values, by a rule that the model lacks.
    if _operand_bytes(write) > 0.9 * ITEM_BYTES_MAX:
        return False
    # It is not on record whether EXISTS can hold for an absent item.
    if write.kind == "ConditionCheck" and route.notation == PARTIQL:
        return not holds(write.condition, {})
    # Nor whether the rest of a batch is written when an item is too large only with its local indexes.
    if grouping == BATCH and item_size(write.item) <= ITEM_BYTES_MAX < write.table.size(write.item):
        return False
    # Nor which elements count as updated when those of a list have shifted.
    changes_list = any(isinstance(action.operands[0][-1], int) for action in write.actions)
    return not (changes_list and write.returns == "UPDATED_NEW")
