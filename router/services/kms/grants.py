"""The operations on grants of KMS keys. A grant counts at once, so its token is only another name for it."""

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from catalog.kms.rows import GRANTS_MAX, Constraints, KmsGrant, KmsKey
from datamodel.errors import ValidationError
from router.access.authorisation import require
from router.services.kms.calls import KmsCall
from services.kms.condition_keys import KmsConditionKeys
from services.kms.errors import InvalidGrantToken, LimitExceeded, NotFound, Unsupported
from services.kms.policies import EQUALS, SUBSET, also_allowing, principal_id
from services.kms.requests import Members, required

CONSTRAINT_PAIRS_MAX: Final = 8
CONSTRAINT_LENGTH_MAX: Final = 384
"""AWS's limits on a grant's constraint: the number of its pairs, and the characters of each value."""

_TOKEN: Final = re.compile(r"([0-9a-f-]{36})/([0-9a-f]{64})")
_NOT_SYMMETRIC: Final = frozenset(
    (
        "Sign",
        "Verify",
        "GetPublicKey",
        "GenerateMac",
        "VerifyMac",
        "DeriveSharedSecret",
        "Encapsulate",
        "Decapsulate",
    )
)


def _create_grant(call: KmsCall) -> Members:
    request, find = call.request, call.identities.find_identity
    operations, constraints = request["Operations"], _constraints(request)
    if not operations or _NOT_SYMMETRIC.intersection(operations):
        raise ValidationError("Operations must be one or more that a symmetric key supports")
    key = call.directory.enabled(call.key())
    grantee, retiring = required(request, "GranteePrincipal"), request.get("RetiringPrincipal", "")
    grant = KmsGrant(
        key.key_id,
        call.random_bytes(32).hex(),
        call.now_ms,
        grantee,
        principal_id(grantee, find),
        tuple(sorted(set(operations))),
        constraints,
        request.get("Name", ""),
        retiring,
        retiring and principal_id(retiring, find),
    )
    for old in call.directory.grants_of(key):
        if grant.name and old.name == grant.name and _terms(old) == _terms(grant):
            return {"GrantId": old.grant_id, "GrantToken": old.row_name}
    if len(call.directory.grants) >= GRANTS_MAX:
        raise LimitExceeded(f"A cluster can have at most {GRANTS_MAX} grants")
    call.change(key)  # so that a retry cannot overtake its first attempt, and make a second grant
    call.add(grant)
    call.record("GrantId", grant.grant_id)
    return {"GrantId": grant.grant_id, "GrantToken": grant.row_name}


def _terms(grant: KmsGrant) -> KmsGrant:
    return replace(grant, grant_id="", created_ms=0, version=0)


def _constraints(request: Members) -> Constraints:
    constraints: Constraints = request.get("Constraints", {})
    for name, pairs in constraints.items():
        if name not in (EQUALS, SUBSET):
            raise Unsupported(f"Quorate does not support the constraint {name}")
        longest = max(map(len, (*pairs, *pairs.values())), default=0)
        if len(pairs) > CONSTRAINT_PAIRS_MAX or longest > CONSTRAINT_LENGTH_MAX:
            raise ValidationError(
                f"{name} may have {CONSTRAINT_PAIRS_MAX} pairs of up to {CONSTRAINT_LENGTH_MAX} characters"
            )
    return constraints


def _grant(call: KmsCall, key: KmsKey, grant_id: str) -> KmsGrant:
    grant = call.directory.grants.get(f"{key.key_id}/{grant_id}")
    if grant is None:
        raise NotFound(f"Grant ID {grant_id} not found")
    return grant


def _revoke_grant(call: KmsCall) -> None:
    call.remove(_grant(call, call.key(), call.request["GrantId"]))


def _retire_grant(call: KmsCall) -> None:
    request, directory = call.request, call.directory
    if "GrantToken" not in request:
        reference, grant_id = required(request, "KeyId"), required(request, "GrantId")
    elif token := _TOKEN.fullmatch(request["GrantToken"]):
        reference, grant_id = token.groups()
    else:
        raise InvalidGrantToken
    key = directory.key(reference)
    grant = _grant(call, key, grant_id)
    # The grant says who may retire it; the key policy does not.
    grantee_id = grant.grantee_id if "RetireGrant" in grant.operations else ""
    allowed = frozenset((directory.account_id, grant.retiring_id, grantee_id)) - {""}
    arn, keys = directory.arn(key.key_id), KmsConditionKeys(directory, request, key)
    require(call.caller, "kms:RetireGrant", arn, keys, also_allowing(None, allowed))
    call.remove(grant)


def _list_grants(call: KmsCall) -> Members:
    grant_id, grantee = call.request.get("GrantId"), call.request.get("GranteePrincipal")
    grants = call.directory.grants_of(call.key())
    return _page(
        call, (g for g in grants if grant_id in (None, g.grant_id) and grantee in (None, g.grantee))
    )


def _list_retirable_grants(call: KmsCall) -> Members:
    call.require()
    retiring = principal_id(
        required(call.request, "RetiringPrincipal"), call.identities.find_identity
    )
    return _page(call, (g for g in call.directory.grants.values() if g.retiring_id == retiring))


def _page(call: KmsCall, grants: Iterable[KmsGrant]) -> Members:
    def describe(grant: KmsGrant) -> Members:
        optional = {"RetiringPrincipal": grant.retiring, "Constraints": grant.constraints}
        return {
            "KeyId": call.directory.arn(grant.key_id),
            "GrantId": grant.grant_id,
            "Name": grant.name,
            "CreationDate": grant.created_ms / 1000,
            "GranteePrincipal": grant.grantee,
            "IssuingAccount": f"arn:aws:iam::{call.directory.account_id}:root",
            "Operations": grant.operations,
            **{name: value for name, value in optional.items() if value},
        }

    return call.page("Grants", {each.row_name: each for each in grants}, describe)


OPERATIONS: Final = {
    "CreateGrant": _create_grant,
    "RevokeGrant": _revoke_grant,
    "RetireGrant": _retire_grant,
    "ListGrants": _list_grants,
    "ListRetirableGrants": _list_retirable_grants,
}
