"""Bugs that releases of Quorate had, as patches over today's code. Each needs the input that it needed then."""

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from types import FunctionType

from datamodel.items import encoded_items
from datamodel.partiql import conditions
from router.paging import page_requests
from router.statements import select_plans


@dataclass(frozen=True)
class Bug:
    """A function with `new` in place of `old` in its source. `subject` is that of the mismatch that it causes."""

    function: FunctionType
    old: str
    new: str
    subject: str

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Replace the function's code, which also reaches the modules that have imported the function."""
        function, defined = self.function, {}
        source, code = inspect.getsource(function), function.__code__
        assert source.count(self.old) == 1, f"{function.__name__} has changed"
        exec(source.replace(self.old, self.new), function.__globals__, defined)
        function.__code__ = defined[function.__name__].__code__
        try:
            yield
        finally:
            function.__code__ = code


BUGS = {
    "a large unprocessed item comes back as its keys": Bug(
        encoded_items._as_sent,
        "msgspec.Raw(part.sent)",
        "{name: value for name, value in part._known.items() if value}",
        "unprocessed items that were not sent",
    ),
    "IN takes the text of a large list for one value": Bug(
        conditions._membership,
        "    if not found:",
        """\
        import msgspec
        text = msgspec.json.encode(list(value.get("L", ())))
        if len(text) > 64 << 10 and text.count(b",") >= 5000:
            found = (Literal(msgspec.Raw(text[1:-1])),)
    if not found:""",
        "health of replicas",
    ),
    "a filter makes a local index return whole items": Bug(
        page_requests.fit_to_target,
        "if fetch and not named:",
        "if False:",
        "items of a local index",
    ),
    "a SELECT that scans a table without a sort key has one page": Bug(
        select_plans._behind, "not is_scan and ", "", "items of a table"
    ),
}
