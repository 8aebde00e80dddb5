"""Tokens to syntax trees, by operator precedence.

    statement  = expression [;]
    select     = SELECT (* | expression {, expression}) FROM source [WHERE expression]
                 [GROUP BY …] [HAVING …] [ORDER BY expression [ASC | DESC] {, …}] [LIMIT expression]
    update     = UPDATE path change {change} [WHERE expression] [RETURNING …]
               | FROM source [WHERE expression] change {change} [RETURNING …]
    change     = SET path = expression {, path = expression} | REMOVE path
    insert     = INSERT INTO path (VALUE expression | expression) [RETURNING …]
    delete     = DELETE FROM path [WHERE expression] [RETURNING …]
    RETURNING  = RETURNING (ALL | MODIFIED) (OLD | NEW) *

A statement is an expression like any other here, and so `x` is well formed: what is no statement of the service
is refused later, in other words. A syntax error says what was expected where the text could not go on; the
service's parser works in the same order, and its words are the ones to repeat.

Nothing here recurses, so no text can exhaust the stack. A rule that needs an inner expression is a generator: it
yields the precedence above which operators belong to that expression, and `_Parser.statement` sends it the tree.
"""

from collections.abc import Generator
from functools import lru_cache
from typing import Final, NoReturn, TypeAlias, TypeVar

from datamodel.errors import ValidationError
from datamodel.partiql.syntax import (
    Assignment,
    BagLiteral,
    DateLiteral,
    DeleteStatement,
    Expression,
    FunctionCall,
    InsertStatement,
    ListLiteral,
    Name,
    Operation,
    OrderTerm,
    Parameter,
    PathExpression,
    Scalar,
    SelectStatement,
    Step,
    StructLiteral,
    UnsupportedClause,
    UpdateStatement,
    Wildcard,
)
from datamodel.partiql.tokens import Token, TokenType, not_well_formed, tokenise

NESTING_MAX: Final = 2048
"""Maximum levels of nesting in a statement. The service begins to fail at about 2,000."""

STATEMENTS_REMEMBERED_MAX: Final = 512
"""Maximum cached parsed statements. The least recently used one is evicted first."""
REMEMBERED_LENGTH_MAX: Final = 1024
"""Maximum length of a cached statement, in characters. A longer one's tree may take a megabyte."""

_PRECEDENCE: Final = {
    "intersect": 5,
    "except": 5,
    "union": 5,
    "or": 10,
    "and": 20,
    "not": 30,
    "=": 40,
    "<>": 40,
    "is": 40,
    "is not": 40,
    "in": 40,
    "not in": 40,
    "<": 50,
    "<=": 50,
    ">": 50,
    ">=": 50,
    "between": 50,
    "not between": 50,
    "like": 50,
    "not like": 50,
    "+": 60,
    "-": 60,
    "||": 60,
    "*": 70,
    "/": 70,
    "%": 70,
}
_NEGATED: Final = {
    "is not": "is",
    "not in": "in",
    "not between": "between",
    "not like": "like",
}
_TYPE_NAMES: Final = frozenset(
    """
    missing null bool boolean smallint int integer int2 int4 int8 integer2 integer4 integer8 bigint float real
    dec decimal numeric timestamp date time char character varchar string symbol clob blob struct tuple list sexp
    bag any
    """.split()  # noqa: SIM905 - words read better as text
) | {"double precision", "character varying"}
# Keywords that are called like functions.
_FUNCTION_KEYWORDS: Final = frozenset(
    """
    exists count avg max min sum char_length character_length octet_length bit_length upper lower size nullif
    coalesce sexp list bag
    """.split()  # noqa: SIM905 - words read better as text
)
_JOIN_WORDS: Final = frozenset(("join", "inner", "left", "right", "full", "outer", "cross"))
_RETURNED: Final = frozenset(("all old", "all new", "modified old", "modified new"))
_SCALARS: Final = {
    TokenType.STRING: "S",
    TokenType.NUMBER: "N",
    TokenType.BOOLEAN: "BOOL",
    TokenType.NULL: "NULL",
    TokenType.MISSING: "MISSING",
}
_END: Final = TokenType.END
_NAMES: Final = (TokenType.IDENTIFIER, TokenType.QUOTED)
_ATOMS: Final = (*_NAMES, TokenType.PARAMETER, *_SCALARS)
_OPERATORS: Final = (TokenType.OPERATOR, TokenType.STAR)
_SUFFIXES: Final = (TokenType.DOT, TokenType.LEFT_BRACKET, TokenType.LEFT_PAREN)
"""What makes a path or a call of the token before it."""
_ANY: Final = 0
"""The precedence below that of all operators."""
_ALL: Final = max(_PRECEDENCE.values())
"""The precedence above which no operator binds."""

_T = TypeVar("_T")
_Rule: TypeAlias = Generator[int, Expression, _T]


def _signed(operand: Expression, sign: Token) -> Expression:
    """Apply a sign. It becomes part of a number, whose position stays that of its digits."""
    if not isinstance(operand, Scalar) or operand.kind != "N":
        return Operation("pos" if sign.text == "+" else "neg", (operand,), sign.at)
    if sign.text == "+" or not operand.text.strip("0"):
        return operand
    digits = operand.text.removeprefix("-")
    # A second minus does not undo the negative zero that the service refuses.
    is_zero = not digits.lower().partition("e")[0].strip("0.")
    return Scalar("N", "-" + digits if is_zero or digits == operand.text else digits, operand.at)


def _terms(expression: Expression, operator: str) -> tuple[Expression, ...]:
    """The terms that an operand brings to an AND or OR. Chains are flat, so that parentheses hide no key."""
    if isinstance(expression, Operation) and expression.operator == operator:
        return expression.operands
    return (expression,)


class _Parser:
    def __init__(self, text: str) -> None:
        self.tokens = tokenise(text)
        self.index = 0
        self.token = self.tokens[0]
        self.parameters = 0

    # --- tokens

    def fail(self, detail: str) -> NoReturn:
        raise not_well_formed(detail)

    def next(self) -> Token:
        """Consume the current token. The last one, of type END, stays."""
        token = self.token
        if token.type is not _END:
            self.index += 1
            self.token = self.tokens[self.index]
        return token

    def is_keyword(self, *words: str) -> bool:
        return self.token.text in words and self.token.type is TokenType.KEYWORD

    def take_keyword(self, *words: str) -> bool:
        if self.is_keyword(*words):
            self.next()
            return True
        return False

    def take(self, kind: TokenType) -> bool:
        if self.token.type is kind:
            self.next()
            return True
        return False

    def expect(self, kind: TokenType) -> None:
        if not self.take(kind):
            self.fail(f"Expected {kind.value}")

    def expect_word(self, word: str) -> None:
        if self.token.text != word or self.token.type not in (
            TokenType.KEYWORD,
            TokenType.OPERATOR,
        ):
            self.fail(f"Expected keyword {word.upper()}")
        self.next()

    # --- expressions

    def statement(self) -> Expression:
        rules = [self.expression(_ANY)]
        inner: Expression | None = None
        while rules:
            try:
                precedence = next(rules[-1]) if inner is None else rules[-1].send(inner)
            except StopIteration as end:
                rules.pop()
                inner = end.value
                continue
            inner = self.lone_atom(precedence)
            if inner is None:
                if len(rules) == NESTING_MAX:
                    self.fail("Nesting is too deep")
                rules.append(self.expression(precedence))
        self.take(TokenType.SEMICOLON)
        if self.token.type is not TokenType.END:
            self.fail("Unexpected token after expression")
        assert inner is not None
        return inner

    def binding(self, token: Token) -> int:
        """The precedence of a token that follows an operand; `_ANY` if it is no infix operator."""
        if token.text == "not" or token.type not in _OPERATORS:
            return _ANY
        return _PRECEDENCE.get(token.text, _ANY)

    def lone_atom(self, precedence: int) -> Expression | None:
        """Reads an expression if it is one token. Most are, and this spares them a generator."""
        if self.token.type not in _ATOMS:
            return None
        following = self.tokens[self.index + 1]
        if following.type in _SUFFIXES or self.binding(following) > precedence:
            return None
        return self.atom()

    def atom(self) -> Expression:
        token = self.next()
        if token.type in _NAMES:
            return Name(token.text, token.at)
        if token.type is TokenType.PARAMETER:
            self.parameters += 1
            return Parameter(self.parameters - 1, token.at)
        return Scalar(_SCALARS[token.type], token.text, token.at)  # type: ignore[arg-type]

    def expression(self, precedence: int) -> _Rule[Expression]:
        """Reads as much as operators of a higher precedence hold together."""
        signs = []
        while self.token.text in ("+", "-") and self.token.type is TokenType.OPERATOR:
            signs.append(self.next())
        left = self.lone_atom(_ALL) or (yield from self.term())
        if self.token.type in _SUFFIXES:
            left = yield from self.steps(left)
        for sign in reversed(signs):
            left = _signed(left, sign)
        while (binding := self.binding(self.token)) > precedence:
            left = yield from self.infix(left, self.token, binding)
        return left

    def infix(self, left: Expression, token: Token, binding: int) -> _Rule[Expression]:
        operator = _NEGATED.get(token.text, token.text)
        operation: Expression
        if operator == "is":
            self.next()
            operation = Operation("is", (left,), token.at, (yield from self.type_name()))
        elif operator == "in" and self.opens_list(self.index + 1):
            self.next()
            self.next()
            elements = yield from self.comma_list()
            self.expect(TokenType.RIGHT_PAREN)
            operation = Operation("in", (left, ListLiteral(elements, token.at)), token.at)
        else:
            self.next()
            if self.tokens[self.index].type in (TokenType.END, TokenType.SEMICOLON):
                self.fail("Missing right-hand side expression of infix operator")
            right = yield binding
            operands: tuple[Expression, ...] = (left, right)
            if operator == "between":
                if (word := self.token).text != "and" or word.type is not TokenType.OPERATOR:
                    self.fail("Expected AND keyword")
                self.next()
                if self.token.type is TokenType.END:
                    self.fail("Expected expression after AND")
                operands = (*operands, (yield binding))
            elif operator == "like" and self.take_keyword("escape"):
                operands = (*operands, (yield binding))
            elif operator in ("and", "or"):
                first = _terms(left, operator)
                at = token.at if len(first) == 1 else left.at
                return Operation(operator, first + _terms(right, operator), at)
            operation = Operation(operator, operands, token.at)
        if operator != token.text:
            operation = Operation("not", (operation,), token.at)
        return operation

    def opens_list(self, index: int) -> bool:
        if self.tokens[index].type is not TokenType.LEFT_PAREN:
            return False
        inner = self.tokens[index + 1]
        return not (inner.type is TokenType.KEYWORD and inner.text in ("select", "values"))

    def type_name(self) -> _Rule[str]:
        token = self.token
        if token.text not in _TYPE_NAMES or token.type not in (
            TokenType.KEYWORD,
            TokenType.NULL,
            TokenType.MISSING,
        ):
            self.fail("Expected type name")
        self.next()
        if self.take(TokenType.LEFT_PAREN):
            yield from self.comma_list()
            self.expect(TokenType.RIGHT_PAREN)
        return token.text

    def simple_path(self) -> _Rule[Expression]:
        """Reads a path of names and literal indexes: what can be changed, or is a table."""
        token = self.token
        if token.type not in _NAMES:
            self.fail("Expected identifier for simple path")
        self.next()
        return (yield from self.steps(Name(token.text, token.at), simple=True))

    def steps(self, root: Expression, *, simple: bool = False) -> _Rule[Expression]:
        steps: list[Step] = []
        while True:
            token = self.token
            if token.type is TokenType.DOT:
                self.next()
                token = self.token
                if token.type in _NAMES:
                    steps.append(token.text)
                elif token.type is TokenType.STAR:
                    if simple:
                        self.fail("Invalid path dot component for simple path")
                    steps.append(Wildcard(token.at))
                else:
                    self.fail("Invalid path dot component")
                self.next()
            elif token.type is TokenType.LEFT_BRACKET:
                self.next()
                is_star = self.token.type is TokenType.STAR
                step = Wildcard(self.next().at) if is_star else (yield _ANY)
                self.expect(TokenType.RIGHT_BRACKET)
                if simple and not isinstance(step, Scalar | Name):
                    self.fail("Invalid path component for simple path")
                # In a tree a str is a name after a dot; what is in brackets stays an expression.
                steps.append(step)
            elif steps:
                return PathExpression(root, tuple(steps), root.at)
            else:
                return root

    def term(self) -> _Rule[Expression]:
        token = self.token
        if token.type in _ATOMS:
            atom = self.atom()
            is_call = token.type in _NAMES and self.take(TokenType.LEFT_PAREN)
            return (yield from self.call(token)) if is_call else atom
        match token.type:
            case TokenType.KEYWORD:
                return (yield from self.keyword_term(token))
            case TokenType.LEFT_PAREN:
                self.next()
                elements = yield from self.comma_list()
                self.expect(TokenType.RIGHT_PAREN)
                return elements[0] if len(elements) == 1 else ListLiteral(elements, token.at)
            case TokenType.LEFT_BRACKET:
                return ListLiteral(
                    (yield from self.literal_elements(TokenType.RIGHT_BRACKET)), token.at
                )
            case TokenType.LEFT_BAG:
                return BagLiteral((yield from self.literal_elements(TokenType.RIGHT_BAG)), token.at)
            case TokenType.LEFT_CURLY:
                return (yield from self.struct(token))
            case TokenType.OPERATOR if token.text == "not":
                self.next()
                return Operation("not", ((yield _PRECEDENCE["not"]),), token.at)
            case TokenType.OPERATOR:
                if token.text == "@" and self.tokens[self.index + 1].type in _NAMES:
                    self.next()
                    return self.atom()
                return self.fail("Unexpected operator")
            case _:
                return self.fail("Unexpected term")

    def literal_elements(self, end: TokenType) -> _Rule[tuple[Expression, ...]]:
        self.next()
        if self.take(end):
            return ()
        elements = yield from self.comma_list()
        self.expect(end)
        return elements

    def struct(self, token: Token) -> _Rule[Expression]:
        self.next()
        if self.take(TokenType.RIGHT_CURLY):
            return StructLiteral((), token.at)
        fields: list[tuple[Expression, Expression]] = []
        while True:
            key = yield _ANY
            self.expect(TokenType.COLON)
            fields.append((key, (yield _ANY)))
            if not self.take(TokenType.COMMA):
                break
        self.expect(TokenType.RIGHT_CURLY)
        return StructLiteral(tuple(fields), token.at)

    def call(self, name: Token) -> _Rule[Expression]:
        """Reads the arguments of a call; the parenthesis has been read."""
        if self.take(TokenType.RIGHT_PAREN):
            return FunctionCall(name.text.lower(), (), name.at)
        if self.token.type is TokenType.STAR:
            if name.text.lower() != "count":
                self.fail(f"{name.text}(*) is not allowed")
            self.next()
            arguments: tuple[Expression, ...] = ()
        else:
            self.take_keyword("distinct", "all")
            arguments = yield from self.comma_list()
        self.expect(TokenType.RIGHT_PAREN)
        return FunctionCall(name.text.lower(), arguments, name.at)

    def comma_list(self) -> _Rule[tuple[Expression, ...]]:
        items = [(yield _ANY)]
        while self.take(TokenType.COMMA):
            items.append((yield _ANY))
        return tuple(items)

    def keyword_term(self, token: Token) -> _Rule[Expression]:
        match token.text:
            case "select":
                return (yield from self.select())
            case "update":
                return (yield from self.update())
            case "delete":
                return (yield from self.delete())
            case "from":
                return (yield from self.from_first())
            case "insert into":
                return (yield from self.insert())
            case "set" | "remove":
                assignments = yield from self.changes()
                return UpdateStatement((), assignments, None, "", has_alias=False, at=token.at)
            case _:
                return (yield from self.keyword_call(token))

    def keyword_call(self, token: Token) -> _Rule[Expression]:
        if token.text in _FUNCTION_KEYWORDS:
            self.next()
            if self.take(TokenType.LEFT_PAREN):
                return (yield from self.call(token))
        elif token.text == "date" and self.tokens[self.index + 1].type is TokenType.STRING:
            self.next()
            self.next()
            return DateLiteral(token.at)
        return self.fail(
            "Unexpected term"
            if token.text in ("as", "asc", "desc", "nulls")
            else "Unexpected keyword"
        )

    # --- statements

    def alias(self) -> bool:
        """Reads an alias, if there is one."""
        start = self.index
        has_no_keyword = self.token.type in _NAMES
        if has_no_keyword:
            self.next()
        for word in ("at", "by") if has_no_keyword else ("as", "at", "by"):
            if self.take_keyword(word):
                if self.token.type not in _NAMES:
                    self.fail(f"Expected identifier for {word.upper()}-alias")
                self.next()
        return self.index > start

    def where(self) -> _Rule[Expression | None]:
        return (yield _ANY) if self.take_keyword("where") else None

    def returning(self) -> str:
        if not self.take_keyword("returning"):
            return ""
        token = self.token
        if token.type is not TokenType.KEYWORD or token.text not in _RETURNED:
            self.fail("Expected ( MODIFIED | ALL ) ( NEW | OLD ) in each returning element.")
        self.next()
        self.expect(TokenType.STAR)
        return token.text

    def sources(self) -> _Rule[tuple[tuple[Expression, ...], bool]]:
        """Reads what follows FROM: the sources, and whether one has an alias."""
        sources = [(yield _ANY)]
        has_alias = self.alias()
        while True:
            if self.is_keyword(*_JOIN_WORDS):
                while self.take_keyword(*_JOIN_WORDS):
                    pass
            elif not self.take(TokenType.COMMA):
                return tuple(sources), has_alias
            sources.append((yield _ANY))
            has_alias = self.alias() or has_alias
            if self.take_keyword("on"):
                yield _ANY

    def select(self) -> _Rule[Expression]:
        at = self.next().at
        unsupported: UnsupportedClause | None = None
        if self.is_keyword("distinct"):
            unsupported = UnsupportedClause("DISTINCT", self.next().at)
        else:
            self.take_keyword("all")
        has_alias = False
        items: tuple[Expression, ...] | None
        if self.is_keyword("value"):
            unsupported = unsupported or UnsupportedClause("SELECT VALUE", self.next().at)
            items = ((yield _ANY),)
        else:
            items, has_alias = yield from self.select_list()
        if not self.take_keyword("from"):
            self.fail("Expected FROM after SELECT list")
        sources, source_alias = yield from self.sources()
        where = yield from self.where()
        order_by: tuple[OrderTerm, ...] = ()
        while self.is_keyword("group", "having", "limit", "order by"):
            clause = self.next()
            if clause.text == "order by":
                if order_by:
                    self.fail("Unexpected token after expression")
                order_by = yield from self.order_terms()
                continue
            at_clause = clause.at
            if clause.text == "group":
                self.take_keyword("partial")
                self.expect_word("by")
                yield from self.comma_list()
            else:
                at_clause = (yield _ANY).at
            unsupported = unsupported or UnsupportedClause(clause.text.upper(), at_clause)
        return SelectStatement(
            items, sources, where, order_by, has_alias or source_alias, unsupported, at
        )

    def select_list(self) -> _Rule[tuple[tuple[Expression, ...] | None, bool]]:
        items: list[Expression] = []
        has_star = has_alias = False
        while True:
            if self.take(TokenType.STAR):
                has_star = True
            else:
                items.append((yield _ANY))
                has_alias = self.alias() or has_alias
            if not self.take(TokenType.COMMA):
                break
        if has_star and items:
            self.fail(
                "Other expressions may not be present in the select list when '*' is used "
                "without dot notation."
            )
        return None if has_star else tuple(items), has_alias

    def order_terms(self) -> _Rule[tuple[OrderTerm, ...]]:
        terms = []
        while True:
            expression = yield _ANY
            descending = self.take_keyword("desc")
            if not descending:
                self.take_keyword("asc")
            terms.append(OrderTerm(expression, descending))
            if not self.take(TokenType.COMMA):
                return tuple(terms)

    def changes(self) -> _Rule[tuple[Assignment, ...]]:
        """Reads SET and REMOVE clauses, at least one."""
        if not self.is_keyword("set", "remove"):
            self.fail("Expected data manipulation")
        assignments: list[Assignment] = []
        while self.is_keyword("set", "remove"):
            if self.next().text == "remove":
                assignments.append(Assignment((yield from self.simple_path()), None))
                continue
            while True:
                target = yield from self.simple_path()
                if self.token.text != "=" or self.token.type is not TokenType.OPERATOR:
                    self.fail("Expected '='")
                self.next()
                assignments.append(Assignment(target, (yield _ANY)))
                if not self.take(TokenType.COMMA):
                    break
        return tuple(assignments)

    def update(self) -> _Rule[Expression]:
        at = self.next().at
        target = yield from self.simple_path()
        has_alias = self.alias()
        assignments = yield from self.changes()
        where = yield from self.where()
        return UpdateStatement((target,), assignments, where, self.returning(), has_alias, at)

    def from_first(self) -> _Rule[Expression]:
        at = self.next().at
        sources, has_alias = yield from self.sources()
        where = yield from self.where()
        assignments = yield from self.changes()
        return UpdateStatement(sources, assignments, where, self.returning(), has_alias, at)

    def insert(self) -> _Rule[Expression]:
        at = self.next().at
        target = yield from self.simple_path()
        is_bag = not self.take_keyword("value")
        value = yield _ANY
        return InsertStatement(target, value, is_bag, self.returning(), at)

    def delete(self) -> _Rule[Expression]:
        at = self.next().at
        if not self.take_keyword("from"):
            self.fail("Expected FROM after DELETE")
        target = yield from self.simple_path()
        has_alias = self.alias()
        where = yield from self.where()
        return DeleteStatement(target, where, self.returning(), has_alias, at)


class _PlainParser(_Parser):
    """Takes no aliases and one table, as the service does. Otherwise a misspelled keyword passes for an alias."""

    def alias(self) -> bool:
        return False

    def sources(self) -> _Rule[tuple[tuple[Expression, ...], bool]]:
        return ((yield from self.simple_path()),), False


def stop_of(text: str) -> int | None:
    """Return the index of the token at which a statement cannot go on, or None if it is read to its end.

    Raises:
        ValidationError: The text cannot be cut into tokens.
    """
    parser = _PlainParser(text)
    try:
        parser.statement()
    except ValidationError:
        return parser.index
    return None


def _parse(text: str) -> Expression:
    return _Parser(text).statement()


_remembered = lru_cache(STATEMENTS_REMEMBERED_MAX)(_parse)


def parse_statement(text: str) -> Expression:
    """Parse a statement.

    Args:
        text: At most 8192 characters.

    Returns:
        The tree, which may be an expression that is no statement.

    Raises:
        ValidationError: It is not well formed.
    """
    return _remembered(text) if len(text) <= REMEMBERED_LENGTH_MAX else _parse(text)
