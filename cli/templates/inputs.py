"""What templates get from outside, and the limits of their evaluation."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from cli.templates.values import Unusable

STEPS_MAX: Final = 1_000_000
"""Maximum evaluations for all templates of a seed. It stops values that multiply by referring to one another."""
TEXT_LENGTH_MAX: Final = 1 << 16
"""Maximum length of the result of a function or variable."""
_EMPTY: Final = " is empty"


class Cycle(Unusable):
    """A value needs itself. The message names all on the way."""


@dataclass(slots=True)
class Inputs:
    """The user's values for templates.

    Attributes:
        region: The target's region.
        account_id: The target's account.
        parameters: The values of the flag, by name.
        flag: The flag's name, for messages.
        environment: For the variables of `serverless.yml`.
        is_strict: Set by `quorate apply`, which changes tables that exist. A value that is stored at AWS then needs
            the flag even if it has a fallback. The caller reports what it leaves out, and unknown parameters.
        is_naming_key: Set while a value is read that names a KMS key. An alias may then stand for the key's ARN.
        names: The final name of each table by its `Table.identity`, once that is known.
        is_naming_nested: Set while a name is read for which each nested stack has its own AWS::StackName.
        is_sharing: Set while a name is read for which nested stacks get all parameters, as up to release 0.12.
        known: The names that some template declares or has asked for.
        overrides: For each name that was asked for and has a value, whether that differs from its default.
        omitted: The names that were asked for and have no value, each with its default if that is known.
        fallbacks: What evaluations have missed and gone on without, in words.
        defaults: Those of the fallbacks that are the plain default of a declared parameter.
        steps: Evaluations so far.
        under_way: The names that are being evaluated, each with its scope, the outermost first.
    """

    region: str
    account_id: str
    parameters: Mapping[str, str]
    flag: str
    environment: Mapping[str, str]
    is_strict: bool = False
    is_naming_key: bool = False
    names: dict[str, str] = field(default_factory=dict)
    is_naming_nested: bool = False
    is_sharing: bool = False
    known: set[str] = field(default_factory=set)
    overrides: dict[str, bool] = field(default_factory=dict)
    omitted: dict[str, str | None] = field(default_factory=dict)
    fallbacks: set[str] = field(default_factory=set)
    defaults: set[str] = field(default_factory=set)
    steps: int = 0
    under_way: list[tuple[Hashable, str]] = field(default_factory=list)

    def given(self, name: str, default: str | None = None, found: str | None = None) -> str | None:
        """The user's value for a name, or else the one `found` in the environment, if there is one.

        `default` is what the caller will take without a value.
        """
        self.known.add(name)
        if (value := self.parameters.get(name, found)) is None:
            self.omitted[name] = default
        else:
            self.overrides[name] = self.overrides.get(name, False) or value != default
            if not value:  # as a shell makes it of a variable that is not set
                self.fallbacks.add(f"{name}{_EMPTY}")
        return value

    def require(self, name: str, problem: str) -> str:
        """The user's value for something that only the user can know. Raises `Unusable` without one."""
        if (value := self.given(name)) is None:
            raise Unusable(f"{problem}: give {self.flag} {name}=VALUE")
        return value

    @contextmanager
    def evaluating(self, scope: Hashable, name: str) -> Iterator[None]:
        """Mark a variable, reference or condition as being evaluated. Raises `Cycle` if it is already."""
        if (scope, name) in self.under_way:
            names = [each for _, each in self.under_way[self.under_way.index((scope, name)) :]]
            raise Cycle(f"the value refers to itself: {' needs '.join((*names, name))}")
        self.under_way.append((scope, name))
        try:
            yield
        finally:
            self.under_way.pop()

    def count_step(self) -> None:
        """Count one evaluation. Raises `Unusable` after `STEPS_MAX`."""
        self.steps += 1
        if self.steps > STEPS_MAX:
            raise Unusable(f"the templates need more than {STEPS_MAX} evaluations")


def is_emptied(fallback: str) -> bool:
    """Whether one of `Inputs.fallbacks` is a value that was given, and empty."""
    return fallback.endswith(_EMPTY)


def parameters_of(pairs: Iterable[tuple[str, str]], warn: Callable[[str], None]) -> dict[str, str]:
    """The values of the flag by name. The last one counts, so that a flag can override its variable."""
    found: dict[str, str] = {}
    for name, value in pairs:
        if found.get(name, value) != value:
            warn(f"the parameter {name} is given twice: the last value counts")
        found[name] = value
    return found


def joined(parts: Iterable[str], separator: str = "") -> str:
    """The parts as one text. Raises `Unusable` if that is too long."""
    kept, length = [], 0
    for part in parts:
        kept.append(part)
        length += len(part) + len(separator)
        if length > TEXT_LENGTH_MAX:
            raise Unusable(f"a text has more than {TEXT_LENGTH_MAX} characters")
    return separator.join(kept)
