"""Key policies and grants, as the policies that `datamodel.policies.evaluation` takes.

A grant that covers a request counts as one more Allow in the key policy. So a Deny anywhere still wins, and
permissions boundaries and session policies limit a grantee as they limit any principal that a resource names.
"""

import json
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from catalog.kms.rows import Constraints, KmsGrant, KmsKey
from datamodel.policies.bindings import FindIdentity, bind_principals
from datamodel.policies.documents import MalformedPolicy, Policy, PolicyKind, parse_policy
from datamodel.policies.grammar import InvalidPrincipal, WrittenStatement, account_of
from datamodel.policies.statements import Statement
from services.kms.errors import InvalidArn, LimitExceeded, MalformedPolicyDocument

POLICY_BYTES_MAX: Final = 32_768
"""Maximum size of a key policy, as on AWS."""
EQUALS: Final = "EncryptionContextEquals"
SUBSET: Final = "EncryptionContextSubset"
COMPILED_MAX: Final = 256
"""Parsed policies that are cached, so that a call need not parse one. Most keys share the default policy."""
READING: Final = ("Describe", "Get", "List")


def default_policy(principal: str) -> str:
    """Return the key policy that allows a principal everything. For an account, IAM policies then decide."""
    statement = {
        "Sid": "Enable IAM User Permissions",
        "Effect": "Allow",
        "Principal": {"AWS": principal},
        "Action": "kms:*",
        "Resource": "*",
    }
    document = {"Version": "2012-10-17", "Id": "key-default-1", "Statement": [statement]}
    return json.dumps(document, indent=2)


def managed_policy(account_id: str) -> str:
    """Return the policy of the AWS managed key: IAM policies may allow to look at it."""
    statement = {
        "Sid": "Allow direct access to key metadata to the account",
        "Effect": "Allow",
        "Principal": {"AWS": f"arn:aws:iam::{account_id}:root"},
        "Action": [f"kms:{verb}*" for verb in READING],
        "Resource": "*",
    }
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=2)


def checked_policy(document: str, find: FindIdentity) -> dict[str, str]:
    """Check a new key policy, and return the unique ids of its users and roles. Raises a `DynamoDBError`."""
    if len(document.encode()) > POLICY_BYTES_MAX:
        raise LimitExceeded(f"A key policy may have at most {POLICY_BYTES_MAX} bytes")
    try:
        return bind_principals(parse_policy(document, PolicyKind.KEY), find)
    except InvalidPrincipal:
        raise MalformedPolicyDocument(
            "Policy contains a statement with one or more invalid principals."
        ) from None
    except MalformedPolicy as error:
        raise MalformedPolicyDocument(error.message) from None


def principal_id(principal: str, find: FindIdentity) -> str:
    """Return the account id or unique id of a grant's principal. Raises `InvalidArn`."""
    try:
        return account_of(principal) or checked_policy(default_policy(principal), find)[principal]
    except MalformedPolicyDocument:
        raise InvalidArn(f"ARN does not refer to a valid principal: {principal}") from None


def key_policy(key: KmsKey) -> Policy:
    """Return a key's compiled policy."""
    return _compiled(key.policy, tuple(key.policy_ids.items()))


@lru_cache(COMPILED_MAX)
def _compiled(document: str, ids: tuple[tuple[str, str], ...]) -> Policy:
    return parse_policy(document, PolicyKind.KEY, dict(ids))


@lru_cache(COMPILED_MAX)
def also_allowing(policy: Policy | None, principal_ids: frozenset[str]) -> Policy:
    """Return a key policy with one more statement, which allows these principals the request at hand."""
    principals = {"AWS": sorted(principal_ids)}
    written = WrittenStatement(frozenset(), "", "Allow", ["*"], ["*"], principals, [])
    own = () if policy is None else policy.statements
    return Policy(PolicyKind.KEY, "", (*own, Statement(written, {}, variables=False)))


def allows_context(constraints: Constraints, context: Mapping[str, str]) -> bool:
    """Whether an encryption context meets a grant's constraints. The case of its keys does not count."""
    if EQUALS in constraints and _pairs(constraints[EQUALS]) != _pairs(context):
        return False
    return _pairs(constraints.get(SUBSET, {})) <= _pairs(context)


def allows_child(parent: KmsGrant, operations: list[str], constraints: Constraints) -> bool:
    """Whether a grantee may pass these permissions on: only its own operations, under constraints as strict."""
    if EQUALS in parent.constraints and EQUALS not in constraints:
        return False
    least = constraints.get(EQUALS, constraints.get(SUBSET, {}))
    return set(operations) <= set(parent.operations) and allows_context(parent.constraints, least)


def _pairs(context: Mapping[str, str]) -> set[tuple[str, str]]:
    return {(name.lower(), value) for name, value in context.items()}
