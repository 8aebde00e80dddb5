"""Reads the parameters of a simulation: its policies, its caller and its context."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from catalog.identities.directory import Directory
from catalog.identities.permissions import managed_policy, user_principal
from catalog.identities.rows import Group, Identity, ManagedPolicy, Role, User
from datamodel.api.query_errors import InvalidInput, NoSuchEntity
from datamodel.policies import operands
from datamodel.policies.documents import MalformedPolicy, Policy, PolicyKind, parse_policy
from datamodel.policies.grammar import MAX_DOCUMENT_LENGTH
from datamodel.policies.principals import Principal, PrincipalKind
from datamodel.policies.variables import ContextValue
from datamodel.policies.wildcards import mark_wildcards, split_arn, text_matcher
from router.services.iam.calls import IamCall, checked_arn

_KINDS: Final[dict[str, type[Identity]]] = {kind.kind: kind for kind in (User, Group, Role)}
_READERS: Final = {
    "numeric": operands.read_number,
    "boolean": operands.read_bool,
    "ip": operands.read_address,
    "binary": operands.read_bytes,
    "date": operands.read_date,
}


class Source(NamedTuple):
    """A policy of a simulation, and where it comes from.

    Attributes:
        policy: Its name is the result's SourcePolicyId.
        type: The result's SourcePolicyType.
        arn: The ARN of a managed policy.
        owner: The name of the identity that has an inline policy.
        inline_name: The name of that inline policy.
        is_boundary: Whether it is an identity's permissions boundary.
    """

    policy: Policy
    type: str = "none"
    arn: str = ""
    owner: str = ""
    inline_name: str = ""
    is_boundary: bool = False


def source_identity(call: IamCall) -> Identity:
    """Authorise the call on its PolicySourceArn, and return that user, group or role."""
    arn = call.parameters["PolicySourceArn"]
    kind = _kind_of(arn)
    found = call.directory.by_arn(kind, arn)
    call.authorise(arn, found)
    if found is None:
        raise NoSuchEntity(f"The {kind.kind} with name {arn.rpartition('/')[2]} cannot be found.")
    return found


def _kind_of(arn: str) -> type[Identity]:
    kind = _KINDS.get(split_arn(arn)[-1].partition("/")[0], User)
    checked_arn(arn, kind)
    return kind


def given_policies(call: IamCall, parameter: str) -> list[Source]:
    """Compile a list of documents. Together they may be as long as one document may be."""
    texts = call.parameters.get(parameter, ())
    if sum(map(len, texts)) > MAX_DOCUMENT_LENGTH:
        raise InvalidInput(
            f"{parameter} must not exceed {MAX_DOCUMENT_LENGTH} characters in total."
        )
    return [
        Source(given_policy(text, PolicyKind.IDENTITY, f"{parameter}.{number}"))
        for number, text in enumerate(texts, 1)
    ]


def given_policy(text: str, kind: PolicyKind, name: str) -> Policy:
    """Compile one document, or raise `InvalidInput`."""
    try:
        return parse_policy(text, kind, name=name)
    except MalformedPolicy as error:
        raise InvalidInput(f"{name} has invalid content: {error.message}") from None


def stored_policies(call: IamCall, identity: Identity) -> list[Source]:
    """Return an identity's policies, its groups' and its boundary, without those of PolicyExclusionList."""
    sources = list(_sources_of(call.directory, identity))
    for exclusion in call.parameters.get("PolicyExclusionList", ()):
        if len(exclusion) != 1:
            raise InvalidInput(
                "Specify exactly one of PolicyType, PolicyArn or InlinePolicyIdentifier."
            )
        if "PolicyArn" in exclusion:
            checked_arn(exclusion["PolicyArn"], ManagedPolicy)
        sources = [source for source in sources if not _is_excluded(source, exclusion)]
    return sources


def _sources_of(directory: Directory, identity: Identity) -> Iterator[Source]:
    def managed(arn: str) -> Source:
        source_type = "aws-managed" if split_arn(arn)[4] == "aws" else "user-managed"
        return Source(managed_policy(directory, arn), source_type, arn)

    for name, text in identity.inline_policies.items():
        policy = given_policy(text, PolicyKind.IDENTITY, f"{identity.kind}_{identity.name}_{name}")
        yield Source(policy, identity.kind, owner=identity.name, inline_name=name)
    yield from map(managed, identity.attached_policies)
    if identity.boundary is not None:
        yield managed(identity.boundary)._replace(is_boundary=True)
    for group_id in identity.group_ids if isinstance(identity, User) else ():
        group = directory.row(Group, group_id)
        if group is None:
            raise NoSuchEntity(f"The group with id {group_id} cannot be found.")
        yield from _sources_of(directory, group)


def _is_excluded(source: Source, exclusion: Mapping[str, Any]) -> bool:
    if "PolicyArn" in exclusion:
        return text_matcher(mark_wildcards(exclusion["PolicyArn"]))(source.arn)
    if "PolicyType" in exclusion:
        excluded_type: str = exclusion["PolicyType"]
        if source.is_boundary:
            return excluded_type == "permission-boundary"
        return excluded_type == (source.type if source.arn else "inline")
    inline = exclusion["InlinePolicyIdentifier"]
    if (inline["AttachmentType"], inline["PolicyName"]) != (source.type, source.inline_name):
        return False
    return text_matcher(mark_wildcards(inline["AttachmentName"]))(source.owner)


def simulated_caller(call: IamCall, identity: Identity | None) -> Principal:
    """Return who makes the simulated requests. The simulation supplies the policies.

    A CallerArn of somebody else is taken by its text alone: the call is not authorised to read that identity.
    """
    directory = call.directory
    own_arn = "" if identity is None else directory.arn(identity)
    arn = call.parameters.get("CallerArn", own_arn)
    caller = Principal(
        kind=PrincipalKind.USER, arn=arn, account_id=directory.account_id, user_id=""
    )
    if not arn:
        if "ResourcePolicy" in call.parameters:
            raise InvalidInput("CallerArn is required when a ResourcePolicy is given.")
        return caller
    if identity is not None and arn == own_arn:
        if isinstance(identity, User):
            return user_principal(directory, identity)
        caller = replace(caller, tags=identity.tags)
    kind = _kind_of(arn)
    caller = replace(caller, account_id=split_arn(arn)[4])
    if kind is Role:
        return replace(caller, kind=PrincipalKind.ASSUMED_ROLE, arn="", role_arn=arn)
    return replace(caller, name=arn.rpartition("/")[2] if kind is User else "")


def context_entries(call: IamCall) -> dict[str, ContextValue]:
    """Return ContextEntries by lower-case key. Raises `InvalidInput` for a value that is not of its type."""
    entries: dict[str, ContextValue] = {}
    for entry in call.parameters.get("ContextEntries", ()):
        name, key_type = entry.get("ContextKeyName"), entry.get("ContextKeyType")
        if name is None or key_type is None:
            raise InvalidInput("A context entry needs a ContextKeyName and a ContextKeyType.")
        values = tuple(entry.get("ContextKeyValues", ()))
        is_list = key_type.endswith("List")
        read = _READERS.get(key_type.removesuffix("List"), str)
        if (not is_list and len(values) != 1) or any(read(value) is None for value in values):
            raise InvalidInput(f"The values of context key {name} are not of type {key_type}.")
        entries[name.lower()] = values if is_list else values[0]
    return entries
