"""Entities as IAM's answers show them."""

from collections import Counter
from collections.abc import Iterable
from urllib.parse import quote

from catalog.identities.directory import Directory
from catalog.identities.rows import Entity, Identity, ManagedPolicy, PolicyVersion, Role
from datamodel.formatting import iso_time
from datamodel.policies.bindings import show_principals
from router.services.iam.calls import NOUNS, Result


def encoded(document: str) -> str:
    """Percent-encode a policy document, as every answer does."""
    return quote(document, safe="")


def tag_list(entity: Entity) -> list[Result]:
    """List an entity's tags."""
    return [{"Key": key, "Value": value} for key, value in entity.tags.items()]


def summary(directory: Directory, entity: Entity) -> Result:
    """Describe an entity as listings do, which show neither tags nor boundaries."""
    noun = NOUNS[type(entity)]
    result: Result = {
        "Path": entity.path,
        f"{noun}Name": entity.name,
        f"{noun}Id": entity.id,
        "Arn": directory.arn(entity),
        "CreateDate": iso_time(entity.created_s),
    }
    if isinstance(entity, Role):
        trust = show_principals(entity.trust_policy, entity.trusted_ids, directory.arn_of_id)
        result["AssumeRolePolicyDocument"] = encoded(trust)
        result["Description"] = entity.description
        result["MaxSessionDuration"] = entity.session_max_s
    return result


def details(directory: Directory, identity: Identity) -> Result:
    """Describe an identity with its tags and its boundary."""
    result = summary(directory, identity) | {"Tags": tag_list(identity) or None}
    if identity.boundary is not None:
        result["PermissionsBoundary"] = {
            "PermissionsBoundaryType": "Policy",
            "PermissionsBoundaryArn": identity.boundary,
        }
    return result


def attachment_list(arns: Iterable[str]) -> list[Result]:
    """List attached policies."""
    return [{"PolicyName": arn.rpartition("/")[2], "PolicyArn": arn} for arn in arns]


def policy_summaries(directory: Directory, policies: Iterable[ManagedPolicy]) -> list[Result]:
    """Describe managed policies as listings do."""
    identities = directory.identities()
    attachments = Counter(arn for each in identities for arn in each.attached_policies)
    boundaries = Counter(each.boundary for each in identities)
    return [
        {
            **summary(directory, policy),
            "DefaultVersionId": policy.default_version,
            "AttachmentCount": attachments[directory.arn(policy)],
            "PermissionsBoundaryUsageCount": boundaries[directory.arn(policy)],
            "IsAttachable": True,
            "UpdateDate": iso_time(policy.versions[-1].created_s),
        }
        for policy in policies
    ]


def version_summary(policy: ManagedPolicy, version: PolicyVersion) -> Result:
    """Describe a version of a managed policy without its document."""
    return {
        "VersionId": version.id,
        "IsDefaultVersion": version.id == policy.default_version,
        "CreateDate": iso_time(version.created_s),
    }


def version_details(policy: ManagedPolicy, version: PolicyVersion) -> Result:
    """Describe a version of a managed policy with its document."""
    return version_summary(policy, version) | {"Document": encoded(version.document)}
