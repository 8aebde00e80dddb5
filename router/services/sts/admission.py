"""Decides whether a caller gets a session.

The modes `open` and `report` give one to everybody. Sessions cannot be listed, so an operator could not find such
sessions before switching to `enforce`. The checks therefore run in every mode, and the token records their outcome.
"""

from collections.abc import Mapping

from catalog.identities.permissions import trust_policy_of
from catalog.identities.rows import Role
from datamodel.errors import AccessDeniedError, DynamoDBError
from datamodel.policies.principals import Principal, PrincipalKind
from router.access.authorisation import decide
from router.services.serving import ServiceCall
from router.services.sts.role_sessions import RoleRequest


class Admission:
    """The checks of one call.

    Attributes:
        is_proven: Whether all checks so far have passed.
    """

    def __init__(self, call: ServiceCall) -> None:
        self.is_proven = call.context.refusal is None
        self._call = call

    @property
    def caller(self) -> Principal:
        """The principal that makes the call."""
        principal = self._call.context.principal
        assert principal is not None
        return principal

    async def check_signature(self) -> None:
        """Check the signature of a call that an open router has admitted without checking it."""
        context, access = self._call.context, self._call.services.access
        if context.is_exempt and self.is_proven:
            try:
                request = context.signed_request(self._call.body)
                signing_name = self._call.service.signing_name
                context.principal = await access.authenticator.authenticate(request, signing_name)
            except DynamoDBError as error:
                self.refuse(error)

    def refuse(self, error: DynamoDBError) -> None:
        """Record a failed check. Raises the error if the mode is `enforce`."""
        self.is_proven = False
        self._call.services.access.refuse(self._call.context, self._call.operation, error)

    def authorise(self, request: RoleRequest, further_keys: Mapping[str, str]) -> Role:
        """Return the role if the caller may assume it. A missing role is refused like one that trusts nobody."""
        role = self._call.services.access.identities.directory.by_arn(Role, request.role_arn)
        if role is None:
            error = self._denial(next(request.actions()), request)
            self.refuse(error)
            raise error
        keys = request.condition_keys(role) | dict(further_keys)
        for action in request.actions():
            decision = decide(self._call, action, request.role_arn, keys, trust_policy_of(role))
            if not decision.is_allowed:
                self.refuse(self._denial(action, request))
        return role

    def _denial(self, action: str, request: RoleRequest) -> AccessDeniedError:
        if self.caller.kind is PrincipalKind.WEB_IDENTITY:
            return AccessDeniedError("Not authorized to perform sts:AssumeRoleWithWebIdentity")
        return AccessDeniedError(
            f"User: {self.caller.arn} is not authorized to perform: {action} on resource: {request.role_arn}"
        )
