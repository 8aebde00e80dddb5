"""Conditions as operands of conditions: `bt = attribute_exists(n)`, `attribute_type(contains(s, 'x'), 'BOOL')`.

Statements take functions that give a truth wherever an operand may stand, and treat them as the booleans that
they are there. Expressions, which is what storage nodes know, do not. So such a condition is checked as it is
written, then written without them: `bt = f` as `(f AND bt = true) OR (NOT f AND bt = false)`.

Source: answers of the service, published by the authors of dynoxide (November 2026).
"""

from typing import Final

from datamodel.errors import ValidationError
from datamodel.expressions.parser import CONDITION_FUNCTIONS
from datamodel.expressions.syntax_tree import (
    And,
    Between,
    Comparison,
    ConditionTree,
    Function,
    In,
    Literal,
    Not,
    Operand,
    Or,
    Path,
)
from datamodel.limits import EXPRESSION_OPERATORS_MAX
from datamodel.partiql.operands import TOO_MANY_OPERATORS

_TRUE: Final = Literal({"BOOL": True})
_FALSE: Final = Literal({"BOOL": False})
ALWAYS: Final = Comparison("=", _TRUE, _TRUE)
_NEVER: Final = Comparison("=", _TRUE, _FALSE)


def is_plain(tree: ConditionTree) -> bool:
    """Whether a condition has no conditions as operands, so that it can be written as an expression."""
    match tree:
        case And() | Or():
            return all(is_plain(term) for term in tree.terms)
        case Not():
            return is_plain(tree.term)
        case Function():
            return tree.name in CONDITION_FUNCTIONS and _has_plain_operands(*tree.arguments)
        case Comparison():
            return _has_plain_operands(tree.left, tree.right)
        case Between():
            return _has_plain_operands(tree.operand, tree.low, tree.high)
        case In():
            return _has_plain_operands(tree.operand, *tree.candidates)


def _has_plain_operands(*operands: Operand) -> bool:
    return bool(operands) and not any(
        isinstance(operand, Function)
        and (_is_truth(operand) or not _has_plain_operands(*operand.arguments))
        for operand in operands
    )


def _is_truth(operand: Operand) -> bool:
    return isinstance(operand, Function) and operand.name in CONDITION_FUNCTIONS


def plain(tree: ConditionTree) -> ConditionTree:
    """Return the equivalent of a checked condition, without conditions as operands.

    Raises:
        ValidationError: There are too many operators, written out.
    """
    return _Rewriter().condition(tree)


class _Rewriter:
    """Rewrites conditions so that no operand is a condition.

    A nested boolean operand is written twice, so the size of the result is counted instead of built on trial.
    """

    def __init__(self) -> None:
        self._sizes: dict[int, int] = {}
        self._kept: list[
            ConditionTree
        ] = []  # keeps trees alive: an id is unique only while its object lives

    def _made(self, tree: ConditionTree, *parts: ConditionTree) -> ConditionTree:
        size = 1 + sum(self._sizes.get(id(part), 1) for part in parts)
        if size > EXPRESSION_OPERATORS_MAX:
            raise ValidationError(TOO_MANY_OPERATORS)
        self._sizes[id(tree)] = size
        self._kept.append(tree)
        return tree

    def condition(self, tree: ConditionTree) -> ConditionTree:
        """Rewrite a condition and everything in it."""
        match tree:
            case And() | Or():
                terms = tuple([self.condition(term) for term in tree.terms])
                return self._made(And(terms) if isinstance(tree, And) else Or(terms), *terms)
            case Not():
                return self._not(self.condition(tree.term))
            case Function():
                return self._function(tree)
            case Comparison(operator="=" | "<>"):
                if not (_is_truth(tree.left) or _is_truth(tree.right)):
                    return tree
                same = self._equal(tree.left, tree.right)
                return same if tree.operator == "=" else self._not(same)
            case In():
                if not any(map(_is_truth, (tree.operand, *tree.candidates))):
                    return tree
                terms = tuple([self._equal(tree.operand, each) for each in tree.candidates])
                return terms[0] if len(terms) == 1 else self._made(Or(terms), *terms)
            case _:
                return tree  # ordering comparisons take no boolean operand

    def _not(self, tree: ConditionTree) -> ConditionTree:
        return self._made(Not(tree), tree)

    def _choice(
        self, truth: ConditionTree, if_true: ConditionTree, if_false: ConditionTree
    ) -> ConditionTree:
        opposite = self._not(truth)
        one = self._made(And((truth, if_true)), truth, if_true)
        other = self._made(And((opposite, if_false)), opposite, if_false)
        return self._made(Or((one, other)), one, other)

    def _equal(self, one: Operand, other: Operand) -> ConditionTree:
        if not _is_truth(one):
            one, other = other, one
        if not isinstance(one, Function) or not _is_truth(one):
            return Comparison("=", one, other)
        truth = self._function(one)
        match other:
            case Literal():
                if "BOOL" not in other.value:
                    return _NEVER
                return truth if other.value["BOOL"] else self._not(truth)
            case Function() if _is_truth(other):
                second = self._function(other)
                return self._choice(truth, second, self._not(second))
            case Path():
                # An equality would be taken for a key condition with a value of the wrong type.
                is_true, is_false = (Not(Comparison("<>", other, each)) for each in (_TRUE, _FALSE))
                return self._choice(truth, is_true, is_false)
            case _:  # a size
                return _NEVER

    def _function(self, function: Function) -> ConditionTree:
        name, arguments = function.name, function.arguments
        if not any(map(_is_truth, arguments)):
            return function
        if name == "attribute_type":
            return ALWAYS if arguments[1] == Literal({"S": "BOOL"}) else _NEVER
        container, member = (
            arguments  # `contains` is the only other function with a boolean operand
        )
        if _is_truth(container) or not isinstance(member, Function):
            return _NEVER
        is_true, is_false = (Function(name, (container, each)) for each in (_TRUE, _FALSE))
        return self._choice(self._function(member), is_true, is_false)
