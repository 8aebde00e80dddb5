"""Reads the `resources` of a `serverless.yml`, and the variables of the Serverless Framework in them."""

import os.path
import re
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from cli.templates.contents import Note, Resource
from cli.templates.dotenv import Dotenv
from cli.templates.errors import SeedError
from cli.templates.inputs import Cycle, joined
from cli.templates.places import Placed, Start, line_of
from cli.templates.properties import stray_parts
from cli.templates.stacks import SECTIONS, Deployment, Stack
from cli.templates.values import Unusable, Value, kind_of, text_of

STAGE: Final = "dev"
"""The framework's default stage."""

# `${AWS::Region}` and `${Name}` belong to Fn::Sub.
_START: Final = re.compile(r"(?<!\\)\$\{(?=[a-z][A-Za-z0-9.]*(?:\(|:(?!:)))")
_TOKEN: Final = re.compile(r"""\$\{|'[^']*'|"[^"]*"|[(),}]""")
_SOURCE: Final = re.compile(r"([a-z][A-Za-z0-9.]*)(?:\((.*)\))?\s*(?::(.*))?", re.DOTALL)
_LITERAL: Final = re.compile(r"true|false|-?[0-9.]+")
_ASKS_FOR_STAGE: Final = re.compile(r"\b(opt|sls|param):stage\b")
_SECTIONS: Final = ("Parameters", "Mappings", "Conditions", "Resources")


def is_service(value: Any) -> bool:
    """Whether a document is the configuration of a service, or its `resources` alone."""
    match value:
        case {"service": _, "provider": dict() | str()} | {"service": _, "resources": _}:
            return True
        case {"resources": {"Resources": _}}:
            return True
        case _:
            return False


def add_service(service: dict[str, Any], file: Path, deployment: Deployment) -> None:
    """Add the tables of a service. Raises `SeedError`."""
    variables = _Variables(service, file, deployment)
    deployment.inputs.known.update(("stage", "region"))
    root = Value(service, Start(file), variables.expand)
    resources = root["resources"]
    template: dict[str, Any] = {}
    # The framework's own sections begin in lower case, and `custom` may hold anything.
    own = [name for name in service if name[:1].islower() and name != "extensions"]
    deployment.contents.slip_reasons += stray_parts(file, "", service, own)
    for part in resources.elements() if isinstance(resources.get(), list) else [resources]:
        deployment.contents.slip_reasons += stray_parts(
            file, "resources", part.get(), (*SECTIONS, "extensions")
        )
        for name in _SECTIONS:
            template[name] = part[name].get(partial(variables.merge, template.get(name)))
        extensions = partial(variables.merge, template["Resources"])
        template["Resources"] = part["extensions"].get(extensions)
    listed = root["provider"]["stackParameters"].elements() if template.get("Parameters") else []
    passed = {each["ParameterKey"].text(): each["ParameterValue"] for each in listed}
    deployment = replace(
        deployment,
        expand=variables.expand,
        pseudo=variables.pseudo_parameter,
        passed={it: passed[it] for it in passed if it not in deployment.inputs.parameters},
    )
    Stack(template, file, deployment).add_tables()
    # The plugin Lift makes tables outside `resources`.
    constructs = service.get("constructs")
    for name, construct in constructs.items() if isinstance(constructs, dict) else ():
        if isinstance(construct, dict) and "dynamodb" in str(construct.get("type")):
            place = f"{line_of(constructs, name, file)} constructs.{name}"
            deployment.contents.warn(f"{place}: skipped: plugins are not run")
    if deployment.inputs.is_strict:
        _note_functions(root["functions"], deployment)


def _note_functions(functions: Value, deployment: Deployment) -> None:
    """Add a service's functions to the resources that make no table. They stand outside its template."""
    try:
        parts = functions.elements() if isinstance(functions.get(), list) else [functions]
        names = [name for part in parts for name in part.members()]
    except SeedError:
        names = ["all"]
    nothing = functions.child(None, "")
    deployment.contents.resources += [
        Resource(name, "functions of the service", nothing, str, nothing) for name in names
    ]


class _Variables:
    """The variables of one service. Methods raise `Unusable`."""

    def __init__(self, service: dict[str, Any], file: Path, deployment: Deployment) -> None:
        self._service = service
        self._folder = file.parent
        self._inputs = deployment.inputs
        self._files = deployment.files
        self._warn = deployment.contents.warn
        self._file_name = file
        self._dotenv = Dotenv(service, file.parent, deployment.files, deployment.inputs.environment)
        self._included: dict[Path, Any] = {}
        self._is_choosing_stage = False

    def pseudo_parameter(self, name: str) -> str | None:
        """The value that the service gives one of CloudFormation's pseudo parameters, if any."""
        if name == "AWS::Region":
            return self._region()
        if name == "AWS::StackName":
            own = self._own("provider.stackName")
            return text_of(own or f"{text_of(self._own('service'))}-{self._stage()}")
        return None

    def merge(self, first: Any, second: Any) -> Any:
        """Merge two parts of `resources`. The second takes precedence."""
        if first is None or second is None:
            return second if first is None else first
        first, second = self.expand(first), self.expand(second)
        if not isinstance(first, dict) or not isinstance(second, dict):
            return second
        both = first | {name: self.merge(first.get(name), each) for name, each in second.items()}
        return Placed(both, first.place) if isinstance(first, Placed) else both

    def expand(self, raw: Any) -> Any:
        """A value with its variables replaced. The members of an object or list stay as they are."""
        try:
            return self._expand(raw)
        except Cycle as cycle:
            # The framework refuses such a file too, unless it is given the stage.
            if _ASKS_FOR_STAGE.search(str(cycle)) and "stage" not in self._inputs.parameters:
                raise Unusable(f"{cycle}: give {self._inputs.flag} stage=VALUE") from None
            raise

    def _expand(self, raw: Any) -> Any:
        self._inputs.count_step()
        if not isinstance(raw, str):
            return raw
        parts, end = [], 0
        while found := _START.search(raw, end):
            parts.append(raw[end : found.start()])
            sources, end = _sources(raw, found.end())
            variable = raw[found.start() : end]
            with self._inputs.evaluating((self, self._is_choosing_stage), variable):
                value = self._first_value(sources, variable)
            if (found.start(), end) == (0, len(raw)):
                return value
            parts.append(text_of(value))
        return joined([*parts, raw[end:]]) if parts else raw

    def _first_value(self, sources: list[str], variable: str) -> Any:
        default = sources[1].strip("'\"") if len(sources) > 1 else None
        for source in sources:
            if source == "null":
                return None
            if (value := self._value(source, default)) is not None:
                return value
            self._inputs.fallbacks.add(f"${{{source}}} has no value")
        kind, _, address = sources[0].partition(":")
        problem = f"{variable} has no value"
        if kind == "self" or kind.startswith("file("):
            raise Unusable(problem)
        if kind == "env" and (unread := self._unread(address.strip())):
            problem += f", since {unread}"
        name = address if kind in ("opt", "param") else sources[0]
        return self._inputs.require(text_of(self.expand(name)), problem)

    def _value(self, source: str, default: str | None) -> Any:
        if source[:1] in ("'", '"'):
            return self.expand(source[1:-1])
        if source.startswith("${"):
            return self.expand(source)
        if _LITERAL.fullmatch(source):
            return source
        if not (found := _SOURCE.fullmatch(source)):
            raise Unusable(f"{source!r} is neither a variable nor a text in quotes")
        argument, address = (
            text_of(self.expand((each or "").strip().strip("'\""))) for each in found.groups()[1:]
        )
        match found[1], address:
            case "self", _:
                return self._own(address)
            case "file", _:
                return self._below(self._file(argument), address)
            case "opt", _:
                return self._inputs.given(address, default)
            case "param", _:
                return self._parameter(address)
            case "sls", "stage":
                return self._stage()
            case "aws", "region":
                return self._region()
            case "aws", "accountId":
                return self._inputs.given("AWS::AccountId") or self._inputs.account_id
            case "strToBool", _:
                return {"0": "false", "1": "true"}.get(argument, argument.lower())
            case "env", _:
                name = text_of(self.expand(source))
                is_open = name not in self._inputs.parameters
                return self._inputs.given(
                    name, default, self._environment(address, default) if is_open else None
                )
            case _:
                return self._stored_elsewhere(text_of(self.expand(source)), default)

    def _stored_elsewhere(self, name: str, default: str | None) -> str | None:
        """The flag's value for a variable such as `ssm:/name`."""
        # The fallback counts only where AWS has no value, which nobody here knows.
        problem = f"${{{name}}} is not stored in the files"
        if self._inputs.is_strict:
            return self._inputs.require(name, problem)
        if (value := self._inputs.given(name, default)) is None and default is not None:
            way = f"give {self._inputs.flag} {name}=VALUE"
            self._warn(f"{self._file_name}: {problem}, so its fallback is taken: {way}")
        return value

    def _own(self, address: str) -> Any:
        value = self._below(self._service, address)
        if address == "service" and isinstance(value, dict):
            return self.expand(value.get("name"))
        if value is None:
            return {"provider.stage": STAGE, "provider.region": self._inputs.region}.get(address)
        return value

    def _below(self, raw: Any, address: str) -> Any:
        value = self.expand(raw)
        for name in filter(None, address.split(".")):
            if isinstance(value, list):
                value = {str(at): each for at, each in enumerate(value)}
            value = self.expand(value.get(name)) if isinstance(value, dict) else None
        return value

    def _stage(self) -> str:
        if given := self._inputs.given("stage"):
            return given
        was_choosing, self._is_choosing_stage = self._is_choosing_stage, True
        try:
            return text_of(self._own("provider.stage"))
        finally:
            self._is_choosing_stage = was_choosing

    def _region(self) -> str:
        return self._inputs.given("region") or text_of(self._own("provider.region"))

    def _parameter(self, name: str) -> Any:
        value = self._inputs.given(name)
        if value is not None:
            return value
        # While the stage is chosen, no stage's own parameters count.
        for stage in ("default",) if self._is_choosing_stage else (self._stage(), "default"):
            for address in (f"stages.{stage}.params.{name}", f"params.{stage}.{name}"):
                if (value := self._own(address)) is not None:
                    return value
            self._inputs.fallbacks.add(f"the stage {stage} has no parameter {name}")
        return value

    def _environment(self, name: str, default: str | None) -> str | None:
        if name in self._inputs.environment:
            return self._inputs.environment[name]
        flag = self._inputs.flag
        if (found := self._dotenv.find(name, self._stage_of_dotenv)) is None:
            if default is not None and (unread := self._unread(name)):
                way = f"give {flag} env:{name}=VALUE"
                self._warn(
                    f"{self._file_name}: ${{env:{name}}} takes its fallback, since {unread}: {way}"
                )
            return None
        file, value = found
        if default not in (None, value):
            if self._is_choosing_stage:
                problem = "is taken for the stage, but the framework chooses that before it reads the file"
                self._warn(f"{file}: {name} {problem}: give {flag} stage=VALUE")
            elif self._dotenv.is_assumed:
                self._warn(Note(f"{file}: {name} is taken, as from version 4 of the framework on"))
        return value

    def _unread(self, name: str) -> str | None:
        return self._dotenv.why_unread(name, self._stage_of_dotenv)

    def _stage_of_dotenv(self) -> str | None:
        return None if self._is_choosing_stage else self._stage()

    def _file(self, name: str) -> Any:
        """What a file holds; None if there is no such file."""
        file = self._folder / name.replace("\\", "/")
        if file.suffix in (".js", ".cjs", ".mjs", ".ts"):
            raise Unusable(f"{name} is a program, which is not run: seed from `serverless print`")
        if file not in self._included and os.path.isfile(file):
            is_data = file.suffix.lower() in (".json", ".yml", ".yaml")
            self._included[file] = (self._files.include if is_data else self._files.text)(file)
        return self._included.get(file)


def _sources(text: str, start: int) -> tuple[list[str], int]:
    """The alternatives of the variable whose content begins at `start`, and where it ends."""
    sources, depth = [], 0
    for token in _TOKEN.finditer(text, start):
        if token[0] in ("${", "("):
            depth += 1
        elif token[0] in (")", "}") and depth:
            depth -= 1
        elif token[0] in (",", "}") and not depth:
            sources.append(text[start : token.start()].strip())
            start = token.end()
            if token[0] == "}":
                return sources, start
    raise Unusable(f"a variable lacks its closing brace in {kind_of(text)}")
