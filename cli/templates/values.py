"""Reads the members of a decoded document by their expected types, and names the place of each mistake. Pure."""

import difflib
import re
from collections.abc import Callable, Collection
from typing import Any, Final

from cli.templates.errors import SeedError
from cli.templates.places import Place, Placed

_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "on"), True),
    **dict.fromkeys(("false", "no", "off"), False),
}


class ExactFloat(float):
    """A JSON number with a fraction or an exponent. `text` has all its digits."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text


class Unquoted(str):
    """A YAML scalar without quotes, which other readers may take for a boolean."""

    __slots__ = ()


class Unusable(Exception):
    """A value cannot be evaluated, or has the wrong type. `Value` adds the place."""


def kind_of(value: Any) -> str:
    """A short description of a value, for messages."""
    if isinstance(value, dict):
        names = ", ".join(repr(name[:40]) for name in list(value)[:5])
        return f"an object with {names}{', ...' * (len(value) > 5)}" if value else "an empty object"
    if isinstance(value, list):
        return "a list"
    if isinstance(value, str):
        return f"the text {value[:60]!r}"
    return "nothing" if value is None else text_of(value)[:60]


def text_of(value: Any) -> str:
    """A scalar as text. Raises `Unusable` for anything else."""
    if value is None or isinstance(value, dict | list):
        raise Unusable(f"expected text, found {kind_of(value)}")
    if isinstance(value, bool):
        return str(value).lower()
    return value.text if isinstance(value, ExactFloat) else str(value)


def boolean_of(value: Any) -> bool | None:
    """What a scalar means as a boolean of YAML 1.1, which CloudFormation reads; None if it is none."""
    return _BOOLEANS.get(text_of(value).lower())


def is_same(one: Any, other: Any) -> bool:
    """Whether two decoded values say the same. For `==`, 1 is true, and long fractions are rounded."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(is_same(one[it], other[it]) for it in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(is_same, one, other))
    if isinstance(one, ExactFloat) and isinstance(other, ExactFloat):
        return one.text == other.text
    return type(one) is type(other) and bool(one == other)


def is_near(one: str, other: str, likeness: float) -> bool:
    """Whether one text may be the other, mistyped. `likeness` is the least share of letters in common."""
    one, other = one[:100].lower(), other[:100].lower()
    is_shuffled = sorted(one) == sorted(other)
    return is_shuffled or difflib.SequenceMatcher(None, one, other).ratio() >= likeness


class Value:
    """A place in a document. What stands there is evaluated only when it is read. Methods raise `SeedError`."""

    def __init__(
        self,
        raw: Any,
        at: Place,
        evaluate: Callable[[Any], Any] = lambda raw: raw,
        path: str = "",
    ) -> None:
        """Create it. `evaluate` replaces a function by its result, and leaves the members of that as they are.

        `at` gives file and line, unless the value is an object that knows them.
        """
        self._raw = raw
        self.at = raw.place if isinstance(raw, Placed) else at
        self._evaluate = evaluate
        self._path = path

    @property
    def place(self) -> str:
        """The file, the line and the path."""
        return f"{self.at.line} {self._path}".rstrip()

    def get(self, convert: Callable[[Any], Any] = lambda value: value) -> Any:
        """The evaluated value; None if there is none."""
        try:
            return convert(self._evaluate(self._raw))
        except Unusable as error:
            raise SeedError(self.place, error) from None
        except RecursionError:
            raise SeedError(self.place, "the value refers to itself") from None

    def is_blank(self) -> bool:
        """Whether nothing is written here, not even a function that gives nothing."""
        return self._raw is None

    def is_known(self) -> bool:
        """Whether the value can be evaluated, leaving aside its members."""
        try:
            self.get()
        except SeedError:
            return False
        return True

    def whole(self) -> Any:
        """The value with all its members evaluated. Those that are absent are left out."""
        value = self.get()
        if isinstance(value, list):
            return [each.whole() for each in self.elements()]
        if isinstance(value, dict):
            return {name: it.whole() for name, it in self.members().items() if it.get() is not None}
        return value

    def child(self, raw: Any, step: str) -> "Value":
        """A value that lies one step below this one."""
        return Value(raw, self.at, self._evaluate, f"{self._path}{step}".lstrip("."))

    def _member(self, container: Any, step: str | int, raw: Any) -> "Value":
        at = container.place if isinstance(container, Placed) else self.at
        path = f"{self._path}[{step}]" if isinstance(step, int) else f"{self._path}.{step}"
        return Value(raw, at / step, self._evaluate, path.lstrip("."))

    def __getitem__(self, name: str) -> "Value":
        members = self._container(dict)
        return self._member(members, name, members.get(name))

    def members(self) -> dict[str, "Value"]:
        """The members of an object; none if it is absent."""
        members = self._container(dict)
        # A name from YAML may be `Unquoted`, which requests cannot hold.
        return {str(name): self._member(members, name, raw) for name, raw in members.items()}

    def elements(self) -> list["Value"]:
        """The elements of a list that are not absent."""
        listed = self._container(list)
        found = (self._member(listed, at, raw) for at, raw in enumerate(listed))
        return [each for each in found if each.get() is not None]

    def place_of(self, name: str) -> str:
        """This object's place, with the line of one of its members."""
        return Value(None, self[name].at, path=self._path).place

    def _container(self, kind: type) -> Any:
        value = self.get()
        if value is not None and not isinstance(value, kind):
            expected = "a list" if kind is list else "an object"
            raise SeedError(self.place, f"expected {expected}, found {kind_of(value)}")
        return value or kind()

    def text(self) -> str:
        """The value as text, which must be there."""
        return str(self.get(text_of))

    def number(self) -> int:
        """The value as a whole number, which may be written as text."""
        text = self.text()
        if re.fullmatch(r"0[0-9]+", text):
            raise SeedError(self.place, f"{text} may be octal: write it without a leading zero")
        if not (found := re.fullmatch(r"([+-]?[0-9]{1,18})(\.0*)?", text)):
            raise SeedError(self.place, f"expected a whole number, found {text[:60]!r}")
        return int(found[1])

    def boolean(self) -> bool:
        """The value as a boolean, which may be written as text."""
        if (found := self.get(boolean_of)) is None:
            raise SeedError(self.place, f"expected true or false, found {self.text()[:60]!r}")
        return bool(found)

    def read(self, shape: Any) -> Any:
        """The value in a shape: `str`, `int`, `bool`, a list of one shape, or a dict of shapes by member.

        Members that are absent or empty are left out. Members whose shape is None are not evaluated.
        """
        if isinstance(shape, list):
            return [each.read(shape[0]) for each in self.elements()]
        if not isinstance(shape, dict):
            return (
                self.number() if shape is int else self.boolean() if shape is bool else self.text()
            )
        self.check_spelling(shape)
        found = {
            name: member.read(shape[name])
            for name, member in self.members().items()
            if shape.get(name) is not None and member.get() is not None
        }
        return {name: value for name, value in found.items() if value not in ([], {})}

    def check_spelling(self, known: Collection[str]) -> None:
        """Refuse a member whose name is nearly a known one. Others pass, since formats grow."""
        by_lower = {name.lower(): name for name in known}
        for name in self._container(dict):
            if name not in known and (
                close := difflib.get_close_matches(name.lower(), by_lower, 1, 0.88)
            ):
                problem = f"unexpected member {name!r}: did you mean {by_lower[close[0]]!r}?"
                raise SeedError(self.place_of(name), problem)
