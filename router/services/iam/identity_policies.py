"""The inline policies, attached policies and permissions boundaries of users, groups and roles."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from catalog.identities.rows import Group, Identity, ManagedPolicy, Role, User
from catalog.identities.rules import check_inline_size, check_quota
from datamodel.api.query_errors import (
    NoSuchEntity,
)
from datamodel.policies.documents import PolicyKind, parse_new_policy
from router.services.iam.calls import NOUNS, Handler, IamCall, Result, checked_arn, for_kinds
from router.services.iam.descriptions import (
    attachment_list,
    encoded,
)
from router.services.iam.pages import page


def _put_inline(call: IamCall, kind: type[Identity]) -> None:
    identity, document = call.target(kind), call.parameters["PolicyDocument"]
    policies = _other_policies(call, identity) | {call.parameters["PolicyName"]: document}
    check_inline_size(identity, policies.values())
    parse_new_policy(document, PolicyKind.IDENTITY)
    call.put(replace(identity, inline_policies=policies))


def _get_inline(call: IamCall, kind: type[Identity]) -> Result:
    identity = call.target(kind)
    name = _stored_name(call, identity)
    return {
        f"{NOUNS[kind]}Name": identity.name,
        "PolicyName": name,
        "PolicyDocument": encoded(identity.inline_policies[name]),
    }


def _delete_inline(call: IamCall, kind: type[Identity]) -> None:
    identity = call.target(kind)
    policies = dict(identity.inline_policies)
    del policies[_stored_name(call, identity)]
    call.put(replace(identity, inline_policies=policies))


def _list_inline(call: IamCall, kind: type[Identity]) -> Result:
    names, more = page(call, call.target(kind).inline_policies, str.lower)
    return {"PolicyNames": names, **more}


def _other_policies(call: IamCall, identity: Identity) -> dict[str, str]:
    wanted = call.parameters["PolicyName"].lower()
    return {name: text for name, text in identity.inline_policies.items() if name.lower() != wanted}


def _stored_name(call: IamCall, identity: Identity) -> str:
    wanted = call.parameters["PolicyName"]
    for name in identity.inline_policies:
        if name.lower() == wanted.lower():
            return name
    raise NoSuchEntity(f"The {identity.kind} policy with name {wanted} cannot be found.")


def _attach(call: IamCall, kind: type[Identity]) -> None:
    arn = checked_arn(call.parameters["PolicyArn"], ManagedPolicy)
    identity = call.target(kind)
    if call.directory.by_arn(ManagedPolicy, arn) is None:
        raise NoSuchEntity(f"Policy {arn} does not exist or is not attachable.")
    if arn not in identity.attached_policies:
        check_quota(f"PoliciesPer{NOUNS[kind]}", len(identity.attached_policies) + 1)
        call.put(replace(identity, attached_policies=(*identity.attached_policies, arn)))


def _detach(call: IamCall, kind: type[Identity]) -> None:
    arn = checked_arn(call.parameters["PolicyArn"], ManagedPolicy)
    identity = call.target(kind)
    if arn not in identity.attached_policies:
        raise call.not_found(ManagedPolicy)
    kept = tuple(each for each in identity.attached_policies if each != arn)
    call.put(replace(identity, attached_policies=kept))


def _list_attached(call: IamCall, kind: type[Identity]) -> Result:
    prefix = call.parameters.get("PathPrefix", "/")
    attached = call.target(kind).attached_policies
    under = (arn for arn in attached if arn.partition(":policy")[2].startswith(prefix))
    arns, more = page(call, under, str)
    return {"AttachedPolicies": attachment_list(arns), **more}


def _set_boundary(call: IamCall, kind: type[Identity]) -> None:
    identity = call.target(kind)
    call.put(replace(identity, boundary=requested_boundary(call)))


def requested_boundary(call: IamCall) -> str | None:
    """Return the call's `PermissionsBoundary`, if it has one. Raises `NoSuchEntity` if there is no such policy."""
    arn: str | None = call.parameters.get("PermissionsBoundary")
    if arn and call.directory.by_arn(ManagedPolicy, checked_arn(arn, ManagedPolicy)) is None:
        raise NoSuchEntity(f"Scope ARN: {arn} does not exist or is not attachable.")
    return arn


HANDLERS: Final[Mapping[str, Handler]] = {
    **for_kinds("Put{}Policy", _put_inline, User, Group, Role),
    **for_kinds("Get{}Policy", _get_inline, User, Group, Role),
    **for_kinds("Delete{}Policy", _delete_inline, User, Group, Role),
    **for_kinds("List{}Policies", _list_inline, User, Group, Role),
    **for_kinds("Attach{}Policy", _attach, User, Group, Role),
    **for_kinds("Detach{}Policy", _detach, User, Group, Role),
    **for_kinds("ListAttached{}Policies", _list_attached, User, Group, Role),
    **for_kinds("Put{}PermissionsBoundary", _set_boundary, User, Role),
    **for_kinds("Delete{}PermissionsBoundary", _set_boundary, User, Role),
}
