"""How flags are read, each also an environment variable: `--http-listen` is `QUORATE_HTTP_LISTEN`.

The command line wins over the environment, the environment over the default. Containers set variables, people
type flags, and both meet the same checks. Which flags there are is in `runtime.process.all_settings`.
"""

import argparse
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar

from runtime.settings.addresses import parse_listen
from runtime.settings.units import amount_in

T = TypeVar("T")

ENVIRONMENT_PREFIX = "QUORATE_"

_TYPED_ONLY, _SELECTING, _CONSENTING = "is_typed_only", "is_selecting", "is_consenting"
_TRUE = frozenset({"1", "true", "yes", "on"})
_FALSE = frozenset({"0", "false", "no", "off", ""})


class FlagParser(argparse.ArgumentParser):
    """An `ArgumentParser` whose flags can come from the environment too.

    A bad value in a variable ends the process as a bad flag does, with the variable's name in the message.
    The variable of a repeatable flag stands for one use of it. Of any other flag the last use counts, with a
    warning. `typed_only`, `consenting` and `selecting` mark the exceptions.

    Attributes:
        variables: After parsing, the variables that have taken the place of flags.
    """

    def __init__(
        self, *args: Any, environment: Mapping[str, str] | None = None, **kwargs: Any
    ) -> None:
        # A prefix of a flag is not the flag: abbreviations change meaning when a flag is added.
        kwargs.setdefault("allow_abbrev", False)
        super().__init__(*args, **kwargs)
        self._environment = os.environ if environment is None else environment
        self.variables: list[str] = []
        self._uses: list[tuple[argparse.Action, tuple[str, ...]]] = []

    def parse_args(  # type: ignore[override]
        self, args: Sequence[str] | None = None, namespace: Any = None
    ) -> Any:
        """Parse the whole command line, and say which of its values do not count."""
        parsed = super().parse_args(args, namespace)
        parsers = [self]
        # The list grows by each subcommand, which may have a flag of the same name.
        for parser in parsers:
            parsers += [
                action.choices[words[0]]
                for action, words in parser._uses
                if isinstance(action, argparse._SubParsersAction)
            ]
        typed: dict[str, tuple[str, ...]] = {}
        for action, words in (use for parser in parsers for use in parser._uses):
            if not action.option_strings or isinstance(action, argparse._ExtendAction):
                continue
            flag = action.option_strings[0]
            if typed.setdefault(flag, words) != words and not isinstance(
                action, argparse._AppendAction
            ):
                if _SELECTING in vars(action):
                    parsers[-1].error(f"{flag} is given twice, and takes only one value")
                sys.stderr.write(f"quorate: {flag} is given twice: the last one counts\n")
        left_out = [
            action
            for parser in parsers
            for action in parser._actions
            if typed.keys().isdisjoint(action.option_strings)
        ]
        for flag in (action.option_strings[0] for action in left_out if is_consenting(action)):
            if self._environment.get(variable := _variable_of(flag), "").lower() not in _FALSE:
                parsers[-1].error(
                    f"environment variable {variable} cannot stand for {flag}, which agrees to a loss:"
                    " type the flag, or unset the variable"
                )
        names = map(environment_name, left_out)
        self.variables = sorted({name for name in names if name and self._environment.get(name)})
        return parsed

    def _get_values(self, action: argparse.Action, arg_strings: list[str]) -> Any:
        values = super()._get_values(action, arg_strings)
        self._uses.append((action, tuple(arg_strings)))
        return values

    def parse_known_args(  # type: ignore[override]  # the base class has overloads for namespaces
        self, args: Sequence[str] | None = None, namespace: Any = None
    ) -> tuple[Any, list[str]]:
        """Parse arguments as the base class does, with defaults from the environment."""
        repeatable: list[tuple[argparse.Action, Any]] = []
        self._uses = []
        for action in self._actions:
            name = environment_name(action)
            if action.default is argparse.SUPPRESS:
                continue  # the enclosing parser has the same flag, and looks the variable up
            if name is not None and name in self._environment:
                text = self._environment[name]
                # A flag that extends its list, as `--parameter` does, adds to what its variable gives.
                if type(action) is not argparse._AppendAction:
                    action.default = self._from_environment(action, name, text)
                elif text or _SELECTING in vars(action):
                    repeatable.append((action, self._from_environment(action, name, text)))
                action.required = False
        self._refuse_misspelt_auth()
        parsed = super().parse_known_args(args, namespace)
        # These are no defaults, because typed flags would add to a default instead of replacing it.
        for action, value in repeatable:
            if getattr(parsed[0], action.dest) is action.default:
                if value == "":
                    self.error(
                        f"environment variable {environment_name(action)} is empty: give it a value, or unset it"
                    )
                action(self, parsed[0], value)
        return parsed

    def _refuse_misspelt_auth(self) -> None:
        """Refuse a misspelt variable for the mode, which would leave the process open.

        Other unknown variables are accepted, because Kubernetes sets some.
        """
        known = {environment_name(action) for action in self._actions}
        if "QUORATE_AUTH" not in known:
            return
        # It takes the same word, and processes share their variables.
        known.add("QUORATE_THROUGHPUT")
        for name, text in self._environment.items():
            if name.startswith(ENVIRONMENT_PREFIX) and name not in known and text == "enforce":
                self.error(f"environment variable {name} is unknown: did you mean QUORATE_AUTH?")

    def _from_environment(self, action: argparse.Action, name: str, text: str) -> Any:
        if action.nargs == 0:
            if text.lower() in _TRUE:
                return action.const
            if text.lower() in _FALSE:
                return action.default
            self.error(f"environment variable {name}: expected true or false, not {text!r}")
        try:
            value = self._get_value(action, text)
        except argparse.ArgumentError as error:
            self.error(f"environment variable {name}: {error.message}")
        if action.choices is not None and value not in action.choices:
            choices = ", ".join(map(str, action.choices))
            self.error(f"environment variable {name}: {text!r} is none of {choices}")
        return [value] if action.nargs in ("+", "*") else value

    def format_help(self) -> str:
        """Format the help as the base class does, with the rule about variables at the end."""
        if any(environment_name(action) for action in self._actions):
            note = "Every flag is also an environment variable: --some-flag is QUORATE_SOME_FLAG."
            if others := [
                each.option_strings[0] for each in self._actions if _TYPED_ONLY in vars(each)
            ]:
                note += f" These have none: {', '.join(others)}."
            if self.epilog is None:
                self.epilog = note
            elif note not in self.epilog:
                self.epilog = f"{self.epilog} {note}"
        return super().format_help()


def typed_only(action: argparse.Action) -> argparse.Action:
    """Mark a flag as one without a variable.

    Each new flag of a command is such. All commands share their variables, so one that a script has set for
    another command would begin to act on this one.
    """
    setattr(action, _TYPED_ONLY, True)
    return action


def consenting(action: argparse.Action) -> argparse.Action:
    """Mark a flag that agrees to a loss. It has no variable, and the command refuses to run if one is set for it.

    To ignore that variable would let a script succeed without the work that it asks for.
    """
    setattr(action, _CONSENTING, True)
    return typed_only(action)


def is_consenting(action: argparse.Action) -> bool:
    """Whether a flag agrees to a loss."""
    return _CONSENTING in vars(action)


def selecting(action: argparse.Action) -> argparse.Action:
    """Mark a flag that selects what a command changes, where a dropped value would change other things.

    A second value is refused unless the flag is repeatable. If it is, an empty variable is refused.
    """
    setattr(action, _SELECTING, True)
    return action


def environment_name(action: argparse.Action) -> str | None:
    """The variable of a flag; None for positional arguments, `--help`, `--version` and `typed_only` flags."""
    if _TYPED_ONLY in vars(action):
        return None
    for option in action.option_strings:
        if option.startswith("--") and option not in ("--help", "--version"):
            return _variable_of(option)
    return None


def _variable_of(flag: str) -> str:
    return ENVIRONMENT_PREFIX + flag[2:].upper().replace("-", "_")


def whole_number(low: int, high: int, *, or_none: bool = False) -> Callable[[str], int]:
    """An argparse `type`: a number from `low` to `high`, or 0 too."""

    def parse(text: str) -> int:
        number = int(text)
        if not (low <= number <= high or (or_none and number == 0)):
            zero = "0, or " if or_none else ""
            raise argparse.ArgumentTypeError(f"expected {zero}{low} to {high}, not {number}")
        return number

    parse.__name__ = "number"
    return parse


def with_units(unit: str, parse: Callable[[str], T]) -> Callable[[str], T]:
    """Let an argparse `type` for a plain number of `unit` also take other units, as in `10 min` or `2GiB`."""

    def number(text: str) -> T:
        try:
            amount = amount_in(unit, text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None
        if amount is None:
            return parse(text)
        try:
            return parse(f"{amount.normalize():f}")
        except ValueError:
            raise argparse.ArgumentTypeError(f"{text!r} is no whole number of {unit}") from None

    return number


def whole_seconds(low: int, high: int) -> Callable[[str], int]:
    """An argparse `type`: a duration of `low` to `high` whole seconds."""
    return with_units("seconds", whole_number(low, high))


def seconds(text: str) -> float:
    """An argparse `type`: a positive duration, in seconds."""
    found = with_units("seconds", float)(text)
    if not 0 < found < 1e9:
        raise argparse.ArgumentTypeError("must be a number of seconds above 0")
    return found


def seconds_or_none(text: str) -> float:
    """An argparse `type`: seconds, where 0 has a meaning of its own."""
    found = with_units("seconds", float)(text)
    if not 0 <= found < 1e9:
        raise argparse.ArgumentTypeError("must be a number of seconds, or 0")
    return found


def fraction(text: str) -> float:
    """An argparse `type`: from 0 to 1."""
    found = float(text)
    if not 0 <= found <= 1:
        raise argparse.ArgumentTypeError(f"{text!r}: expected a number from 0 to 1")
    return found


def listen_address(text: str) -> str:
    """An argparse `type`: checks `host:port` and returns it as written."""
    try:
        parse_listen(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text


def address_list(text: str) -> list[str]:
    """An argparse `type`: `host:port,host:port,...`, at least one."""
    addresses = [part.strip() for part in text.split(",") if part.strip()]
    if not addresses:
        raise argparse.ArgumentTypeError("expected host:port,host:port,...")
    return [listen_address(address) for address in addresses]


def region_endpoints(text: str) -> str:
    """An argparse `type`: checks `name=host:port,...` and returns it as written."""
    parse_regions(text)
    return text


def parse_regions(text: str) -> dict[str, str]:
    """Addresses by names of regions.

    Raises:
        argparse.ArgumentTypeError: The text is malformed.
    """
    found = {}
    for part in filter(None, text.split(",")):
        name, equals, address = part.partition("=")
        if not name or not equals:
            raise argparse.ArgumentTypeError("expected name=host:port,name=host:port,...")
        found[name] = listen_address(address)
    return found


class InitialMember(NamedTuple):
    """One node of `--initial-cluster`."""

    name: str
    az: str
    address: str


def initial_cluster(text: str) -> list[InitialMember]:
    """An argparse `type`: `name@az=host:port,...`."""
    nodes = []
    for part in filter(None, (part.strip() for part in text.split(","))):
        name_az, equals, address = part.partition("=")
        name, at, az = name_az.partition("@")
        if not (equals and at and name and az):
            raise argparse.ArgumentTypeError(f"{part!r}: expected name@az=host:port")
        nodes.append(InitialMember(name, az, listen_address(address)))
    if len({node.name for node in nodes}) != len(nodes):
        raise argparse.ArgumentTypeError("a node is listed twice")
    return nodes


def checked_by(parse: Callable[[str], object]) -> Callable[[str], str]:
    """Return a flag's type that keeps its text, once `parse` has accepted it."""

    def checked(text: str) -> str:
        parse(text)
        return text

    return checked
