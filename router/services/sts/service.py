"""The operations of STS: who the caller is, and temporary credentials."""

from collections.abc import Mapping
from math import ceil
from typing import Any, Final, TypeAlias

from msgspec.structs import replace

from catalog.identities.ids import SESSION_KEY_PREFIX, new_key_id, new_secret
from catalog.identities.rows import ROOT_ID
from catalog.identities.sessions import Session, session_arn
from datamodel.api.identity_requests import STS
from datamodel.api.query_errors import InvalidParameter
from datamodel.errors import AccessDeniedError, ServiceUnavailableError
from datamodel.formatting import iso_time
from datamodel.policies.principals import PrincipalKind
from router.access.authentication import console_session_of
from router.services.identity_service import IdentityService
from router.services.serving import Handler, ServiceCall
from router.services.sts.admission import Admission
from router.services.sts.errors import (
    ExpiredIdentityToken,
    InvalidIdentityToken,
    PackedPolicyTooLarge,
)
from router.services.sts.role_sessions import RoleRequest
from runtime.access.secret_cipher import KeyringLocked
from runtime.access.session_tokens import TOKEN_BYTES_MAX, encrypt_session

USER_SESSION_S: Final = 43_200
ROOT_SESSION_S_MAX: Final = 3600

_ISSUE_CREDENTIALS: Final = ("AssumeRole", "GetSessionToken")

_Members: TypeAlias = dict[str, Any]
_Result: TypeAlias = dict[str, Any]


async def _get_caller_identity(_request: _Members, call: ServiceCall) -> _Result:
    caller = Admission(call).caller
    return {"Arn": caller.arn, "UserId": caller.user_id, "Account": caller.account_id}


async def _get_session_token(parameters: _Members, call: ServiceCall) -> _Result:
    admission = Admission(call)
    await admission.check_signature()
    _refuse_mfa(call, admission)
    caller = admission.caller
    if caller.is_temporary:
        error = AccessDeniedError("Cannot call GetSessionToken with session credentials")
        admission.refuse(error)
        raise error
    owner_id, duration_s = caller.user_id, parameters.get("DurationSeconds", USER_SESSION_S)
    if caller.kind is PrincipalKind.ROOT:
        owner_id, duration_s = ROOT_ID, min(duration_s, ROOT_SESSION_S_MAX)
    now_s = int(call.services.wall_clock())
    session = Session(owner_id=owner_id, issued_s=now_s, expires_s=now_s + duration_s)
    return await _issue(call, admission, session)


async def _assume_role(parameters: _Members, call: ServiceCall) -> _Result:
    admission = Admission(call)
    if "ProvidedContexts" in parameters:
        raise InvalidParameter("Quorate does not support ProvidedContexts.")
    await admission.check_signature()
    _refuse_mfa(call, admission)
    request = RoleRequest(parameters, admission.caller)
    await call.services.access.authenticator.refresh()
    return await _issue_for_role(call, admission, request, {})


async def _assume_role_with_web_identity(parameters: _Members, call: ServiceCall) -> _Result:
    from router.services.sts.web_tokens import WebToken  # PyJWT is slow to import

    admission = Admission(call)
    if "ProviderId" in parameters:
        raise InvalidParameter("Quorate accepts only OpenID Connect tokens: leave out ProviderId.")
    access = call.services.access
    directory = access.identities.directory
    try:
        token = WebToken(parameters.pop("WebIdentityToken"))
        await access.authenticator.refresh()
        url = f"https://{token.provider(directory).name}"
        keys = await access.find_issuer_keys(url, token.key_id)
        call.context.principal = token.verify(directory, keys, call.services.wall_clock())
        call.request = token.role_parameters(parameters)
    except (InvalidIdentityToken, ExpiredIdentityToken) as error:
        admission.refuse(error)
        raise
    result = {
        "SubjectFromWebIdentityToken": token.claims.sub,
        "Provider": token.claims.iss,
        "Audience": token.audience(token.provider(directory)),
    }
    further_keys = {} if token.claims.roles is None else {"sts:roleauthorizedbyidp": "true"}
    request = RoleRequest(call.request, admission.caller)
    return result | await _issue_for_role(call, admission, request, further_keys)


def _refuse_mfa(call: ServiceCall, admission: Admission) -> None:
    if "SerialNumber" in call.request or "TokenCode" in call.request:
        message = "MultiFactorAuthentication failed: Quorate has no MFA devices."
        admission.refuse(AccessDeniedError(message))


async def _issue_for_role(
    call: ServiceCall, admission: Admission, request: RoleRequest, further_keys: Mapping[str, str]
) -> _Result:
    role = admission.authorise(request, further_keys)
    directory = call.services.access.identities.directory
    session = request.session(directory, role, int(call.services.wall_clock()))
    result = await _issue(call, admission, session)
    return result | {
        "AssumedRoleUser": {
            "AssumedRoleId": f"{role.id}:{session.name}",
            "Arn": session_arn(directory.account_id, role, session.name),
        },
        "PackedPolicySize": result["SessionTokenUtilization"],
        "SourceIdentity": request.source_identity,
    }


async def _issue(call: ServiceCall, admission: Admission, session: Session) -> _Result:
    access, random_bytes = call.services.access, call.services.random_bytes
    key_id, secret = new_key_id(random_bytes, SESSION_KEY_PREFIX), new_secret(random_bytes)
    session = replace(session, revision=access.identities.revision, is_proven=admission.is_proven)
    bytes_min = call.request.get("MinimumSessionTokenSize", 0)
    try:
        await access.secret_cipher.prepare()
        token = encrypt_session(access.secret_cipher, session, key_id, secret, bytes_min)
    except KeyringLocked as error:
        raise ServiceUnavailableError(str(error)) from None
    if len(token) > TOKEN_BYTES_MAX:
        raise PackedPolicyTooLarge(
            f"The session token would have {len(token)} bytes; at most {TOKEN_BYTES_MAX} are allowed. "
            "Use smaller session policies or fewer session tags."
        )
    return {
        "Credentials": {
            "AccessKeyId": key_id,
            "SecretAccessKey": secret,
            "SessionToken": token,
            "Expiration": iso_time(session.expires_s),
        },
        "SessionTokenSize": len(token),
        "SessionTokenUtilization": ceil(100 * len(token) / TOKEN_BYTES_MAX),
    }


HANDLERS: Final[Mapping[str, Handler]] = {
    "AssumeRole": _assume_role,
    "AssumeRoleWithWebIdentity": _assume_role_with_web_identity,
    "GetCallerIdentity": _get_caller_identity,
    "GetSessionToken": _get_session_token,
}


class Sts(IdentityService):
    """STS in one router."""

    api = STS
    handlers = HANDLERS

    async def admit(self, call: ServiceCall) -> None:
        """Check the signature, unless a web identity token is the proof."""
        context, access = call.context, call.services.access
        if call.name == "AssumeRoleWithWebIdentity":
            await access.authenticator.check_catalog()
            return
        await super().admit(call)
        if (
            not context.is_exempt
            and call.name in _ISSUE_CREDENTIALS
            and console_session_of(context.signed_request(call.body))
        ):
            # The credentials would outlive the session.
            error = AccessDeniedError("A console session cannot get temporary credentials.")
            access.refuse(context, call.operation, error)
            context.is_exempt = True
