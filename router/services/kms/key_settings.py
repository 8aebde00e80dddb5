"""The operations on a KMS key's policy, tags and description."""

from dataclasses import replace
from typing import Final

from catalog.kms.rows import KmsKey
from datamodel.policies.bindings import show_principals
from router.access.authorisation import decide, is_checked
from router.services.kms.calls import KmsCall
from services.kms.condition_keys import KmsConditionKeys
from services.kms.errors import InvalidTags, MalformedPolicyDocument, NotFound
from services.kms.policies import checked_policy, key_policy
from services.kms.requests import Members, checked_tags

POLICY_NAME: Final = "default"
TAGS_MAX: Final = 50
"""Maximum tags of one key, as on AWS."""


def with_policy(call: KmsCall, key: KmsKey) -> KmsKey:
    """Return a key with the request's policy, unless the caller could never change that again."""
    document = call.request["Policy"]
    ids = checked_policy(document, call.identities.find_identity)
    key = replace(key, policy=document, policy_ids=ids)
    if is_checked(call.caller) and not call.request.get("BypassPolicyLockoutSafetyCheck"):
        arn, keys = call.directory.arn(key.key_id), KmsConditionKeys(call.directory, {}, key)
        if not decide(call.caller, "kms:PutKeyPolicy", arn, keys, key_policy(key)):
            raise MalformedPolicyDocument(
                "The new key policy will not allow you to update the key policy in the future."
            )
    return key


def with_tags(call: KmsCall, key: KmsKey) -> KmsKey:
    """Return a key with the request's tags added."""
    tags = key.tags | checked_tags(call.request.get("Tags", ()))
    if len(tags) > TAGS_MAX:
        raise InvalidTags("Too many tags")
    return replace(key, tags=tags)


def _key_of_policy(call: KmsCall) -> KmsKey:
    key = call.key()
    if call.request.get("PolicyName", POLICY_NAME) != POLICY_NAME:
        raise NotFound("No such policy exists")
    return key


def _put_key_policy(call: KmsCall) -> None:
    call.change(with_policy(call, _key_of_policy(call)))


def _get_key_policy(call: KmsCall) -> Members:
    key = _key_of_policy(call)
    document = show_principals(key.policy, key.policy_ids, call.identities.arn_of_id)
    return {"Policy": document, "PolicyName": POLICY_NAME}


def _list_key_policies(call: KmsCall) -> Members:
    call.key()
    return call.page("PolicyNames", {POLICY_NAME: POLICY_NAME}, str)


def _tag_resource(call: KmsCall) -> None:
    call.change(with_tags(call, call.directory.changeable(call.key())))


def _untag_resource(call: KmsCall) -> None:
    key, removed = call.directory.changeable(call.key()), set(call.request["TagKeys"])
    call.change(key, tags={name: value for name, value in key.tags.items() if name not in removed})


def _list_resource_tags(call: KmsCall) -> Members:
    tags = {tag[0]: tag for tag in call.key().tags.items()}
    return call.page("Tags", tags, lambda tag: {"TagKey": tag[0], "TagValue": tag[1]})


def _update_key_description(call: KmsCall) -> None:
    call.change(call.directory.changeable(call.key()), description=call.request["Description"])


OPERATIONS: Final = {
    "PutKeyPolicy": _put_key_policy,
    "GetKeyPolicy": _get_key_policy,
    "ListKeyPolicies": _list_key_policies,
    "TagResource": _tag_resource,
    "UntagResource": _untag_resource,
    "ListResourceTags": _list_resource_tags,
    "UpdateKeyDescription": _update_key_description,
}
