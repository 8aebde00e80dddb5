"""Users, groups and roles: creating, reading, changing and deleting them, and the members of groups."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from catalog.identities.rows import ROOT_ID, Group, Identity, Role, User
from catalog.identities.rules import check_identity_unused, check_quota
from datamodel.formatting import iso_time
from datamodel.policies.bindings import bind_principals
from datamodel.policies.documents import PolicyKind, parse_new_policy, policy_size
from router.services.iam.calls import NOUNS, Handler, IamCall, Result, for_kinds
from router.services.iam.descriptions import (
    details,
    summary,
)
from router.services.iam.identity_policies import requested_boundary
from router.services.iam.pages import entity_page


def _create(call: IamCall, kind: type[Identity]) -> Result:
    identity = call.authorise_new(kind, call.parameters[f"{NOUNS[kind]}Name"])
    identity = replace(identity, boundary=requested_boundary(call))
    call.put(identity)
    return {NOUNS[kind]: details(call.directory, identity)}


def _list(call: IamCall, kind: type[Identity]) -> Result:
    call.authorise_listing(kind)
    found, more = entity_page(call, call.directory.all(kind))
    return {f"{NOUNS[kind]}s": [summary(call.directory, each) for each in found], **more}


def _rename(call: IamCall, kind: type[Identity]) -> None:
    identity = call.target(kind)
    renamed = replace(
        identity,
        name=call.parameters.get(f"New{NOUNS[kind]}Name", identity.name),
        path=call.parameters.get("NewPath", identity.path),
    )
    call.authorise(call.directory.arn(renamed), identity)
    call.put(renamed)


def _delete(call: IamCall, kind: type[Identity]) -> None:
    identity = call.target(kind)
    check_identity_unused(call.directory, identity)
    call.draft.delete(identity)


def _get_user(call: IamCall) -> Result:
    user = call.user_or_root()
    if user is not None:
        return {"User": details(call.directory, user)}
    root, keys = call.principal, call.directory.keys_of(ROOT_ID)
    created_s = min((key.created_s for key in keys), default=0)
    return {"User": {"UserId": root.user_id, "Arn": root.arn, "CreateDate": iso_time(created_s)}}


# --- groups ---


def _get_group(call: IamCall) -> Result:
    group, directory = call.target(Group), call.directory
    users, more = entity_page(
        call, (each for each in directory.all(User) if group.id in each.group_ids)
    )
    members = [summary(directory, each) for each in users]
    return {"Group": summary(directory, group), "Users": members, **more}


def _list_groups_for_user(call: IamCall) -> Result:
    groups, more = entity_page(call, call.directory.groups_of(call.target(User)))
    return {"Groups": [summary(call.directory, each) for each in groups], **more}


def _add_user_to_group(call: IamCall) -> None:
    user, group = _user_and_group(call)
    if group.id not in user.group_ids:
        check_quota("GroupsPerUser", len(user.group_ids) + 1)
        call.put(replace(user, group_ids=(*user.group_ids, group.id)))


def _remove_user_from_group(call: IamCall) -> None:
    user, group = _user_and_group(call)
    call.put(replace(user, group_ids=tuple(each for each in user.group_ids if each != group.id)))


def _user_and_group(call: IamCall) -> tuple[User, Group]:
    """The permission is on the group, but a missing user is reported first."""
    group = call.find_target(Group)
    user = call.directory.get(User, call.parameters["UserName"])
    if user is None:
        raise call.not_found(User)
    if group is None:
        raise call.not_found(Group)
    return user, group


# --- roles ---


def _create_role(call: IamCall) -> Result:
    role = call.authorise_new(Role, call.parameters["RoleName"], trust_policy="")
    role = _with_trust_policy(call, role, call.parameters["AssumeRolePolicyDocument"])
    role = replace(_with_settings(call, role), boundary=requested_boundary(call))
    call.put(role)
    return {"Role": details(call.directory, role) | {"MaxSessionDuration": None}}


def _get_role(call: IamCall) -> Result:
    return {"Role": details(call.directory, call.target(Role))}


def _update_role(call: IamCall) -> Result:
    call.put(_with_settings(call, call.target(Role)))
    return {}


def _update_role_description(call: IamCall) -> Result:
    role = _with_settings(call, call.target(Role))
    call.put(role)
    return {"Role": summary(call.directory, role) | {"MaxSessionDuration": None}}


def _update_trust_policy(call: IamCall) -> None:
    call.put(_with_trust_policy(call, call.target(Role), call.parameters["PolicyDocument"]))


def _with_settings(call: IamCall, role: Role) -> Role:
    return replace(
        role,
        description=call.parameters.get("Description", role.description),
        session_max_s=call.parameters.get("MaxSessionDuration", role.session_max_s),
    )


def _with_trust_policy(call: IamCall, role: Role, document: str) -> Role:
    check_quota("ACLSizePerRole", policy_size(document))
    ids = bind_principals(
        parse_new_policy(document, PolicyKind.TRUST), call.directory.find_identity
    )
    return replace(role, trust_policy=document, trusted_ids=ids)


HANDLERS: Final[Mapping[str, Handler]] = {
    **for_kinds("Create{}", _create, User, Group),
    **for_kinds("List{}s", _list, User, Group, Role),
    **for_kinds("Update{}", _rename, User, Group),
    **for_kinds("Delete{}", _delete, User, Group, Role),
    "GetUser": _get_user,
    "GetGroup": _get_group,
    "ListGroupsForUser": _list_groups_for_user,
    "AddUserToGroup": _add_user_to_group,
    "RemoveUserFromGroup": _remove_user_from_group,
    "CreateRole": _create_role,
    "GetRole": _get_role,
    "UpdateRole": _update_role,
    "UpdateRoleDescription": _update_role_description,
    "UpdateAssumeRolePolicy": _update_trust_policy,
}
