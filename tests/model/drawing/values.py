"""Draws attribute names and values: small ones that are awkward to encode, and large ones of each shape."""

from random import Random

from tests.model.reference.values import KEY_TYPES, SET_TYPES, TYPES, Value, binary, rank

NAMES = (
    "a",
    "b",
    "id",
    "pk",
    "sk",
    "S",
    "M",
    "Item",
    "status",
    "a.b",
    "l[0]",
    "#n0",
    "é😀",
    "q\"'\\ ,",
)
"""Attribute names. One table's keys are another's ordinary attributes."""
MEMBER_NAMES = ("a", "pk", "N", "x.y")

_STRINGS = (
    "a", "ab", "abc", "b", "A", "1", "10", " ", "\0", "a\0", "a\0b", "a\x01", "\x7f", "é", "\uffff", "😀",
    "\U0010ffff", "a\U0010ffff", "it's ?", '"},{"S":"', "\\", "a,b\n",
)  # fmt: skip
_NUMBERS = (
    "0", "-0", "1", "1.0", "2", "3", "-1", "-2", "10", "1e1", "100", "0.5", "0.50", "-0.5", "-0.55", "1.05",
    "9007199254740993", "9" * 38, "-" + "9" * 37, "0." + "1" * 38, "1e-130", "-1e-130", "9.9e125", "-9.9E+125",
)  # fmt: skip
_BINARIES = (
    b"\0",
    b"\0\0",
    b"\0\1",
    b"\0\xff",
    b"\1",
    b"a",
    b"ab",
    b"a\xff",
    b"\x80",
    b"\xff",
    b"\xff\xff",
)
_SCALARS = {
    "S": [{"S": each} for each in _STRINGS],
    "N": [{"N": each} for each in _NUMBERS],
    "B": list(map(binary, _BINARIES)),
}


def key_value(rng: Random, kind: str) -> Value:
    """Draw a short value that a key attribute can have."""
    return rng.choice(_SCALARS[kind])


def longest_key_values(rng: Random, kind: str, length: int) -> list[Value]:
    """Draw two strings or binaries of `length` bytes that differ only in the last."""
    if kind == "S":
        start = rng.choice('\0a"') * (length - 1)
        return [{"S": start + last} for last in "\0b"]
    start = rng.choice((b"\0", b"\xff")) * (length - 1)
    return [binary(start + last) for last in (b"\0", b"\xff")]


def distinct(values: list[Value]) -> list[Value]:
    return list({rank(each): each for each in values}.values())


def small_value(rng: Random, kind: str = "", depth: int = 2) -> Value:
    """Draw a value of this type, or of any."""
    kind = kind or rng.choice((*TYPES, "S", "N", "N", "L", "M") if depth else KEY_TYPES)
    if kind in KEY_TYPES:
        return {kind: ""} if kind != "N" and rng.random() < 0.08 else key_value(rng, kind)
    if kind in SET_TYPES:
        drawn = distinct([small_value(rng, kind[0]) for _ in range(rng.randint(1, 4))])
        return {kind: [each[kind[0]] for each in drawn]}
    if kind in ("BOOL", "NULL"):
        return {kind: kind == "NULL" or rng.random() < 0.5}
    children = {
        name: small_value(rng, depth=depth - 1)
        for name in rng.sample(MEMBER_NAMES, rng.randint(0, 4))
    }
    return {kind: children if kind == "M" else list(children.values())}


def large_value(rng: Random, kind: str = "") -> Value:
    """Draw a value of 600 bytes to 350 KB, of this type if that can be large."""
    kind = kind or rng.choice(("S", "S", "S", "S", "S", "B", "L", "L", "M", rng.choice(SET_TYPES)))
    length = rng.choice((600, 5_000, 20_000, 70_000, 70_000, 200_000, 350_000)) + rng.randrange(99)
    numbers = range(rng.randrange(9), rng.choice((200, 1024, 1024, 6000)))
    match kind:
        case "S":
            unit = rng.choice(("a,", "a,", ",", "x", "é,😀", '"],\\{'))
            return {"S": unit * (length // len(unit.encode()))}
        case "B":
            return binary(rng.randbytes(length))
        case "L" if rng.random() < 0.6:
            return {"L": [{"N": f"0.1234567{each % 97}"} for each in numbers]}
        case "L":
            return {"L": [small_value(rng), large_value(rng, "S"), small_value(rng)]}
        case "M" if rng.random() < 0.3:
            return {"M": {f"m{each}": {"S": "a,b"} for each in numbers}}
        case "M":
            return {"M": small_value(rng, "M")["M"] | {"a": large_value(rng)}}
        case "SS" | "NS" | "BS":
            return {kind: [f"{each:012}" for each in numbers]}
    return small_value(rng, kind)
