"""Managed policies and their versions."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from catalog.identities.built_in_policies import built_in_policies
from catalog.identities.rows import Identity, ManagedPolicy, PolicyVersion
from catalog.identities.rules import POLICY_VERSIONS_MAX, check_policy_unused, check_quota
from datamodel.api.query_errors import (
    DeleteConflict,
    LimitExceeded,
    NoSuchEntity,
)
from datamodel.errors import AccessDeniedError
from datamodel.policies.documents import PolicyKind, parse_new_policy, policy_size
from router.services.iam.calls import NOUNS, Handler, IamCall, Result
from router.services.iam.descriptions import (
    policy_summaries,
    tag_list,
    version_details,
    version_summary,
)
from router.services.iam.pages import entity_page, page


def _create_policy(call: IamCall) -> Result:
    name, description = call.parameters["PolicyName"], call.parameters.get("Description")
    policy = call.authorise_new(ManagedPolicy, name, versions=(), description=description)
    policy = replace(policy, versions=(_new_version(call, 1),))
    call.put(policy)
    (described,) = policy_summaries(call.directory, [policy])
    return {"Policy": described | {"Tags": tag_list(policy) or None}}


def _get_policy(call: IamCall) -> Result:
    policy = call.target(ManagedPolicy)
    (described,) = policy_summaries(call.directory, [policy])
    return {"Policy": described | {"Description": policy.description, "Tags": tag_list(policy)}}


def _delete_policy(call: IamCall) -> None:
    policy = call.target(ManagedPolicy)
    _check_own(policy, "delete")
    check_policy_unused(call.directory, policy)
    call.draft.delete(policy)


def _list_policies(call: IamCall) -> Result:
    call.authorise_listing(ManagedPolicy)
    directory, scope = call.directory, call.parameters.get("Scope")
    policies = [] if scope == "AWS" else list(directory.all(ManagedPolicy))
    policies += [] if scope == "Local" else built_in_policies().values()
    if call.parameters.get("OnlyAttached") or "PolicyUsageFilter" in call.parameters:
        used = {arn for each in directory.identities() for arn in _used_by(call, each)}
        policies = [each for each in policies if directory.arn(each) in used]
    found, more = entity_page(call, policies)
    return {"Policies": policy_summaries(directory, found), **more}


def _list_entities(call: IamCall) -> Result:
    arn = call.directory.arn(call.target(ManagedPolicy))
    wanted = call.parameters.get("EntityFilter")
    candidates = (
        each for each in call.directory.identities() if wanted in (None, NOUNS[type(each)])
    )
    found, more = entity_page(call, (each for each in candidates if arn in _used_by(call, each)))
    result: Result = {"PolicyGroups": [], "PolicyUsers": [], "PolicyRoles": [], **more}
    for each in found:
        noun = NOUNS[type(each)]
        result[f"Policy{noun}s"].append({f"{noun}Name": each.name, f"{noun}Id": each.id})
    return result


def _used_by(call: IamCall, identity: Identity) -> tuple[str | None, ...]:
    match call.parameters.get("PolicyUsageFilter"):
        case "PermissionsPolicy":
            return identity.attached_policies
        case "PermissionsBoundary":
            return (identity.boundary,)
        case _:
            return (*identity.attached_policies, identity.boundary)


def _create_version(call: IamCall) -> Result:
    policy = call.target(ManagedPolicy)
    _check_own(policy, "create versions for")
    number = policy.versions_created + 1
    version = _new_version(call, number)
    if len(policy.versions) >= POLICY_VERSIONS_MAX:
        raise LimitExceeded(
            f"A managed policy can have up to {POLICY_VERSIONS_MAX} versions. "
            "Before you create a new version, you must delete an existing version."
        )
    policy = replace(policy, versions=(*policy.versions, version), versions_created=number)
    if call.parameters.get("SetAsDefault"):
        policy = replace(policy, default_version=version.id)
    call.put(policy)
    return {"PolicyVersion": version_summary(policy, version)}


def _get_version(call: IamCall) -> Result:
    return {"PolicyVersion": version_details(*_target_version(call))}


def _list_versions(call: IamCall) -> Result:
    policy = call.target(ManagedPolicy)
    versions, more = page(call, policy.versions, _newest_first)
    return {"Versions": [version_summary(policy, each) for each in versions], **more}


def _set_default_version(call: IamCall) -> None:
    policy, version = _target_version(call)
    call.put(replace(policy, default_version=version.id))


def _delete_version(call: IamCall) -> None:
    policy, version = _target_version(call)
    _check_own(policy, "delete policy versions for")
    if version.id == policy.default_version:
        raise DeleteConflict("Cannot delete the default version of a policy.")
    call.put(replace(policy, versions=tuple(each for each in policy.versions if each != version)))


def _newest_first(version: PolicyVersion) -> str:
    return f"{10**12 - int(version.id[1:]):012d}"


def _new_version(call: IamCall, number: int) -> PolicyVersion:
    document = call.parameters["PolicyDocument"]
    check_quota("PolicySize", policy_size(document))
    parse_new_policy(document, PolicyKind.MANAGED)
    return PolicyVersion(f"v{number}", document, call.now_s)


def _target_version(call: IamCall) -> tuple[ManagedPolicy, PolicyVersion]:
    policy = call.find_target(ManagedPolicy)
    arn, wanted = call.parameters["PolicyArn"], call.parameters["VersionId"]
    if policy is not None:
        for version in policy.versions:
            if version.id == wanted:
                return policy, version
    raise NoSuchEntity(f"Policy {arn} version {wanted} does not exist or is not attachable.")


def _check_own(policy: ManagedPolicy, verb: str) -> None:
    if policy.is_built_in:
        raise AccessDeniedError(f"Cannot {verb} policies outside your own account.")


HANDLERS: Final[Mapping[str, Handler]] = {
    "CreatePolicy": _create_policy,
    "GetPolicy": _get_policy,
    "DeletePolicy": _delete_policy,
    "ListPolicies": _list_policies,
    "ListEntitiesForPolicy": _list_entities,
    "CreatePolicyVersion": _create_version,
    "GetPolicyVersion": _get_version,
    "ListPolicyVersions": _list_versions,
    "SetDefaultPolicyVersion": _set_default_version,
    "DeletePolicyVersion": _delete_version,
}
