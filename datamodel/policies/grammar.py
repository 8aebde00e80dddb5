"""Reads the JSON of a policy, and refuses a malformed one with IAM's texts in IAM's order."""

import enum
import json
import re
from dataclasses import dataclass
from typing import Any, Final

from datamodel.policies.conditions import Operator, parse_operator
from datamodel.policies.variables import without_variables
from datamodel.policies.wildcards import ARN_FIELDS, split_arn

MAX_DOCUMENT_LENGTH: Final = 131_072
"""Characters of any document, blanks included. A longer text is refused unread."""
CURRENT_VERSION: Final = "2012-10-17"

_FIRST_VERSION: Final = "2008-10-17"
_SYNTAX_ERRORS: Final = "Syntax errors in policy."
_INVALID_JSON: Final = "This policy contains invalid Json"
_LEGACY_PARSING: Final = "The policy failed legacy parsing"
_LEADING_SPACE: Final = "JSON strings must not have leading spaces"
_NEGATABLE: Final = ("Action", "Resource", "Principal")
_ELEMENTS: Final = {
    "Sid",
    "Effect",
    "Condition",
    *_NEGATABLE,
    *(f"Not{name}" for name in _NEGATABLE),
}
_PRINCIPAL_TYPES: Final = {"AWS", "Federated", "Service", "CanonicalUser"}
_CHARACTERS: Final = re.compile("[\t\n\r\x20-\xff]*")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_SID: Final = re.compile("[A-Za-z0-9]*")
_VENDOR: Final = re.compile(r"[A-Za-z0-9.-]+|\*")
_ACCOUNT: Final = re.compile(r"(\d{12})|arn:aws:iam::(\d{12}):root", re.ASCII)
_IDENTITY: Final = re.compile(
    r"arn:aws:iam::\d{12}:(?:user|role)/(?:[!-~]+/)?[\w+=,.@-]{1,64}"
    r"|arn:aws:sts::\d{12}:assumed-role/[\w+=,.@-]{1,64}/[\w+=,.@-]{1,64}",
    re.ASCII,
)


class PolicyKind(enum.Enum):
    """The kind of a policy, by what it is attached to. IDENTITY is an inline policy of a user, group or role."""

    IDENTITY = "identity"
    MANAGED = "managed"
    SESSION = "session"
    TRUST = "trust"
    RESOURCE = "resource"
    KEY = "key"


class MalformedPolicy(Exception):
    """A document is refused.

    Attributes:
        message: The text for the client, which is IAM's.
        place: The element at fault, such as `Statement[0].Effect`, where the message names none. May be empty.
    """

    def __init__(self, message: str, place: str = "") -> None:
        self.place = place
        # The message may quote the document, and a JSON escape there can be half of a surrogate pair.
        self.message = _SURROGATE.sub("?", message)
        super().__init__(self.message)


class InvalidPrincipal(MalformedPolicy):
    """A document names a principal that is malformed or does not exist."""

    def __init__(self, name: str, principal_type: str = "AWS") -> None:
        super().__init__(f'Invalid principal in policy: "{principal_type}":"{name}"')


@dataclass(frozen=True, slots=True)
class WrittenStatement:
    """A statement with each element as a list. `elements` tells Action from NotAction, and so on."""

    elements: frozenset[str]
    sid: str
    effect: str
    actions: list[str]
    resources: list[str]
    principals: dict[str, list[str]] | None
    conditions: list[tuple[Operator, str, list[str]]]


def account_of(principal: str) -> str | None:
    """Return the account id if `principal` names a whole account, by its id or its root's ARN."""
    match = _ACCOUNT.fullmatch(principal)
    return None if match is None else match[1] or match[2]


def read_statements(text: str, kind: PolicyKind) -> tuple[str, list[WrittenStatement]]:
    """Return a document's version and statements, having checked only its syntax. Raises `MalformedPolicy`."""
    document = _read_json(text, kind)
    is_resource_policy = kind is PolicyKind.RESOURCE  # DynamoDB has its own words for some faults
    _expect(isinstance(document, dict), _INVALID_JSON if is_resource_policy else _SYNTAX_ERRORS)
    _expect_known(document, {"Version", "Id", "Statement"})
    version = document.get("Version", _FIRST_VERSION)
    _expect(version in (_FIRST_VERSION, CURRENT_VERSION), place="Version")
    _expect(type(document.get("Id", "")) is str, place="Id")
    _expect("Statement" in document, place="Statement")
    statements = []
    for number, each in enumerate(as_list(document["Statement"])):
        try:
            statements.append(_read_statement(each, kind))
        except MalformedPolicy as error:
            error.place = f"Statement[{number}].{error.place}".removesuffix(".")
            raise
    return version, statements


def read_document(text: str, kind: PolicyKind) -> tuple[str, list[WrittenStatement]]:
    """Return a document's version and statements, or raise `MalformedPolicy`."""
    if kind is PolicyKind.KEY:
        kind = PolicyKind.RESOURCE  # they differ only in their evaluation
    version, statements = read_statements(text, kind)
    if kind is PolicyKind.RESOURCE:
        _check_resource_policy(statements)
    _expect(bool(statements))
    for statement in statements:
        _check_principals(statement, kind)
    if kind is PolicyKind.MANAGED and version != CURRENT_VERSION:
        raise MalformedPolicy("Policy document must be version 2012-10-17 or greater.")
    for number, statement in enumerate(statements):
        _expect(_passes_legacy_parsing(statement, kind), _LEGACY_PARSING, f"Statement[{number}]")
    _check_sids([each.sid for each in statements if each.sid], kind)
    _expect(all(each.actions for each in statements), "Policy statement must contain actions.")
    if kind is not PolicyKind.TRUST:
        _expect(
            all(each.resources for each in statements), "Policy statement must contain resources."
        )
    for statement in statements:
        for resource in statement.resources:
            _check_resource(resource)
    for statement in statements:
        for action in statement.actions:
            _check_action(action, kind)
    return version, statements


def refuse_leading_space(text: str, kind: PolicyKind) -> None:
    """Raise `MalformedPolicy` if white space precedes a document. JSON allows that, and IAM does not."""
    _expect(not text[:1].isspace(), _LEADING_SPACE if kind is PolicyKind.TRUST else _LEGACY_PARSING)


def as_list(value: Any) -> list[Any]:
    """Return a list as it is, and any other value as a list of one."""
    return value if isinstance(value, list) else [value]


def _expect(is_so: bool, message: str = _SYNTAX_ERRORS, place: str = "") -> None:
    if not is_so:
        raise MalformedPolicy(message, place)


def _expect_known(members: dict[str, Any], known: set[str], prefix: str = "") -> None:
    for name in members:
        _expect(name in known, place=prefix + name)


class _Number(str):
    """A JSON number as it was written. Only a condition's value may be one."""

    __slots__ = ()


def _read_json(text: str, kind: PolicyKind) -> Any:
    _expect(len(text) <= MAX_DOCUMENT_LENGTH)
    _expect(kind is PolicyKind.RESOURCE or _CHARACTERS.fullmatch(text) is not None)
    try:
        return json.loads(
            text, object_pairs_hook=_unique_members, parse_int=_Number, parse_float=_Number
        )
    except (ValueError, RecursionError):
        if kind in (PolicyKind.TRUST, PolicyKind.RESOURCE):
            raise MalformedPolicy(_INVALID_JSON) from None
        raise MalformedPolicy(_SYNTAX_ERRORS) from None


def _unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    # With a repeated name, one of two conditions would be dropped silently.
    members = dict(pairs)
    _expect(len(members) == len(pairs))
    return members


def _strings(value: Any, place: str) -> list[str]:
    values = as_list(value)
    _expect(all(type(each) is str for each in values), place=place)
    return values


def _read_statement(members: Any, kind: PolicyKind) -> WrittenStatement:
    _expect(isinstance(members, dict))
    _expect_known(members, _ELEMENTS)
    for name in _NEGATABLE:
        _expect(name not in members or f"Not{name}" not in members, place=f"Not{name}")
    sid, effect = members.get("Sid", ""), members.get("Effect")
    _expect(type(sid) is str, place="Sid")
    _expect(type(effect) is str and effect.lower() in ("allow", "deny"), place="Effect")
    principals = None
    if "Principal" in members or "NotPrincipal" in members:
        principals = _read_principals(members.get("Principal", members.get("NotPrincipal")), kind)
    return WrittenStatement(
        elements=frozenset(members),
        sid=sid,
        effect=effect,
        actions=_strings(members.get("Action", members.get("NotAction", [])), "Action"),
        resources=_strings(members.get("Resource", members.get("NotResource", [])), "Resource"),
        principals=principals,
        conditions=_read_conditions(members.get("Condition", {})),
    )


def _read_principals(element: Any, kind: PolicyKind) -> dict[str, list[str]]:
    if element == "*":
        if kind is PolicyKind.TRUST:
            raise MalformedPolicy('AssumeRolepolicy contained an invalid principal: "STAR":"*".')
        return {"AWS": ["*"]}
    _expect(isinstance(element, dict), place="Principal")
    _expect_known(element, _PRINCIPAL_TYPES, "Principal.")
    return {
        principal_type: _strings(names, "Principal") for principal_type, names in element.items()
    }


def _read_conditions(block: Any) -> list[tuple[Operator, str, list[str]]]:
    _expect(isinstance(block, dict), place="Condition")
    conditions = []
    for name, keys in block.items():
        _expect(isinstance(keys, dict), place=f"Condition.{name}")
        operator = parse_operator(name)
        for key, written in keys.items():
            values = as_list(written)
            if operator is None or not all(isinstance(each, str | bool) for each in values):
                raise MalformedPolicy(_SYNTAX_ERRORS, f"Condition.{name}")
            texts = [str(each).lower() if isinstance(each, bool) else str(each) for each in values]
            conditions.append((operator, key, texts))
    return conditions


def _check_resource_policy(statements: list[WrittenStatement]) -> None:
    sids = [each.sid for each in statements if each.sid]
    _expect(bool(statements), "Could not parse the policy: Statement is empty!")
    _expect(all(each.actions for each in statements), "Missing required field Action")
    _expect(all(each.resources for each in statements), "Missing required field Resource")
    _expect(len(set(sids)) == len(sids), "The Statement Ids in the policy are not unique")


def _check_principals(statement: WrittenStatement, kind: PolicyKind) -> None:
    if kind not in (PolicyKind.TRUST, PolicyKind.RESOURCE):
        _expect(statement.principals is None, "Policy document should not specify a principal.")
        return
    if kind is PolicyKind.TRUST:
        for name in ("Resource", "NotResource", "NotPrincipal"):
            _expect(name not in statement.elements, f"Has prohibited field {name}")
    principals = statement.principals or {}
    _expect(any(principals.values()), "Missing required field Principal")
    for principal_type, names in principals.items():
        for name in names:
            if principal_type != "AWS":
                if not name or "*" in name:
                    raise InvalidPrincipal(name, principal_type.upper())
            elif name != "*" and not account_of(name) and not _IDENTITY.fullmatch(name):
                raise InvalidPrincipal(name)


def _passes_legacy_parsing(statement: WrittenStatement, kind: PolicyKind) -> bool:
    if kind is PolicyKind.MANAGED and statement.effect not in ("Allow", "Deny"):
        return False
    for resource in statement.resources:
        fields = split_arn(without_variables(resource))
        is_cut_short = len(fields) < ARN_FIELDS and "" in fields[:-1]
        if fields[:2] == ["arn", "aws"] and (is_cut_short or fields[2:3] == [""]):
            return False
    return all(
        operator.accepts(text) for operator, _, texts in statement.conditions for text in texts
    )


def _check_sids(sids: list[str], kind: PolicyKind) -> None:
    _expect(len(set(sids)) == len(sids), "Statement IDs (SID) in a single policy must be unique.")
    if kind is not PolicyKind.RESOURCE and not all(map(_SID.fullmatch, sids)):
        raise MalformedPolicy(
            "Statement IDs (SID) must be alpha-numeric. "
            "Check that your input satisfies the regular expression [0-9A-Za-z]*"
        )


def _check_resource(resource: str) -> None:
    if resource == "*":
        return
    fields = split_arn(resource)
    not_an_arn = f'Resource {resource} must be in ARN format or "*".'
    _expect(len(fields) > 1, not_an_arn)
    if fields[1] not in ("aws", "*"):
        completed = ":".join(["arn", *fields[1:], *["*"] * (ARN_FIELDS - len(fields))])
        raise MalformedPolicy(f'Partition "{fields[1]}" is not valid for resource "{completed}".')
    _expect(fields[0] == "arn", not_an_arn)
    _expect(len(fields) > 2, "Resource vendor must be fully qualified and cannot contain regexes.")
    if fields[2] == "iam" and len(fields) > 3 and fields[3] not in ("", "*"):
        raise MalformedPolicy(f"IAM resource {resource} cannot contain region information.")


def _check_action(action: str, kind: PolicyKind) -> None:
    vendor, colon, name = action.partition(":")
    if not colon and action != "*":
        raise MalformedPolicy(
            "Actions/Conditions must be prefaced by a vendor, e.g., iam, sdb, ec2, etc."
        )
    _expect(":" not in name, "Actions/Condition can contain only one colon.")
    _expect(_VENDOR.fullmatch(vendor) is not None, f"Vendor {vendor} is not valid")
    if kind is PolicyKind.TRUST and vendor.lower() != "sts":
        raise MalformedPolicy("AssumeRole policy may only specify STS AssumeRole actions.")
