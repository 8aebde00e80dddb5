"""Reports on the whole account."""

from collections.abc import Mapping
from typing import Final

from catalog.identities.built_in_policies import built_in_policies
from catalog.identities.directory import Directory
from catalog.identities.rows import (
    ROOT_ID,
    Entity,
    Group,
    Identity,
    ManagedPolicy,
    OidcProvider,
    Role,
    User,
)
from catalog.identities.rules import INLINE_SIZE_MAX, POLICY_VERSIONS_MAX, QUOTAS
from router.services.iam.calls import NOUNS, Handler, IamCall, Result
from router.services.iam.descriptions import (
    attachment_list,
    details,
    encoded,
    policy_summaries,
    version_details,
)
from router.services.iam.pages import entity_page

DETAILS_PER_PAGE: Final = 20
"""Maximum entities on a page. Each comes with all its documents; short pages keep the router responsive."""


def _get_summary(call: IamCall) -> Result:
    call.authorise("*")
    directory = call.directory
    figures = {
        "Users": len(directory.all(User)),
        "Groups": len(directory.all(Group)),
        "Roles": len(directory.all(Role)),
        "Policies": len(directory.all(ManagedPolicy)),
        "Providers": len(directory.all(OidcProvider)),
        "AccountAccessKeysPresent": int(bool(directory.keys_of(ROOT_ID))),
        "PoliciesQuota": QUOTAS["PoliciesPerAccount"],
        "AssumeRolePolicySizeQuota": QUOTAS["ACLSizePerRole"],
        "VersionsPerPolicyQuota": POLICY_VERSIONS_MAX,
    }
    for name in ("AccessKeysPerUser", "GroupsPerUser", "PolicySize"):
        figures[f"{name}Quota"] = QUOTAS[name]
    for noun in ("User", "Group", "Role"):
        figures[f"{noun}sQuota"] = QUOTAS[f"{noun}sPerAccount"]
        figures[f"{noun}PolicySizeQuota"] = INLINE_SIZE_MAX[noun.lower()]
        figures[f"AttachedPoliciesPer{noun}Quota"] = QUOTAS[f"PoliciesPer{noun}"]
    return {
        "SummaryMap": {"entry": [{"key": key, "value": value} for key, value in figures.items()]}
    }


def _get_authorization_details(call: IamCall) -> Result:
    call.authorise("*")
    directory = call.directory
    used = {
        arn for each in directory.identities() for arn in (*each.attached_policies, each.boundary)
    }
    by_filter: dict[str, list[Entity]] = {
        "User": [*directory.all(User)],
        "Group": [*directory.all(Group)],
        "Role": [*directory.all(Role)],
        "LocalManagedPolicy": [*directory.all(ManagedPolicy)],
        "AWSManagedPolicy": [policy for arn, policy in built_in_policies().items() if arn in used],
    }
    wanted = set(call.parameters.get("Filter") or by_filter)
    entities = (each for name in wanted for each in by_filter[name])
    found, result = entity_page(call, entities, DETAILS_PER_PAGE)
    for kind in (User, Group, Role):
        result[f"{NOUNS[kind]}DetailList"] = [
            _with_policies(directory, each) for each in found if isinstance(each, kind)
        ]
    policies = [each for each in found if isinstance(each, ManagedPolicy)]
    result["Policies"] = policy_summaries(directory, policies)
    for policy, described in zip(policies, result["Policies"], strict=True):
        described["PolicyVersionList"] = [
            version_details(policy, each) for each in reversed(policy.versions)
        ]
    return result


def _with_policies(directory: Directory, identity: Identity) -> Result:
    result = details(directory, identity)
    result["AttachedManagedPolicies"] = attachment_list(identity.attached_policies)
    result[f"{NOUNS[type(identity)]}PolicyList"] = [
        {"PolicyName": name, "PolicyDocument": encoded(document)}
        for name, document in identity.inline_policies.items()
    ]
    if isinstance(identity, User):
        result["GroupList"] = [group.name for group in directory.groups_of(identity)]
    if isinstance(identity, Role):
        result["InstanceProfileList"] = []
    return result


HANDLERS: Final[Mapping[str, Handler]] = {
    "GetAccountSummary": _get_summary,
    "GetAccountAuthorizationDetails": _get_authorization_details,
}
