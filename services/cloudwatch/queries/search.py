"""The text of SEARCH: `{Namespace, Dimension, ...} term term OR NOT (term)`.

A term in double quotes matches a whole name or value. Any other term matches whole words of one, and a name falls
into words at capitals, digits and punctuation. `Property=term` looks only at MetricName, Namespace or a dimension.
"""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final, NamedTuple, TypeAlias

from services.cloudwatch.queries.syntax import NESTING_MAX, ExpressionError
from services.metrics.series import Series

LENGTH_MAX: Final = 1024
NAMES_MAX: Final = 4096
"""Maximum names whose words are cached. The least recently used one is evicted."""

_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|[^\s"(){},=]+|\S', re.DOTALL)
_WORD: Final = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|[0-9]+")
_ACCOUNT: Final = ":aws.AccountId"

_Test: TypeAlias = Callable[[Series], bool]


class Search(NamedTuple):
    """A parsed search.

    Attributes:
        namespace: The schema's namespace; None without one.
        dimension_names: The schema's dimension names, sorted.
        matches: Whether a series has the terms.
        size: Its tokens, as a measure of the work for one series.
    """

    namespace: str | None
    dimension_names: list[str]
    matches: _Test
    size: int

    def fits(self, series: Series) -> bool:
        """Return whether a series has the schema's namespace and exactly its dimensions, if there is a schema."""
        names = [name for name, _ in series.dimensions]
        return self.namespace is None or (series.namespace, names) == (
            self.namespace,
            self.dimension_names,
        )


def parse_search(text: str, account_id: str) -> Search:
    """Return the search of a text. Raises `ExpressionError`."""
    if len(text) > LENGTH_MAX:
        raise ExpressionError(f"A search must not be longer than {LENGTH_MAX} characters")
    tokens = _TOKEN.findall(text)
    parser = _Parser(tokens, account_id)
    if not parser.takes("{"):
        return Search(None, [], parser.terms(), len(tokens))
    namespace, *names = parser.schema()
    parser.takes(",")
    matches = partial(_all, []) if parser.takes("") else parser.terms()
    return Search(namespace, sorted(names), matches, len(tokens))


class _Parser:
    def __init__(self, tokens: list[str], account_id: str) -> None:
        self._tokens = ["", *reversed(tokens)]
        self._account_id = account_id

    def takes(self, token: str) -> bool:
        is_next = self._tokens[-1] == token
        if is_next:
            self._tokens.pop()
        return is_next

    def expect(self, token: str) -> None:
        if not self.takes(token):
            raise _invalid(self._tokens[-1])

    def schema(self) -> list[str]:
        names = [_unquoted(self._name())]
        while self.takes(","):
            names.append(_unquoted(self._name()))
        self.expect("}")
        return names

    def terms(self) -> _Test:
        test = self._any_of(None, 0)
        self.expect("")
        return test

    def _any_of(self, where: str | None, depth: int) -> _Test:
        tests = [self._all_of(where, depth)]
        while self.takes("OR"):
            tests.append(self._all_of(where, depth))
        return lambda series: any(test(series) for test in tests)

    def _all_of(self, where: str | None, depth: int) -> _Test:
        tests = [self._term(where, depth)]
        while self.takes("AND") or self._tokens[-1] not in ("", ")", "OR"):
            tests.append(self._term(where, depth))
        return partial(_all, tests)

    def _term(self, where: str | None, depth: int) -> _Test:
        if depth > NESTING_MAX:
            raise ExpressionError(f"The search is nested more than {NESTING_MAX} levels deep")
        if self.takes("NOT"):
            test = self._term(where, depth + 1)
            return lambda series: not test(series)
        if self.takes("("):
            test = self._any_of(where, depth + 1)
            self.expect(")")
            return test
        name = self._name()
        if where is None and self.takes("="):
            return self._term(_unquoted(name), depth + 1)
        if where == _ACCOUNT:
            is_ours = _unquoted(name) in ("LOCAL", self._account_id)
            return lambda _: is_ours
        if name.startswith('"'):
            exact = _unquoted(name)
            return lambda series: exact in _texts(series, where)
        return lambda series: any(_has_words(text, name) for text in _texts(series, where))

    def _name(self) -> str:
        token = self._tokens.pop()
        if token in ("", "AND", "OR", *'"(){},='):
            raise _invalid(token)
        return token


def _invalid(token: str) -> ExpressionError:
    where = f" at '{token}'" if token else ": it ends too early"
    return ExpressionError(f"Invalid search syntax{where}")


def _unquoted(token: str) -> str:
    return re.sub(r"\\(.)", r"\1", token[1:-1]) if token.startswith('"') else token


def _all(tests: list[_Test], series: Series) -> bool:
    return all(test(series) for test in tests)


def _texts(series: Series, where: str | None) -> list[str]:
    if where is None:
        return [series.namespace, series.name, *(t for pair in series.dimensions for t in pair)]
    if where in ("MetricName", "Namespace"):
        return [series.name if where == "MetricName" else series.namespace]
    return [value for name, value in series.dimensions if name == where]


@lru_cache(maxsize=NAMES_MAX)
def _words(text: str) -> str:
    """The words in lower case, each between blanks."""
    return f" {' '.join(_WORD.findall(text)).lower()} "


def _has_words(text: str, term: str) -> bool:
    words, wanted = _words(text), _words(term)
    if wanted.isspace():
        return False
    return wanted in words or wanted.replace(" ", "") == words.replace(" ", "")
