"""The rules of a role's session: what may be asked for, which permissions that needs, and what is inherited."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from catalog.identities.directory import Directory
from catalog.identities.rows import ManagedPolicy, Role
from catalog.identities.sessions import Session
from datamodel.api.query_errors import InvalidParameter, MalformedPolicyDocument
from datamodel.policies.documents import (
    MAX_SESSION_POLICIES_SIZE,
    MalformedPolicy,
    PolicyKind,
    parse_policy,
    policy_size,
)
from datamodel.policies.principals import Principal, PrincipalKind
from datamodel.policies.variables import ContextValue
from router.services.sts.errors import InvalidParameterValue, PackedPolicyTooLarge

DEFAULT_DURATION_S: Final = 3600
CHAINED_DURATION_S_MAX: Final = 3600
POLICY_ARNS_MAX: Final = 10
SOURCE_IDENTITY: Final = "aws:sourceidentity"


class RoleRequest:
    """A request for a role's session. Creating it checks all that can be checked without looking anything up.

    Attributes:
        parameters: As AssumeRole takes them.
        tags: The session tags that it passes.
        inherited_tags: The transitive tags of the calling session.
        source_identity: The one that it passes or inherits.
    """

    def __init__(self, parameters: Mapping[str, Any], caller: Principal) -> None:
        """Check the parameters. Raises the `QueryError` for the client."""
        self.parameters = parameters
        self.role_arn: str = parameters["RoleArn"]
        self.tags = {tag["Key"]: tag["Value"] for tag in parameters.get("Tags", ())}
        self.inherited_tags = {key: caller.tags[key] for key in caller.transitive_tag_keys}
        inherited_identity = caller.condition_keys.get(SOURCE_IDENTITY)
        self.source_identity: str | None = parameters.get("SourceIdentity", inherited_identity)
        self._caller = caller
        self._transitive = {key.lower() for key in parameters.get("TransitiveTagKeys", ())}
        self._policy_arns = tuple(each["arn"] for each in parameters.get("PolicyArns", ()))
        if not self.role_arn.startswith("arn:") or self.role_arn.count(":") < 5:
            raise InvalidParameter(f"{self.role_arn} is invalid")
        if inherited_identity not in (None, self.source_identity):
            raise InvalidParameter(
                "The source identity is already set for this assume role session"
            )
        self._check_tags()
        self._check_policies()

    def _check_tags(self) -> None:
        keys = {key.lower() for key in self.tags}
        if len(keys) < len(self.parameters.get("Tags", ())):
            raise InvalidParameterValue(
                "Duplicate tag keys found. Please note that Tag keys are case insensitive."
            )
        if any(key.startswith("aws:") for key in keys):
            raise InvalidParameterValue("Tag keys beginning with aws: are reserved for system use.")
        if any(key.lower() in keys for key in self.inherited_tags):
            raise InvalidParameterValue(
                "One of the specified transitive tag keys can't be set because it conflicts with a transitive "
                "tag key from the calling session."
            )
        if keys and not self._transitive <= keys:
            raise InvalidParameterValue(
                "The specified transitive tag key must be included in the requested tags."
            )

    def _check_policies(self) -> None:
        if len(self._policy_arns) > POLICY_ARNS_MAX:
            raise InvalidParameter(f"Cannot provide more than {POLICY_ARNS_MAX} policy ARNs.")
        document = self.parameters.get("Policy", "")
        size = policy_size(document) + sum(map(len, self._policy_arns))
        if size > MAX_SESSION_POLICIES_SIZE:
            raise PackedPolicyTooLarge(
                f"The session policies have {size} characters; at most {MAX_SESSION_POLICIES_SIZE} are allowed."
            )
        if document:
            try:
                parse_policy(document, PolicyKind.SESSION)
            except MalformedPolicy as error:
                raise MalformedPolicyDocument(error.message) from None

    def actions(self) -> Iterator[str]:
        """Yield the actions that the caller needs on the role."""
        is_web = self._caller.kind is PrincipalKind.WEB_IDENTITY
        yield "sts:AssumeRoleWithWebIdentity" if is_web else "sts:AssumeRole"
        if self.tags or self.inherited_tags:
            yield "sts:TagSession"
        if self.source_identity is not None:
            yield "sts:SetSourceIdentity"

    def condition_keys(self, role: Role) -> dict[str, ContextValue]:
        """Return the request's condition keys by lower-case name."""
        requested = self.inherited_tags | self.tags
        keys: dict[str, ContextValue] = {
            "sts:externalid": self.parameters.get("ExternalId"),
            "sts:rolesessionname": self.parameters["RoleSessionName"],
            "sts:sourceidentity": self.source_identity,
            "sts:transitivetagkeys": tuple(self.parameters.get("TransitiveTagKeys", ())) or None,
            "aws:tagkeys": tuple(requested) or None,
        }
        for prefix, tags in (
            ("aws:requesttag", requested),
            ("aws:resourcetag", role.tags),
            ("iam:resourcetag", role.tags),
        ):
            keys |= {f"{prefix}/{key.lower()}": value for key, value in tags.items()}
        return keys

    def session(self, directory: Directory, role: Role, now_s: int) -> Session:
        """Return the session for an authorised caller. Raises `InvalidParameter`."""
        duration_s = self.parameters.get("DurationSeconds", DEFAULT_DURATION_S)
        # AWS counts the credentials of GetSessionToken as a link of a chain too.
        if self._caller.is_temporary and duration_s > CHAINED_DURATION_S_MAX:
            raise InvalidParameter(
                "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining."
            )
        if duration_s > role.session_max_s:
            raise InvalidParameter(
                "The requested DurationSeconds exceeds the MaxSessionDuration set for this role."
            )
        if any(directory.by_arn(ManagedPolicy, arn) is None for arn in self._policy_arns):
            raise InvalidParameter(
                "At least one Policy ARN in the PolicyArns parameter does not match an existing IAM Managed "
                "Policy ARN."
            )
        keys: dict[str, ContextValue] = {SOURCE_IDENTITY: self.source_identity}
        if self._caller.kind is PrincipalKind.WEB_IDENTITY:
            keys |= self._caller.condition_keys
        transitive = (key for key in self.tags if key.lower() in self._transitive)
        return Session(
            owner_id=role.id,
            issued_s=now_s,
            expires_s=now_s + duration_s,
            name=self.parameters["RoleSessionName"],
            policy=self.parameters.get("Policy"),
            policy_arns=self._policy_arns,
            tags=self.inherited_tags | self.tags,
            transitive_tag_keys=(*self.inherited_tags, *transitive),
            condition_keys={key: value for key, value in keys.items() if value is not None},
        )
