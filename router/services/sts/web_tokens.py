"""Reads and verifies OpenID Connect tokens. No message repeats a token or its signature."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Annotated, Any, Final

import jwt
import msgspec
from msgspec import Meta, field

from catalog.identities.directory import Directory
from catalog.identities.rows import OidcProvider
from datamodel.api.identity_requests import STS
from datamodel.api.query_errors import InvalidParameter
from datamodel.policies.principals import Principal, PrincipalKind
from datamodel.policies.variables import ContextValue
from router.services.sts.discovery import Jwk
from router.services.sts.errors import ExpiredIdentityToken, InvalidIdentityToken
from router.services.sts.role_sessions import DEFAULT_DURATION_S

ALGORITHMS: Final = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512")
"""The signature algorithms that AWS accepts. None is symmetric, so a public key can never serve as a secret."""
CLOCK_SKEW_S: Final = 300
"""How far the issuer's clock may differ from the router's, either way, as on AWS."""
KEYS_TRIED_MAX: Final = 8
"""Maximum keys of its issuer that are tried on a token that names no key."""

_AWS: Final = "https://aws.amazon.com"
_FLAT_TAG: Final = f"{_AWS}/tags/principal_tags/"
"""The prefix of a claim that holds one tag, for issuers that cannot nest claims. The tag's key follows it."""
_SERVICE_PREFIXES: Final = ("aws", "iam", "sts")
"""Reserved host names. The claims of an issuer with such a name would pass for the request's condition keys."""
_Time = Annotated[float, Meta(ge=0, le=1e15)]


class _Tags(msgspec.Struct):
    principal_tags: dict[str, tuple[str]] = {}
    transitive_tag_keys: list[str] = []


class _Claims(msgspec.Struct):
    iss: str
    sub: Annotated[str, Meta(min_length=1, max_length=1024)]
    aud: str | tuple[str, ...]
    exp: _Time
    nbf: _Time = 0
    iat: _Time = 0
    azp: str | None = None
    amr: str | tuple[str, ...] = ()
    tags: _Tags = field(default_factory=_Tags, name=f"{_AWS}/tags")
    flat_transitive_tag_keys: str | tuple[str, ...] = field(
        default=(), name=f"{_AWS}/tags/transitive_tag_keys"
    )
    source_identity: str | None = field(default=None, name=f"{_AWS}/source_identity")
    session_name: str | None = field(default=None, name=f"{_AWS}/role_session_name")
    duration_s: int | None = field(default=None, name=f"{_AWS}/session_duration")
    roles: str | tuple[str, ...] | None = field(default=None, name=f"{_AWS}/roles")


def _values(claim: str | tuple[str, ...]) -> tuple[str, ...]:
    return (claim,) if isinstance(claim, str) else claim


def _condition_value(claim: object) -> ContextValue:
    """A claim as conditions compare it: a text, or the texts of a list. None for an object or null."""
    if isinstance(claim, list):
        texts = (_condition_value(each) for each in claim if not isinstance(each, list))
        return tuple(text for text in texts if isinstance(text, str)) or None
    if isinstance(claim, bool | int | float):
        return str(claim).lower()
    return claim if isinstance(claim, str) else None


class WebToken:
    """A token. Nothing that it says counts before `verify` has returned.

    Attributes:
        key_id: The key that it says it was signed with.
        claims: What it says.
    """

    def __init__(self, text: str) -> None:
        """Read a token. Raises `InvalidIdentityToken`."""
        self._text = text.strip()  # SDKs send a token file with its final newline
        try:
            parts = jwt.PyJWS().decode_complete(self._text, options={"verify_signature": False})
            self.claims = msgspec.json.decode(parts["payload"], type=_Claims)
            self._payload = msgspec.json.decode(parts["payload"], type=dict[str, Any])
        except msgspec.ValidationError as error:
            raise InvalidIdentityToken(
                f"The token has a missing or invalid claim: {error}"
            ) from None
        except (jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError):
            raise InvalidIdentityToken("The ID Token provided is not a valid JWT.") from None
        self.key_id: str | None = parts["header"].get("kid")
        self._algorithm: str = parts["header"].get("alg")
        if self._algorithm not in ALGORITHMS:
            raise InvalidIdentityToken(
                f"The token must be signed with one of {', '.join(ALGORITHMS)}"
            )

    def provider(self, directory: Directory) -> OidcProvider:
        """Return the registered provider that the token names. Raises `InvalidIdentityToken`."""
        issuer = self.claims.iss
        for url in (issuer, issuer.removesuffix("/")):
            found = directory.get(OidcProvider, url.removeprefix("https://"))
            if found is not None and f"https://{found.name}" == url:
                return found
        raise InvalidIdentityToken(
            f"No OpenIDConnect provider found in your account for {issuer[:255]}"
        )

    def audience(self, provider: OidcProvider) -> str:
        """Return the provider's client id that the token is for. Raises `InvalidIdentityToken`."""
        for audience in _values(self.claims.azp or self.claims.aud):
            if audience in provider.client_ids:
                return audience
        raise InvalidIdentityToken("Incorrect token audience")

    def verify(self, directory: Directory, keys: Sequence[Jwk], now_s: float) -> Principal:
        """Check issuer, signature, times and audience, and return the token's holder.

        Raises:
            InvalidIdentityToken, ExpiredIdentityToken: The token proves nothing.
        """
        claims, provider = self.claims, self.provider(directory)
        if not keys:
            raise InvalidIdentityToken(
                "Couldn't retrieve verification key from your identity provider"
            )
        if not any(map(self._is_signed_with, keys[:KEYS_TRIED_MAX])):
            raise InvalidIdentityToken("Token signature invalid")
        if now_s >= claims.exp + CLOCK_SKEW_S:
            raise ExpiredIdentityToken(
                f"Token expired: current date/time {int(now_s)} must be before the expiration date/time "
                f"{int(claims.exp)}"
            )
        if max(claims.nbf, claims.iat) > now_s + CLOCK_SKEW_S:
            raise InvalidIdentityToken("The token is not valid yet")
        arn, prefix, audience = (
            directory.arn(provider),
            provider.name.lower(),
            self.audience(provider),
        )
        original = _values(claims.aud)
        return Principal(
            kind=PrincipalKind.WEB_IDENTITY,
            arn=arn,
            account_id=directory.account_id,
            user_id=f"{arn}:{audience}:{claims.sub}",
            name=claims.sub,
            condition_keys={
                "aws:federatedprovider": arn,
                f"{prefix}:sub": claims.sub,
                f"{prefix}:aud": audience,
                f"{prefix}:oaud": original[0] if len(original) == 1 else original or None,
                f"{prefix}:amr": _values(claims.amr) or None,
            },
            claim_keys=self.claim_keys(prefix),
        )

    def claim_keys(self, prefix: str) -> dict[str, ContextValue]:
        """Return all claims as condition keys: `PREFIX:CLAIM`, and `PREFIX:CLAIM/MEMBER` for those of an object.

        AWS offers a growing list of claims for each well-known issuer. With all of them, no Deny is passed over.
        """
        if prefix in _SERVICE_PREFIXES:
            return {}
        keys: dict[str, ContextValue] = {}
        # Of names that differ only in case, the one in lower case comes last and wins.
        for name, claim in sorted(self._payload.items()):
            members = claim.items() if isinstance(claim, dict) else ()
            for path, value in ((name, claim), *((f"{name}/{key}", v) for key, v in members)):
                # With a colon, a claim could pass for one of an issuer at another port.
                keys[f"{prefix}:{path.lower().replace(':', '/')}"] = _condition_value(value)
        return keys

    def _is_signed_with(self, key: Jwk) -> bool:
        if key.get("use", "sig") != "sig" or key.get("alg", self._algorithm) != self._algorithm:
            return False
        # PyJWT reports a malformed key, or a private one, by built-in exceptions too.
        with suppress(jwt.PyJWTError, ValueError, TypeError, KeyError, AttributeError):
            public_key = jwt.PyJWK(key, self._algorithm)
            jwt.PyJWS().decode(self._text, public_key, algorithms=[self._algorithm])
            return True
        return False

    def role_parameters(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Combine a request with the token's claims into parameters as AssumeRole takes them.

        Raises:
            InvalidParameter: The session has no name, or two.
            InvalidIdentityToken: A claim forbids the role or breaks a constraint.
        """
        claims = self.claims
        if claims.roles is not None and request["RoleArn"] not in _values(claims.roles):
            raise InvalidIdentityToken("The roles claim of the token does not include the role")
        names = {request.get("RoleSessionName"), claims.session_name} - {None}
        if len(names) != 1:
            raise InvalidParameter(
                "RoleSessionName or the token's role_session_name claim is required, and they must not differ."
            )
        parameters = dict(request) | {
            "RoleSessionName": names.pop(),
            "Tags": [{"Key": key, "Value": value} for key, value in self._tags()],
            "TransitiveTagKeys": [
                *claims.tags.transitive_tag_keys,
                *_values(claims.flat_transitive_tag_keys),
            ],
        }
        if claims.source_identity is not None:
            parameters["SourceIdentity"] = claims.source_identity
        if claims.duration_s is not None:
            asked_s = request.get("DurationSeconds", DEFAULT_DURATION_S)
            parameters["DurationSeconds"] = min(asked_s, claims.duration_s)
        if failures := STS.parameter_failures("AssumeRole", parameters):
            raise InvalidIdentityToken(f"The token has an invalid claim: {failures[0]}")
        return parameters

    def _tags(self) -> Iterator[tuple[str, str]]:
        """Yield the session tags of the nested claim and of the flat ones. Raises `InvalidIdentityToken`."""
        for key, (value,) in self.claims.tags.principal_tags.items():
            yield key, value
        for name, claim in self._payload.items():
            if name.startswith(_FLAT_TAG):
                if not isinstance(claim, str):
                    raise InvalidIdentityToken(
                        f"The token has an invalid claim: {_FLAT_TAG}KEY must be a string"
                    )
                yield name.removeprefix(_FLAT_TAG), claim
