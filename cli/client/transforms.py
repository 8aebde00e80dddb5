"""A user's Python function from an item to an item or None, which `--transform` names. It runs in the command.

It sees an item as boto3's `Table` returns one: a number is a `Decimal`, and a set a `set`. A binary is `bytes`.
The Python client converts in the same way, but neither package may import the other.
"""

import decimal
import hashlib
import sys
import threading
import traceback
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import redirect_stdout
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from cli.base.escaping import printable
from cli.base.failures import CommandFailed
from cli.client.keys import key_text
from datamodel.errors import DynamoDBError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item, normalise_item
from datamodel.limits import NUMBER_DIGITS_MAX

_FUNCTION: Final = "transform"
_MODULE: Final = "__transform__"
_ARITHMETIC: Final = decimal.Context(prec=NUMBER_DIGITS_MAX)
"""Python's default rounds to 28 digits, so that adding 1 to a large number would change its last ten."""


class TransformFailed(CommandFailed):
    """The function has raised an exception, or returned what is no item. The message names the item's key."""


class Transform:
    """The function `transform` of a file. Threads share one, and it runs for one item at a time.

    What the file prints goes to stderr, since stdout may be JSON.

    Attributes:
        digest: The SHA-256 of the file, in hex.
    """

    def __init__(self, path: str) -> None:
        """Run the file. Raises `CommandFailed`."""
        self._path = path
        self._lock = threading.Lock()
        try:
            source = Path(path).read_bytes()
        except OSError as error:
            raise CommandFailed(f"cannot read {path}: {error.strerror}") from None
        self.digest = hashlib.sha256(source).hexdigest()
        # `dataclasses` looks a class's module up by its name.
        module = sys.modules[_MODULE] = ModuleType(_MODULE)
        module.__file__ = path
        try:
            self._run(exec, compile(source, path, "exec"), vars(module))
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the user's code
            raise CommandFailed(self._described(error)) from None
        if not callable(function := vars(module).get(_FUNCTION)):
            raise CommandFailed(f"{path} has no function {_FUNCTION}(item)")
        self._function = function

    def apply(self, item: Mapping[str, Any], keys: Sequence[str]) -> Item | None:
        """Return the normal item that the function makes of an item in DynamoDB's JSON, or None.

        `item` is not changed. `keys` are the names of its key attributes, for messages. The result's size and key
        are not checked. Raises `TransformFailed`.
        """
        given = {name: _plain(value) for name, value in item.items()}
        try:
            result = self._run(self._function, given)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the user's code
            problem = self._described(error)
        else:
            try:
                return None if result is None else normalise_item(_typed_members(result))[0]
            except (TypeError, ValueError, RecursionError, DynamoDBError) as error:
                problem = printable(f"{self._path}: {_FUNCTION} returned no item: {error}")
        key = key_text({name: item.get(name) for name in keys})
        raise TransformFailed(f"{problem}, for the item {key}")

    def _run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        with self._lock, redirect_stdout(sys.stderr), decimal.localcontext(_ARITHMETIC):
            return function(*arguments)

    def _described(self, error: BaseException) -> str:
        """Return an exception with the last line of the user's file that it passed."""
        lines = [
            line
            for frame, line in traceback.walk_tb(error.__traceback__)
            if frame.f_code.co_filename == self._path
        ]
        text = str(error)
        if isinstance(error, SyntaxError) and error.filename == self._path:
            lines, text = [error.lineno or 1], error.msg
        place = f"{self._path}, line {lines[-1]}" if lines else self._path
        return printable(f"{place}: {type(error).__name__}: {text}")


def _plain(value: AttributeValue) -> Any:
    ((kind, content),) = value.items()
    match kind:
        case "S" | "BOOL":
            return content
        case "N":
            return Decimal(content)
        case "B":
            return b64decode(content + "=" * (-len(content) % 4))
        case "NULL":
            return None
        case "L":
            return [_plain(each) for each in content]
        case "M":
            return {name: _plain(each) for name, each in content.items()}
        case _:
            return {_plain({kind[0]: each}) for each in content}


def _typed(value: Any) -> AttributeValue:
    match value:
        case str():
            return {"S": str.__str__(value)}  # of an enum, its value
        case bool():
            return {"BOOL": value}
        case int() | Decimal():
            return {"N": str(Decimal(value))}
        case None:
            return {"NULL": True}
        case bytes() | bytearray() | memoryview():
            return {"B": b64encode(value).decode()}
        case list() | tuple():
            return {"L": [_typed(each) for each in value]}
        case Mapping():
            return {"M": _typed_members(value)}
        case Set():
            members = [_typed(each).popitem() for each in value]
            if {kind for kind, _ in members} not in ({"S"}, {"N"}, {"B"}):
                raise TypeError(
                    "a set needs at least one member, and only strings, numbers or bytes"
                )
            return {f"{members[0][0]}S": [content for _, content in members]}
        case float():
            raise TypeError("a float is not exact: use Decimal(str(value))")
        case _:
            raise TypeError(f"DynamoDB has no type for {type(value).__name__}")


def _typed_members(members: Any) -> Item:
    if not isinstance(members, Mapping):
        raise TypeError(f"expected a dict or None, not {type(members).__name__}")
    if not all(isinstance(name, str) for name in members):
        raise TypeError("the names of attributes, and the keys of maps, must be strings")
    return {str.__str__(name): _typed(value) for name, value in members.items()}
