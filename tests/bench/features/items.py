"""The shapes of items, and the model of each table against which answers are checked."""

import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum, Flag, auto
from functools import cached_property
from typing import Any

Item = dict[str, Any]
KINDS = 10
"""A filter keeps the items of one kind."""
WANTED = "kind3"
PROJECTED = ("pk", "sk", "amount")
_WORDS = "red green small large steel paper north south spare boxed fragile urgent".split()  # noqa: SIM905
_HEAD_BYTES = 75
_EXPIRED = int(time.time()) - 3600


def _text(chance: random.Random, length: int) -> str:
    """Return words and random digits, which compress to about half."""
    words = (
        f"{chance.choice(_WORDS)} {chance.getrandbits(20):05x}" for _ in range(length // 9 + 1)
    )
    return " ".join(words)[:length]


def _nested(chance: random.Random, size: int) -> Item:
    """An order with an address, and a list of maps that hold lists."""
    lines = [
        {
            "sku": chance.randbytes(5).hex(),
            "quantity": chance.randrange(1, 50),
            "price": (chance.randrange(1000) * 10 + 9) / 100,
            "gift": chance.random() < 0.5,
            "tags": chance.sample(_WORDS, 2),
            "note": _text(chance, 60),
        }
        for _ in range(max(1, round((size - 70) / 130)))
    ]
    address = {"street": _text(chance, 30), "city": chance.choice(_WORDS), "floor": None}
    return {"address": address, "lines": lines}


def _flat(chance: random.Random, size: int) -> Item:
    """Many short strings and numbers at the top. Their names sort last, so the head gets columns in SQL."""
    return {
        f"value{number:04}": _text(chance, 37) if number % 2 else chance.randrange(10**8)
        for number in range(size // 30)
    }


def _one_text(chance: random.Random, size: int) -> Item:
    """One long string."""
    return {"body": _text(chance, size)}


SHAPES: dict[str, Callable[[random.Random, int], Item]] = {
    "nested": _nested,
    "flat": _flat,
    "text": _one_text,
}


def typed(value: Any) -> dict[str, Any]:
    """Return DynamoDB's form of a value of plain JSON."""
    match value:
        case str():
            return {"S": value}
        case bool():
            return {"BOOL": value}
        case int() | float() | Decimal():
            return {"N": str(value)}
        case list():
            return {"L": list(map(typed, value))}
        case dict():
            return {"M": {name: typed(each) for name, each in value.items()}}
    return {"NULL": True}


class Has(Flag):
    """What a table has beside its items."""

    NOTHING = 0
    INDEXES = auto()
    STREAM = auto()
    RECOVERY = auto()
    NO_SORT_KEY = auto()
    PLAIN_KEYS = auto()


class Items:
    """Numbered items of one shape and size. A new version of an item has other keys in both indexes."""

    def __init__(self, shape: str, size: int, collection: int = 0, keys: Has = Has.NOTHING) -> None:
        self._shape, self.size, self.keys = shape, size, keys
        self.collection = collection or max(1, min(200, 800_000 // size))
        """The items under one partition key. Unless it is given, they fit into one page."""

    @cached_property
    def _bodies(self) -> list[tuple[Item, Item]]:
        # So many that no block of a compressor holds one twice.
        count, chance = max(23, 1_000_000 // self.size) | 1, random.Random(0)
        plain = (SHAPES[self._shape](chance, max(0, self.size - _HEAD_BYTES)) for _ in range(count))
        return [(each, typed(each)["M"]) for each in plain]

    def key(self, number: int) -> Item:
        collection, sk = divmod(number, self.collection)
        return {"pk": f"c{collection:06}"} | ({} if Has.NO_SORT_KEY in self.keys else {"sk": sk})

    def number_of(self, item: Item, *, is_typed: bool) -> int:
        if Has.NO_SORT_KEY in self.keys:
            return int((item["pk"]["S"] if is_typed else item["pk"])[1:])
        pk, sk = (item["pk"]["S"], item["sk"]["N"]) if is_typed else (item["pk"], item["sk"])
        return int(pk[1:]) * self.collection + int(sk)

    def token(self, number: int, version: int) -> str:
        """Return the item's key in both indexes. Neighbours in the table are far apart there."""
        return f"{(number << 20 | version) * 0x9E3779B97F4B % (1 << 48):012x}"

    def head(self, number: int, version: int = 0) -> Item:
        """Return the attributes that all shapes have."""
        token = self.token(number, version)
        more = {"kind": f"kind{number % KINDS}", "amount": number % 977, "expires": _EXPIRED}
        return self.key(number) | {"a": token, "b": token} | more

    def item(self, number: int, version: int = 0, *, is_typed: bool) -> Item:
        head = self.head(number, version)
        body = self._bodies[number % len(self._bodies)][is_typed]
        return (typed(head)["M"] if is_typed else head) | body


class View(Enum):
    """What a Query or Scan returns of the items that it reads."""

    WHOLE = auto()
    FILTER = auto()
    PROJECTION = auto()
    COUNT = auto()


@dataclass
class Table:
    """What a table must hold: the items below `count`, in their versions. A deleted item's version is None."""

    name: str
    items: Items
    count: int
    versions: dict[int, int | None] = field(default_factory=dict)
    _writes: int = 0

    def item(self, number: int, *, is_typed: bool) -> Item:
        return self.items.item(number, self.versions.get(number, 0), is_typed=is_typed)

    def token(self, number: int) -> str:
        return self.items.token(number, self.versions.get(number, 0))

    def numbers(self) -> Iterator[int]:
        return (each for each in range(self.count) if self.versions.get(each, 0) is not None)

    @cached_property
    def shuffled(self) -> list[int]:
        return random.Random(0).sample(range(self.count), self.count)

    def advance(self, amount: int) -> list[int]:
        """Give new versions to the different items whose turn it is to be written, and return their numbers."""
        assert amount <= self.count
        numbers = [self.shuffled[(self._writes + each) % self.count] for each in range(amount)]
        self._writes += amount
        self.versions.update({each: self.versions.get(each, 0) + 1 for each in numbers})
        return numbers
