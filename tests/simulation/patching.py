"""Parts of the product replaced for a while: how a rule is switched off."""

import inspect
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType

Patch = tuple[object, str, object]  # owner (a class or module), name, value


@contextmanager
def mutated(patches: tuple[Patch, ...]) -> Iterator[None]:
    """The product with these parts in place of its own."""
    before = [(owner, name, owner.__dict__[name]) for owner, name, _ in patches]
    try:
        for owner, name, value in patches:
            setattr(owner, name, value)
        yield
    finally:
        for owner, name, value in before:
            setattr(owner, name, value)


def rewritten(owner: type | ModuleType, method: str, old: str, new: str) -> Patch:
    """A method, or a module's function, whose source has `new` in place of the first `old`."""
    source = textwrap.dedent(inspect.getsource(getattr(owner, method)))
    assert old in source, f"{owner.__name__}.{method} has moved on"
    changed: dict[str, object] = {}
    exec(source.replace(old, new, 1), vars(inspect.getmodule(owner)), changed)
    return owner, method, changed[method]


def no(*_: object) -> bool:
    """A question whose answer is always no."""
    return False


def yes(*_: object) -> bool:
    """A question whose answer is always yes."""
    return True


def nothing(*_: object) -> None:
    """An action that is left out."""
