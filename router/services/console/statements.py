"""What the console can say of a PartiQL statement beyond the API's errors, whose texts are AWS's. All pure.

The parser tells where a statement goes wrong. A correction is advised only if the parser then gets further.
"""

from collections.abc import Iterator
from difflib import get_close_matches
from typing import Final, NamedTuple

from msgspec import Struct

from datamodel.errors import ValidationError
from datamodel.partiql.parser import parse_statement, stop_of
from datamodel.partiql.statements import AGGREGATES
from datamodel.partiql.syntax import DeleteStatement, Name, Operation, Scalar, UpdateStatement
from datamodel.partiql.tokens import KEYWORDS, Token, TokenType, tokenise

_STATEMENTS: Final = ("select", "insert", "update", "delete")
_OTHER_STARTS: Final = ("insert into", "from", "exists", "(")
_WORDS: Final = (
    *("from", "where", "and", "or", "not", "between", "in", "is", "missing", "null", "order", "by"),
    *(
        "asc",
        "desc",
        "into",
        "value",
        "set",
        "remove",
        "returning",
        "all",
        "modified",
        "old",
        "new",
    ),
)
_ONE_ITEM: Final = "write VALUE and one item: INSERT INTO \"table\" VALUE {'name': 'text'}."
_CAUSES: Final = {
    "as": "DynamoDB has no aliases.",
    **dict.fromkeys(
        ("join", "inner", "left", "right", "full", "cross"),
        "DynamoDB has no joins. The command quorate sql has.",
    ),
}
_PROGRESS_MIN: Final = 2
"""The tokens that a correction must gain. One is gained by almost any."""


class Mistake(Struct):
    """The first mistake of a statement.

    Attributes:
        offset: How many characters precede it.
        cause: Sentences, of which the first continues one that names the place.
    """

    offset: int
    cause: str


class _Correction(NamedTuple):
    start: int
    end: int
    text: str
    cause: str


class _Statement:
    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = tokenise(text)
        line_starts = [0, *(place + 1 for place, letter in enumerate(text) if letter == "\n")]
        self.starts = [line_starts[at.line - 1] + at.column - 1 for _, _, at in self.tokens]

    def span(self, index: int) -> tuple[int, int]:
        return self.starts[index], self.starts[index] + self.tokens[index].at.length

    def word(self, index: int) -> str:
        return self.text[slice(*self.span(index))]

    def is_keyword(self, index: int, *words: str) -> bool:
        return self.tokens[index].type is TokenType.KEYWORD and self.tokens[index].text in words


def find_mistake(text: str) -> Mistake | None:
    """Return the first mistake of grammar, or an aggregate. None for a text that has neither, or has no tokens."""
    try:
        statement = _Statement(text)
    except ValidationError:
        return None
    first, stop = statement.tokens[0], stop_of(text)
    if first.type is TokenType.END:
        return Mistake(0, "there is no statement, only a comment.")
    if first.text not in (*_STATEMENTS, *_OTHER_STARTS):
        meant = get_close_matches(first.text.lower(), _STATEMENTS, n=1, cutoff=0.7)
        advice = "PartiQL has SELECT, INSERT, UPDATE and DELETE."
        advice = f"Did you mean {meant[0].upper()}?" if meant else advice
        return Mistake(statement.starts[0], f"there is no statement {statement.word(0)}. {advice}")
    for index, token in enumerate(statement.tokens[: -1 if stop is None else stop]):
        is_call = statement.tokens[index + 1].type is TokenType.LEFT_PAREN
        if is_call and statement.is_keyword(index, *AGGREGATES):
            cause = f"DynamoDB has no aggregates such as {token.text.upper()}. The command quorate sql has."
            return Mistake(statement.starts[index], cause)
    return None if stop is None else _mistake_at(statement, stop)


def _mistake_at(statement: _Statement, stop: int) -> Mistake:
    token, start = statement.tokens[stop], statement.starts[stop]
    if stop == 0 and token.text == "insert":
        return Mistake(start, "INTO must follow INSERT.")
    is_insert = statement.is_keyword(0, "insert into") and statement.is_keyword(stop, "values")
    if is_insert and statement.word(stop + 1) in ("{", "("):
        return Mistake(start, _ONE_ITEM)
    if stop and statement.tokens[stop - 1].type is TokenType.SEMICOLON:
        return Mistake(start, "a second statement begins here. Run one at a time.")
    left = len(statement.tokens) - stop
    tried = [(_left_after(statement.text, each), each) for each in _corrections(statement, stop)]
    still_left, best = min(tried, key=lambda pair: pair[0], default=(left, None))
    if best is not None and (still_left == 0 or left - still_left >= _PROGRESS_MIN):
        return Mistake(best.start, best.cause)
    if token.type is TokenType.END:
        return Mistake(start, f"the statement ends too early, after {statement.word(stop - 1)}.")
    if statement.is_keyword(stop, *_CAUSES):
        return Mistake(start, _CAUSES[token.text])
    return Mistake(start, f"{statement.word(stop)} cannot stand here.")


def _corrections(statement: _Statement, stop: int) -> Iterator[_Correction]:
    """Yield the likelier ones first. The parser may have taken the wrong word, and stopped at the next."""
    for index in range(stop, max(stop - 2, 0), -1):
        token, word = statement.tokens[index], statement.word(index)
        if token.type is TokenType.IDENTIFIER:
            for meant in get_close_matches(word.lower(), _WORDS):
                cause = f"{word} cannot stand here. Did you mean {meant.upper()}?"
                yield _Correction(*statement.span(index), f" {meant} ", cause)
        elif _is_reserved(token):
            cause = (
                f'{word} is a reserved word. Write a name as "{word}", and text in single quotes.'
            )
            yield _Correction(*statement.span(index), f' "{word}" ', cause)
    start, word = statement.starts[stop], statement.word(stop)
    if stop + 2 < len(statement.tokens):  # a last word alone is no condition
        for text, name in ((",", "a comma"), ("where", "WHERE"), ("and", "AND")):
            yield _Correction(start, start, f" {text} ", f"{name} is missing before {word}.")


def _is_reserved(token: Token) -> bool:
    return token.type in (TokenType.KEYWORD, TokenType.OPERATOR) and token.text in KEYWORDS


def _left_after(text: str, correction: _Correction) -> int:
    """Return how many tokens the parser leaves unread after a correction, the end included."""
    corrected = text[: correction.start] + correction.text + text[correction.end :]
    stop = stop_of(corrected)
    return 0 if stop is None else len(tokenise(corrected)) - stop


def equalities_of(text: str) -> dict[str, dict[str, str]]:
    """Return the strings and numbers that attributes must equal for an UPDATE or DELETE. Its key is among them."""
    try:
        tree = parse_statement(text)
    except ValidationError:
        return {}
    where = tree.where if isinstance(tree, UpdateStatement | DeleteStatement) else None
    if not isinstance(where, Operation):
        return {}
    found: dict[str, dict[str, str]] = {}
    for term in where.operands if where.operator == "and" else (where,):
        if isinstance(term, Operation) and term.operator == "=":
            for name, value in (term.operands, term.operands[::-1]):
                if (
                    isinstance(name, Name)
                    and isinstance(value, Scalar)
                    and value.kind in ("S", "N")
                ):
                    found.setdefault(name.text, {value.kind: value.text})
    return found
