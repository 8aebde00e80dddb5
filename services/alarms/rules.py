"""Parses and evaluates the rule of a composite alarm.

A rule is kept in postfix order, so that neither reading nor evaluating recurses, however deeply it is nested.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, NamedTuple, NoReturn

from catalog.alarms.rows import ACTIONS_OF

CHILDREN_MAX: Final = 100
ELEMENTS_MAX: Final = 500
"""Maximum elements of a rule: alarms, TRUE, FALSE and grouping parentheses together."""
RULES_KEPT: Final = 6000
"""Maximum cached parsed rules.

It exceeds the alarm quota: rules are read in turn, so a smaller cache would never hit.
"""

_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|[(),"]|[^\s(),"]+', re.DOTALL)
_ARN: Final = re.compile(r"arn:[\w-]+:cloudwatch:[\w-]*:\d*:alarm:(.+)", re.DOTALL)
_END: Final = ""
_BINDING: Final = {"(": 0, "OR": 1, "AND": 2, "NOT": 3}
_OPERANDS: Final = "'(', 'NOT', AT_LEAST, TRUE or FALSE, ALARM, OK, or INSUFFICIENT_DATA"


class BadRule(ValueError):
    """The text is no rule. The message is the service's."""


class _Test(NamedTuple):
    """Holds if at least `least` of the alarms are in the state, or are not. TRUE and FALSE name no alarm."""

    least: float
    names: tuple[str, ...] = ()
    state: str = ""
    is_negated: bool = False


@dataclass(frozen=True, slots=True)
class Rule:
    """A parsed rule.

    Attributes:
        references: Names and ARNs as they are written, each once.
        children: The names of those alarms, each once.
    """

    references: tuple[str, ...]
    children: tuple[str, ...]
    _steps: tuple[_Test | str, ...]

    def holds(self, state_of: Callable[[str], str]) -> bool:
        """Evaluate it; `state_of` gives the state of a child by its name."""
        stack: list[bool] = []
        for step in self._steps:
            if isinstance(step, _Test):
                found = sum((state_of(n) == step.state) != step.is_negated for n in step.names)
                stack.append(found >= step.least)
            elif step == "NOT":
                stack.append(not stack.pop())
            else:
                both = stack.pop(), stack.pop()
                stack.append(all(both) if step == "AND" else any(both))
        return stack[0]


def name_in(reference: str) -> str:
    """The name of the alarm that a name or an ARN stands for."""
    found = _ARN.fullmatch(reference)
    return reference if found is None else found[1]


def parse_rule(text: str) -> Rule:
    """Read a rule. NOT binds tighter than AND, and AND tighter than OR. Raises `BadRule`."""
    return _Parser(text).rule()


@lru_cache(maxsize=RULES_KEPT)
def stored_rule(text: str) -> Rule:
    """Parse a rule that has already been accepted. The result is cached."""
    return parse_rule(text)


class _Parser:
    def __init__(self, text: str) -> None:
        found = [(match[0], match.start()) for match in _TOKEN.finditer(text)]
        self._tokens = [(_END, len(text)), *reversed(found)]
        self._references: dict[str, None] = {}
        self._steps: list[_Test | str] = []
        self._operators: list[str] = []
        self._elements = 0

    def rule(self) -> Rule:
        depth = 0
        while True:
            while token := self._take("NOT", "("):
                self._operators.append(token)
                depth += token == "("
                self._elements += 2 * (token == "(")
            self._steps.append(self._operand())
            while depth and self._take(")"):
                self._apply("OR")
                self._operators.pop()
                depth -= 1
            if not (operator := self._take("AND", "OR")):
                break
            self._apply(operator)
            self._operators.append(operator)
        if depth or self._next != _END:
            self._refuse("')', 'AND', 'OR'" if depth else "<EOF>, 'AND', 'OR'")
        self._apply("OR")
        children = tuple(dict.fromkeys(map(name_in, self._references)))
        if len(children) > CHILDREN_MAX:
            raise BadRule(f"Error in AlarmRule [A rule can name {CHILDREN_MAX} alarms at most]")
        if self._elements > ELEMENTS_MAX:
            raise BadRule(f"Error in AlarmRule [A rule can have {ELEMENTS_MAX} elements at most]")
        return Rule(tuple(self._references), children, tuple(self._steps))

    def _apply(self, weakest: str) -> None:
        while self._operators and _BINDING[self._operators[-1]] >= _BINDING[weakest]:
            self._steps.append(self._operators.pop())

    def _operand(self) -> _Test:
        if constant := self._take("TRUE", "FALSE"):
            self._elements += 1
            return _Test(least=int(constant == "FALSE"))
        if self._take("AT_LEAST"):
            return self._at_least()
        state = self._take(*ACTIONS_OF) or self._refuse(_OPERANDS)
        self._expect("(")
        name = self._name()
        self._expect(")")
        return _Test(1, (name,), state)

    def _at_least(self) -> _Test:
        """The rest of `AT_LEAST(2, NOT OK, (a, b, c))`; the number can be a percentage."""
        self._expect("(")
        number = re.fullmatch(r"([0-9]{1,3})(%?)", self._next) or self._refuse("")
        self._tokens.pop()
        self._expect(",")
        is_negated = bool(self._take("NOT"))
        state = self._take(*ACTIONS_OF) or self._refuse("ALARM, OK, or INSUFFICIENT_DATA")
        self._expect(",", "(")
        names = [self._name()]
        while self._take(","):
            names.append(self._name())
        self._expect(")", ")")
        least = int(number[1]) * len(names) / 100 if number[2] else int(number[1])
        return _Test(least, tuple(names), state, is_negated)

    def _name(self) -> str:
        if self._next in (_END, "(", ")", ",", '"', '""'):
            self._refuse("")
        token = self._tokens.pop()[0]
        if token.startswith('"'):
            token = re.sub(r'\\(["\\])', r"\1", token[1:-1])
        self._references[token] = None
        self._elements += 1
        return name_in(token)

    @property
    def _next(self) -> str:
        return self._tokens[-1][0]

    def _take(self, *wanted: str) -> str:
        """Consume the next token if it is one of these, and return it; else return nothing."""
        return self._tokens.pop()[0] if self._next in wanted else ""

    def _expect(self, *tokens: str) -> None:
        for token in tokens:
            if not self._take(token):
                self._refuse("" if self._next == _END else f"'{token}'")

    def _refuse(self, expected: str) -> NoReturn:
        token, place = self._tokens[-1]
        advice = expected and f", must be: {expected}"
        raise BadRule(
            f"Error in AlarmRule [Unsupported token '{token or '<EOF>'}' at char {place}{advice}]"
        )
