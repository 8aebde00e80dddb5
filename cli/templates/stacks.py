"""Finds the tables of a template and of its nested stacks, and resolves the names that they refer to."""

import os.path
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from cli.templates import tables
from cli.templates.contents import Contents, Note, Resource, Table
from cli.templates.errors import SeedError
from cli.templates.files import Files
from cli.templates.functions import Functions
from cli.templates.inputs import Inputs
from cli.templates.places import Start, line_of
from cli.templates.properties import NOT_FOLLOWED, is_mistyped, oddities, stray_parts
from cli.templates.values import Unusable, Value, kind_of, text_of
from datamodel.wording import some
from runtime import system

NESTING_MAX: Final = 10
"""Maximum depth of nested stacks. It stops a template that includes itself."""
STACK_NAME: Final = "local"
"""AWS::StackName of a template that does not say it."""
SECTIONS: Final = (
    *("Description", "Metadata", "Transform", "Globals", "Parameters", "Rules", "Mappings"),
    *("Conditions", "Resources", "Outputs"),
)

_NESTED: Final = {
    "AWS::CloudFormation::Stack": "TemplateURL",
    "AWS::Serverless::Application": "Location",
}
_KEY: Final = "AWS::KMS::Key"
_ALIAS: Final = "AWS::KMS::Alias"
_SCALABLE_TARGET: Final = "AWS::ApplicationAutoScaling::ScalableTarget"
_KNOWN_TRANSFORMS: Final = ("AWS::Serverless-2016-10-31", "AWS::LanguageExtensions")
_PSEUDO_PARAMETERS: Final = tuple(
    f"AWS::{name}"
    for name in ("AccountId", "NoValue", "Partition", "Region", "StackName", "URLSuffix")
)
_CDK_HASH: Final = re.compile(r"[0-9A-F]{8}$")
_FOREIGN_VARIABLE: Final = re.compile(r"\$\{(self|opt|sls|env|param|file)[:(]")


def is_template(value: Any) -> bool:
    """Whether a document is a template of CloudFormation or SAM."""
    match value:
        case {"AWSTemplateFormatVersion": _}:
            return True
        case {"Resources": []}:
            return True
        case {"Resources": dict(resources)}:
            return any(
                name.startswith("Fn::")
                or (isinstance(each, dict) and "::" in str(each.get("Type")))
                for name, each in resources.items()
            )
        case _:
            return False


@dataclass(frozen=True, slots=True)
class Deployment:
    """Where a template is deployed.

    Attributes:
        inputs: From the user.
        files: Reads nested templates.
        contents: Gets the tables and the warnings.
        name: Tells the stack from others of the seed; empty for one that has a file of its own.
        path: What stands before the logical IDs in `Resource.name`.
        pseudo: Gives the value of a pseudo parameter, if the files have one.
        expand: Replaces the variables of the Serverless Framework.
        passed: The parameters that the parent stack passes.
        declared_above: The parameters that the stacks above it declare. The flag means those, and not its own.
        depth: How many stacks are above it.
        stacks: All stacks that are deployed together, and so can import from one another.
        passed_over: Gets a description of each resource that makes no table.
    """

    inputs: Inputs
    files: Files
    contents: Contents
    name: str = ""
    path: str = ""
    pseudo: Callable[[str], str | None] = lambda _: None
    expand: Callable[[Any], Any] = lambda raw: raw
    passed: Mapping[str, Value] = field(default_factory=dict)
    declared_above: frozenset[str] = frozenset()
    depth: int = 0
    stacks: list["Stack"] = field(default_factory=list)
    passed_over: set[str] = field(default_factory=set)

    def why_no_table(self) -> str:
        """Say what the templates have instead of a table."""
        if not self.passed_over:
            return "it has no Resources"
        return f"it has only {some(self.passed_over)}"


class Stack(Functions):
    """One template with its parameters."""

    def __init__(self, template: Any, file: Path, deployment: Deployment) -> None:
        super().__init__(deployment.inputs, deployment.expand)
        self._file = file
        self._deployment = deployment
        self._root = Value(template, Start(file), self.evaluate)
        self._template = template
        self._resources: dict[str, Any] | None = None
        self._nested: dict[str, Stack | None] = {}
        self._named_after_it: dict[str, str] = {}
        deployment.stacks.append(self)

    def add_tables(self) -> None:
        """Add the tables of this stack and of those in it to the contents. Raises `SeedError`."""
        self._inputs.known.update(self._root.get(lambda _: self.section("Parameters")))
        self._inputs.known.update(_PSEUDO_PARAMETERS)
        passed_over = self._deployment.passed_over
        self._deployment.contents.stacks.append(self._stack_name)
        self._note_macros()
        slip_reasons = self._deployment.contents.slip_reasons
        slip_reasons += self._slip_reasons()
        for name, raw in self._root.get(lambda _: self._all_resources()).items():
            resource = self._resource(name)
            try:
                kind = resource["Type"].text()
            except SeedError as error:
                self._warn(f"{error}; the resource is skipped")
                slip_reasons += stray_parts(
                    line_of(self.section("Resources"), name, self._file), "Resources", {name: raw}
                )
                passed_over.add(f"{name} (its Type cannot be read)")
                self._note(name, "", resource)
                continue
            if kind not in (*tables.TABLE_TYPES, *_NESTED):
                passed_over.add(kind)
                self._note(name, kind, resource)
                if is_mistyped(kind):
                    slip_reasons.append(f"{resource.place}: skipped: {kind} is no known type")
                elif re.search(r"dynamo.*table$", kind, re.I):
                    self._warn(f"{resource.place}: skipped: {kind} is no known type of table")
            elif not is_created(resource):
                passed_over.add(f"{name} (its Condition is false)")
                self._note(name, kind, resource)
            elif kind in tables.TABLE_TYPES:
                self._deployment.contents.tables.append(self._table(name, kind))
            else:
                passed_over.add(kind)
                if (nested := self._nested_stack(name)) is not None:
                    nested.add_tables()
                else:
                    self._note(name, "", resource)

    def _slip_reasons(self) -> Iterator[str]:
        """Yield what CloudFormation would refuse outside the resources, and may have been meant for a table."""
        yield from stray_parts(self._file, "", self._template, SECTIONS)
        if isinstance(shared := self._template.get("Globals"), dict):
            yield from stray_parts(self._file, "Globals", shared, ["SimpleTable"])
            if isinstance(simple := shared.get("SimpleTable"), dict):
                for name in sorted(simple.keys() - {"SSESpecification"}):
                    yield f"{line_of(simple, name, self._file)} Globals.SimpleTable: {name} has no effect here"
        for name, passed in self._deployment.passed.items():
            if name not in self.section("Parameters"):
                yield f"{passed.place}: {self._file.name} has no such parameter"

    def _described(self, name: str, kind: str, value: Value) -> Resource:
        shared = self._root.child(None, "Globals")
        if kind == tables.SIMPLE_TABLE:
            shared = self._root.child(self._template.get("Globals"), "Globals")["SimpleTable"]
        return Resource(
            self._deployment.path + name, kind, value, self._stack_name, shared, self._file
        )

    def _note(self, name: str, kind: str, value: Value) -> None:
        self._deployment.contents.resources.append(self._described(name, kind, value))

    def _note_macros(self) -> None:
        """Note each macro of the template as a resource that cannot be read: at AWS it may add or change any."""
        named = self._template.get("Transform") or []
        for macro in named if isinstance(named, list) else [named]:
            if macro not in _KNOWN_TRANSFORMS:
                self._note(f"Transform {macro}", "", self._root.child(None, "Transform"))
                # AWS's own transforms add no tables, but for the one that includes a file.
                if not self._inputs.is_strict and not str(macro).startswith("AWS::"):
                    place = f"{line_of(self._template, 'Transform', self._file)} Transform"
                    self._warn(f"{place}: {macro} is not run, and may add or change tables")

    def _stack_name(self) -> str:
        name = "AWS::StackName"
        found = self._root.get(lambda _: self._inputs.given(name) or self._deployment.pseudo(name))
        return str(found or "")

    def _warn(self, warning: str) -> None:
        self._deployment.contents.warn(warning)

    def section(self, name: str) -> dict[str, Any]:
        """See `Functions`."""
        found = self._expand(self._template.get(name)) or {}
        if not isinstance(found, dict):
            raise Unusable(f"{name} must be an object, not {kind_of(found)}")
        return found

    def _all_resources(self) -> dict[str, Any]:
        if self._resources is None:
            self._resources = dict(self._unrolled(self.section("Resources")))
        return self._resources

    def _unrolled(self, resources: dict[str, Any]) -> Iterator[tuple[str, Any]]:
        """The resources, with those of each Fn::ForEach."""
        for name, raw in resources.items():
            match raw:
                case [str(variable), values, dict(body)] if name.startswith("Fn::ForEach::"):
                    for value in map(self._text, self._list(values)):
                        yield from self._unrolled(self._with_variable(body, variable, value))
                case _ if name.startswith("Fn::"):
                    line = line_of(resources, name, self._file)
                    self._warn(f"{line} Resources: skipped: cannot evaluate {name}")
                    self._note(name, "", self._root.child(None, "Resources"))
                case _:
                    yield name, raw

    def _with_variable(self, raw: Any, variable: str, value: str) -> Any:
        self._inputs.count_step()
        if raw == {"Ref": variable}:
            return value
        if isinstance(raw, list):
            return [self._with_variable(each, variable, value) for each in raw]
        if isinstance(raw, dict):
            pairs = (self._with_variable(list(pair), variable, value) for pair in raw.items())
            return dict(pairs)
        if isinstance(raw, str) and f"{{{variable}}}" in raw:
            letters = re.sub(r"[^A-Za-z0-9]", "", value)
            return raw.replace(f"${{{variable}}}", value).replace(f"&{{{variable}}}", letters)
        return raw

    def _resource(self, name: str) -> Value:
        return self._root.child(self._all_resources()[name], f"Resources.{name}")

    def _table(self, name: str, kind: str) -> Table:
        resource = self._resource(name)
        resource.check_spelling(("Properties", "Condition"))
        properties = resource["Properties"]
        if misplaced := resource.members().keys() & {"TableName", "KeySchema", "PrimaryKey"}:
            first = min(misplaced)
            raise SeedError(resource.place_of(first), f"{first} belongs under Properties")
        region = resource.child({"Ref": "AWS::Region"}, "")
        described = self._described(name, kind, resource)

        def warn(text: str) -> None:
            # On a cluster, `protection.py` demands consent for each of these.
            if not self._inputs.is_strict:
                self._warn(Note(text))

        request = tables.creation(kind, properties, region, warn)
        try:
            key = tables.kms_key(described, region, self._inputs)
        except SeedError as error:
            warn(f"{error}; the table gets the AWS managed key")
            key = tables.MANAGED_KEY
        if key:
            request["SSESpecification"] = tables.encryption(key)
        if not self._inputs.is_strict:  # `quorate apply` judges them by what its plan removes
            self._warn_of_oddities(kind, resource)
        if properties["TableName"].get() is None:
            long_name: str | None = f"{self._own_name()}-{name}"
        elif long_name := self._nested_name(name, is_earlier=False):
            self._named_after_it[self._identity(name)] = long_name
        return Table(
            resource.place,
            {"TableName": self._table_name(name), **request},
            tables.expiry(properties),
            aliases=(name, _CDK_HASH.sub("", name)),
            long_name=long_name,
            resource=described,
            identity=self._identity(name),
            earlier_name=self._nested_name(name, is_earlier=True),
            left_to_apply=() if self._inputs.is_strict else tables.left_to_apply(described, region),
        )

    def _warn_of_oddities(self, kind: str, resource: Value) -> None:
        try:
            for each in oddities(kind, resource):
                if each.reason:
                    self._warn(each.reason)
                elif lack := NOT_FOLLOWED.get(name := each.path[1:]):
                    self._warn(f"{resource['Properties'][name].place}: skipped: {lack}")
        except SeedError as error:
            self._warn(str(error))

    def _identity(self, name: str) -> str:
        return f"{self._file} {self._own_name()}/{name}"

    def _nested_name(self, name: str, *, is_earlier: bool) -> str | None:
        """`Table.earlier_name` or `Table.long_name` of a table in a nested stack; None if it is the usual name."""
        if not self._deployment.path:
            return None
        usual, inputs = self._table_name(name), self._inputs
        inputs.is_sharing, inputs.is_naming_nested = is_earlier, not is_earlier
        try:
            return other if (other := self._table_name(name)) != usual else None
        except SeedError:
            return None  # then no table has such a name
        finally:
            inputs.is_sharing = inputs.is_naming_nested = False

    def _has_own_stack_name(self) -> bool:
        """Whether AWS::StackName tells this stack from its parent. It does if a table's name needs that."""
        is_needed = not self._inputs.names.items().isdisjoint(self._named_after_it.items())
        return bool(self._deployment.path) and (is_needed or self._inputs.is_naming_nested)

    def _own_name(self) -> str:
        stem = self._file.name.partition(".")[0]
        return self._deployment.name or re.sub(r"[^A-Za-z0-9-]", "-", stem)

    def _table_name(self, name: str) -> str:
        """Return a table's generated name: the logical ID, without the random letters that CloudFormation adds."""
        if final := self._inputs.names.get(self._identity(name)):
            return final
        given = self._resource(name)["Properties"]["TableName"]
        text = name if given.get() is None else given.text()
        if _FOREIGN_VARIABLE.search(text):
            problem = f"{text!r} has a variable: name the serverless.yml that includes this file"
            raise SeedError(given.place, problem)
        return text

    def _pseudo_parameter(self, name: str) -> Any:
        if (own := self._deployment.pseudo(name)) is not None:
            return own
        match name:
            case "AWS::AccountId":
                return self._inputs.account_id
            case "AWS::Region":
                return self._inputs.region
            case "AWS::StackName":
                flag = f"{self._inputs.flag} {name}=NAME"
                self._warn(Note(f"{self._file}: {name} is {STACK_NAME!r}; {flag} changes it"))
                return STACK_NAME
            case "AWS::Partition":
                special = re.match(r"(cn|us-gov)-", self.reference("AWS::Region"))
                return f"aws-{special[1]}" if special else "aws"
            case "AWS::URLSuffix":
                return "amazonaws.com" + ".cn" * (self.reference("AWS::Partition") == "aws-cn")
            case _:
                return None

    def reference(self, name: str) -> Any:
        """See `Functions`."""
        if name in self.section("Parameters"):
            return self._parameter(name)
        if name == "AWS::StackName" and self._has_own_stack_name():
            return "-".join(
                [self._stack_name() or STACK_NAME, *self._deployment.path.split("/")[:-1]]
            )
        if (given := self._inputs.given(name)) is not None:
            return given
        if name in _PSEUDO_PARAMETERS:
            return self._pseudo_parameter(name)
        resource, _, attribute = name.partition(".")
        if resource in self._all_resources():
            kind = self._resource(resource)["Type"].text()
            if kind in tables.TABLE_TYPES and not attribute:
                return self._table_name(resource)
            if kind in tables.TABLE_TYPES and attribute == "Arn" and self._inputs.is_strict:
                place = f"{self._inputs.region}:{self._inputs.account_id}"
                return f"arn:aws:dynamodb:{place}:table/{self._table_name(resource)}"
            if kind == _SCALABLE_TARGET and not attribute:
                return self._target_id(self._resource(resource)["Properties"])
            if kind == _ALIAS and not attribute:
                return self._resource(resource)["Properties"]["AliasName"].text()
            if kind == _KEY and self._inputs.is_naming_key:
                problem = f"{resource} is a KMS key, which is not created from a template"
                return self._alias_of(resource) or self._inputs.require(name, problem)
            if kind in _NESTED and (nested := self._nested_stack(resource)):
                output = nested._root["Outputs"][attribute.removeprefix("Outputs.")]
                if output.get() is not None:
                    return output["Value"].text()
        elif not name.startswith("AWS::"):
            return self._inputs.require(name, f"the template has no parameter or resource {name!r}")
        return self._inputs.require(name, f"{name} is known only after a deployment")

    @staticmethod
    def _target_id(properties: Value) -> str:
        """The result of Ref for a scalable target. What it scales is evaluated only if that is a table."""
        if (namespace := properties["ServiceNamespace"].text()) != "dynamodb":
            return f"||{namespace}"
        scaled = (properties[name].text() for name in ("ResourceId", "ScalableDimension"))
        return "|".join((*scaled, namespace))

    def _alias_of(self, key: str) -> str | None:
        """The name of an alias that the template gives to one of its KMS keys."""
        meanings: list[Any] = [{"Ref": key}]
        for name in (f"{key}.Arn", f"{key}.KeyId"):
            meanings += [{"Fn::GetAtt": name}, {"Fn::GetAtt": name.split(".")}]
        for name, raw in self._all_resources().items():
            match raw:
                case {"Type": kind, "Properties": {"TargetKeyId": target}} if kind == _ALIAS:
                    if target in meanings and is_created(self._resource(name)):
                        return str(self.reference(name))
                case _:
                    pass
        return None

    def _parameter(self, name: str) -> Any:
        declared = self._root.child(self.section("Parameters")[name], f"Parameters.{name}")
        kind = str(declared["Type"].get())
        value: Any
        if (passed := self._deployment.passed.get(name)) is not None and passed.get() is not None:
            value = passed.get()
        elif (value := self._given(name, declared)) is not None:
            allowed = declared["AllowedValues"].read([str])
            if allowed and "List" not in kind and value not in allowed:
                raise Unusable(f"the parameter {name} takes {', '.join(allowed)}, not {value!r}")
        elif kind.startswith("AWS::SSM::Parameter::Value"):
            value = self._inputs.require(name, f"the parameter {name} is stored in SSM")
        elif (value := declared["Default"].get()) is None:
            value = self._inputs.require(name, f"the parameter {name} has no default")
        else:
            self._note_default(name)
        if "List" in kind and not isinstance(value, list):
            return [each.strip() for each in text_of(value).split(",")]
        return value

    def _given(self, name: str, declared: Value) -> str | None:
        """The flag's value for a parameter that no parent passes."""
        if name in self._deployment.declared_above:
            return self._inputs.parameters.get(name) if self._inputs.is_sharing else None
        default = None
        with suppress(SeedError):
            default = declared["Default"].text()
        return self._inputs.given(name, default)

    def _note_default(self, name: str) -> None:
        inputs, fallback = self._inputs, f"the parameter {name} has its default"
        if path := self._deployment.path:
            fallback += f" in {path[:-1]}, to which it is not passed"
            if name in inputs.parameters:
                self._warn(Note(f"{self._file}: {fallback}"))
        elif config := self._sam_config_with(name):
            fallback += f", and not the value in {config}"
            self._warn(f"{self._file}: {fallback}: give {inputs.flag} {name}=VALUE")
        else:
            inputs.defaults.add(fallback)
        inputs.fallbacks.add(fallback)

    def _sam_config_with(self, name: str) -> str | None:
        """The name of SAM's configuration, if it seems to give a parameter another value than its default.

        The value is not taken, since the file has one for each of several environments.
        """
        folder = self._file.absolute().parent
        folder = folder.parent.parent if folder.parent.name == ".aws-sam" else folder
        pattern = rf"""\b{re.escape(name)}(?:,ParameterValue)? *[=:][ \\"']*([^\s\\"']*)"""
        if file := _first_file(*(folder / f"samconfig.{it}" for it in ("toml", "yaml", "yml"))):
            with suppress(OSError):
                values = re.findall(pattern, file.read_text("utf-8", "replace"))
                if set(values) - {self._inputs.omitted.get(name)}:
                    return file.name
        return None

    def imported(self, name: str) -> Any:
        """See `Functions`."""
        if self._inputs.given(name) is None:
            for stack in self._deployment.stacks:
                for output in stack._root["Outputs"].members().values():
                    if stack is not self and output["Export"]["Name"].get() == name:
                        return output["Value"].text()
        return self._inputs.require(name, f"{name} is imported from another stack")

    def _nested_stack(self, name: str) -> "Stack | None":
        """The stack of a resource; None if its template is not among the files."""
        if name not in self._nested:
            resource = self._resource(name)
            self._nested[name] = None
            if self._deployment.depth >= NESTING_MAX:
                raise SeedError(resource.place, f"stacks are nested more than {NESTING_MAX} deep")
            if (file := self._nested_file(resource)) is None:
                self._warn(f"{resource.place}: skipped: the nested template is no local file")
                return None
            if not is_template(template := self._deployment.files.include(file)):
                raise SeedError(file, f"expected a template, found {kind_of(template)}")
            deployment = replace(
                self._deployment,
                name=f"{self._own_name()}-{name}",
                path=f"{self._deployment.path}{name}/",
                expand=lambda raw: raw,
                passed=resource["Properties"]["Parameters"].members(),
                declared_above=self._deployment.declared_above.union(self.section("Parameters")),
                depth=self._deployment.depth + 1,
            )
            self._nested[name] = Stack(template, file, deployment)
        return self._nested[name]

    def _nested_file(self, resource: Value) -> Path | None:
        folder = self._file.parent
        if (asset := resource["Metadata"]["aws:asset:path"].get()) is not None:
            # The output of `cdk synth` may have been saved beside cdk.out.
            return _first_file(folder / str(asset), folder / "cdk.out" / str(asset))
        try:
            location = resource["Properties"][_NESTED[resource["Type"].text()]].text()
        except SeedError:
            return None
        if "://" not in location:
            return _first_file(folder / location.replace("\\", "/"))
        # The CDK uploads a template under its hash, which its lists of assets lead back to the file.
        digest = location.rpartition("/")[2].removesuffix(".json")
        for file in system.list_matching(folder, "*.assets.json"):
            source = Value(self._deployment.files.include(file), Start(file))["files"][digest][
                "source"
            ]
            if source.get():
                return _first_file(folder / source["path"].text())
        return None


def is_created(resource: Value) -> bool:
    """Whether a resource has no Condition, or one that is true. Raises `SeedError`."""
    condition = resource["Condition"]
    if condition.get() is None:
        return True
    return bool(resource.child({"Fn::If": [condition.text(), True, False]}, ".Condition").get())


def _first_file(*paths: Path) -> Path | None:
    return next(filter(os.path.isfile, paths), None)


def is_assembly(value: Any) -> bool:
    """Whether a document is the `manifest.json` of a folder that `cdk synth` has written."""
    match value:
        case {"version": str(), "artifacts": dict()}:
            return True
        case _:
            return False


def add_assembly(manifest: Any, file: Path, deployment: Deployment) -> None:
    """Add the tables of all stacks and stages of `cdk.out`. Raises `SeedError`."""
    if deployment.depth >= NESTING_MAX:
        raise SeedError(file, f"stages are nested more than {NESTING_MAX} deep")
    stacks = []
    for name, artifact in Value(manifest, Start(file))["artifacts"].members().items():
        kind, properties = artifact["type"].get(), artifact["properties"]
        if kind == "cdk:cloud-assembly":
            inner = file.parent / properties["directoryName"].text() / "manifest.json"
            stage = replace(deployment, depth=deployment.depth + 1, stacks=[])
            add_assembly(deployment.files.include(inner), inner, stage)
        elif kind == "aws:cloudformation:stack":
            path = file.parent / properties["templateFile"].text()
            if not isinstance(template := deployment.files.include(path), dict):
                raise SeedError(path, f"expected a template, found {kind_of(template)}")
            region = str(artifact["environment"].get() or "").rpartition("/")[2]
            name = str(properties["stackName"].get() or name)
            pseudo = {"AWS::StackName": name}
            if region not in ("", "unknown-region"):
                pseudo["AWS::Region"] = region
            own = replace(deployment, name=name, pseudo=pseudo.get)
            stacks.append(Stack(template, path, own))
    for stack in stacks:
        stack.add_tables()
