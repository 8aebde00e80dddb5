"""Evaluates CloudFormation's intrinsic functions and conditions. Pure."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final

from cli.templates.inputs import Inputs, joined
from cli.templates.values import Unquoted, Unusable, boolean_of, is_near, kind_of, text_of

_PLACEHOLDER: Final = re.compile(r"\$\{([^{}]*)\}")
_DYNAMIC_REFERENCE: Final = re.compile(r"\{\{(resolve:[^{}]*)\}\}")


class Functions(ABC):
    """The functions of one template. Methods raise `Unusable`."""

    def __init__(self, inputs: Inputs, expand: Callable[[Any], Any]) -> None:
        """Create it. `expand` replaces the variables that a tool fills in before CloudFormation sees a value."""
        self._inputs = inputs
        self._expand = expand

    @abstractmethod
    def reference(self, name: str) -> Any:
        """The result of Ref for a name, or of Fn::GetAtt for `RESOURCE.ATTRIBUTE`."""

    @abstractmethod
    def imported(self, name: str) -> Any:
        """The result of Fn::ImportValue."""

    @abstractmethod
    def section(self, name: str) -> dict[str, Any]:
        """A section of the template, such as Mappings, with its members not evaluated."""

    def evaluate(self, raw: Any) -> Any:
        """The result of a function, or else the value itself. Members are not evaluated. AWS::NoValue is None."""
        self._inputs.count_step()
        value = self._expand(raw)
        if isinstance(value, dict) and len(value) == 1:
            ((name, argument),) = value.items()
            if name == "Ref" or name.startswith("Fn::"):
                return self._call(name, self.evaluate(argument))
        if isinstance(value, dict) and "Fn::Transform" in value:
            raise Unusable("Fn::Transform runs only at AWS")
        if isinstance(value, str) and "{{resolve:" in value:
            return _DYNAMIC_REFERENCE.sub(
                lambda found: self._inputs.require(found[1], f"{found[0]} is stored at AWS"), value
            )
        return value

    def _text(self, raw: Any) -> str:
        return text_of(self.evaluate(raw))

    def _list(self, raw: Any) -> list[Any]:
        if not isinstance(value := self.evaluate(raw), list):
            raise Unusable(f"expected a list, found {kind_of(value)}")
        return value

    def _follow(self, name: str) -> Any:
        with self._inputs.evaluating(self, name):
            return self.reference(name)

    def _call(self, function: str, argument: Any) -> Any:
        match function, argument:
            case "Ref" | "Fn::GetAtt", str():
                return self._follow(argument)
            case "Fn::GetAtt", [_, _, *_]:
                return self._follow(".".join(map(self._text, argument)))
            case "Fn::ImportValue", str():
                return self.imported(argument)
            case ("Fn::Sub", str(text)) | ("Fn::Sub", [str(text)]):
                return self._substitute(self._text(text), {})
            case "Fn::Sub", [text, dict(variables)]:
                return self._substitute(self._text(text), variables)
            case "Fn::Join", [separator, parts]:
                values = map(self.evaluate, self._list(parts))
                texts = (text_of(each) for each in values if each is not None)
                return joined(texts, self._text(separator))
            case "Fn::Split", [separator, text] if self._text(separator):
                return self._text(text).split(self._text(separator))
            case "Fn::Select", [index, options]:
                by_index = {str(at): each for at, each in enumerate(self._list(options))}
                if (at := self._text(index)) not in by_index:
                    raise Unusable(f"Fn::Select finds no element {at} among {len(by_index)}")
                return self.evaluate(by_index[at])
            case "Fn::If", [condition, then, otherwise]:
                return self.evaluate(then if self.holds(self._text(condition)) else otherwise)
            case "Fn::FindInMap", [_, _, _] | [_, _, _, {"DefaultValue": _}]:
                return self._find_in_map(argument)
            case "Fn::Length", list():
                return len(argument)
            case "Fn::Equals", [left, right]:
                return self._compare(self.evaluate(left), self.evaluate(right))
            case "Fn::Not", [operand]:
                return not self._truth(operand)
            case "Fn::And", list():
                return not self._any_is(False, argument)
            case "Fn::Or", list():
                return self._any_is(True, argument)
            case _:
                raise Unusable(f"cannot evaluate {function} of {kind_of(argument)}")

    def _compare(self, left: Any, right: Any) -> bool:
        is_equal, texts = _are_equal(left, right), (text_of(left), text_of(right))
        if not is_equal and is_near(*texts, 0.75):
            self._inputs.fallbacks.add(f"{texts[0]!r} is not quite {texts[1]!r}")
        return is_equal

    def _substitute(self, text: str, variables: dict[str, Any]) -> str:
        def value(name: str) -> str:
            if name.startswith("!"):
                return f"${{{name[1:]}}}"
            name = name.strip()
            return self._text(variables.get(name, {"Ref": name}))

        parts = _PLACEHOLDER.split(text)
        return joined(value(part) if at % 2 else part for at, part in enumerate(parts))

    def _find_in_map(self, argument: list[Any]) -> Any:
        keys = [self._text(each) for each in argument[:3]]
        value: Any = self.section("Mappings")
        for key in keys:
            if not isinstance(value, dict) or key not in value:
                problem = f"Mappings has no {' / '.join(keys)}"
                if len(argument) > 3:
                    self._inputs.fallbacks.add(problem)
                    return self.evaluate(argument[3]["DefaultValue"])
                raise Unusable(problem)
            value = self.evaluate(value[key])
        return value

    def holds(self, condition: str) -> bool:
        """Whether a condition of the template is true."""
        conditions = self.section("Conditions")
        if condition not in conditions:
            raise Unusable(f"the template has no condition {condition!r}")
        with self._inputs.evaluating(self, f"the condition {condition}"):
            return self._truth(conditions[condition])

    def _truth(self, raw: Any) -> bool:
        value = self.evaluate(raw)
        if isinstance(value, dict) and value.keys() == {"Condition"}:
            return self.holds(self._text(value["Condition"]))
        if (truth := boolean_of(value)) is None:
            raise Unusable(f"expected a condition, found {kind_of(value)}")
        return truth

    def _any_is(self, wanted: bool, operands: list[Any]) -> bool:
        """Whether any operand is `wanted`. One that cannot be evaluated matters only if no other decides."""
        failure = None
        for operand in operands:
            try:
                if self._truth(operand) == wanted:
                    return True
            except Unusable as error:
                failure = failure or error
        if failure is not None:
            raise failure
        return False


def _are_equal(left: Any, right: Any) -> bool:
    """Compares as text, except that CloudFormation reads an unquoted `yes` or `True` as `true`."""
    if any(isinstance(each, Unquoted) and boolean_of(each) is not None for each in (left, right)):
        return boolean_of(left) == boolean_of(right)
    return text_of(left) == text_of(right)
