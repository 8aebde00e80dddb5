"""What templates get from outside, and the limits of their evaluation."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cli.seeding.values import Unusable

STEPS_MAX: Final = 1_000_000
"""Maximum evaluations for all templates of a seed. It stops values that multiply by referring to one another."""
TEXT_LENGTH_MAX: Final = 1 << 16
"""Maximum length of the result of a function or variable."""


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
        long_names: The `Table.long_name` of each table that has come to be called so, once that is known.
        known: The names that some template declares or has asked for.
        steps: Evaluations so far.
    """

    region: str
    account_id: str
    parameters: Mapping[str, str]
    flag: str
    environment: Mapping[str, str]
    is_strict: bool = False
    is_naming_key: bool = False
    long_names: set[str] = field(default_factory=set)
    known: set[str] = field(default_factory=set)
    steps: int = 0

    def given(self, name: str) -> str | None:
        """The user's value for a name, if there is one."""
        self.known.add(name)
        return self.parameters.get(name)

    def require(self, name: str, problem: str) -> str:
        """The user's value for something that only the user can know. Raises `Unusable` without one."""
        if (value := self.given(name)) is None:
            raise Unusable(f"{problem}: give {self.flag} {name}=VALUE")
        return value

    def count_step(self) -> None:
        """Count one evaluation. Raises `Unusable` after `STEPS_MAX`."""
        self.steps += 1
        if self.steps > STEPS_MAX:
            raise Unusable(f"the templates need more than {STEPS_MAX} evaluations")


def joined(parts: Iterable[str], separator: str = "") -> str:
    """The parts as one text. Raises `Unusable` if that is too long."""
    kept, length = [], 0
    for part in parts:
        kept.append(part)
        length += len(part) + len(separator)
        if length > TEXT_LENGTH_MAX:
            raise Unusable(f"a text has more than {TEXT_LENGTH_MAX} characters")
    return separator.join(kept)
