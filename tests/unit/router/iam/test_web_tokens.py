"""Signatures of web identity tokens, verified in this process, where a warning of PyJWT fails the test."""

from functools import cache
from types import SimpleNamespace

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from catalog.identities.directory import Directory
from catalog.identities.rows import OidcProvider
from router.services.sts.errors import InvalidIdentityToken
from router.services.sts.web_tokens import ALGORITHMS, WebToken

PROVIDER = OidcProvider(id="provider", name="issuer.example.com", client_ids=("quorate",))
DIRECTORY = Directory(SimpleNamespace(rows=lambda _: {PROVIDER.id: PROVIDER}), "000000000000")
CLAIMS = {"iss": f"https://{PROVIDER.name}", "sub": "orders", "aud": "quorate", "exp": 1000}
CURVES = {"ES256": ec.SECP256R1, "ES384": ec.SECP384R1, "ES512": ec.SECP521R1}


@cache
def private_key(owner, curve):
    return ec.generate_private_key(curve()) if curve else rsa.generate_private_key(65537, 2048)


def keys_of(owner, algorithm):
    """Return an owner's private and public key, as JSON Web Keys."""
    key = private_key(owner, CURVES.get(algorithm))
    to_jwk = jwt.get_algorithm_by_name(algorithm).to_jwk
    return to_jwk(key, as_dict=True), to_jwk(key.public_key(), as_dict=True)


def verify(algorithm, keys):
    signer = jwt.PyJWK(keys_of("issuer", algorithm)[0], algorithm)
    return WebToken(jwt.encode(CLAIMS, signer, algorithm)).verify(DIRECTORY, keys, now_s=0)


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_the_issuers_key_is_found_among_others(algorithm):
    keys = [keys_of(owner, algorithm)[1] for owner in ("stranger", "issuer")]
    assert verify(algorithm, keys).name == "orders"


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_no_other_key_proves_the_token(algorithm):
    other_family = "RS256" if algorithm in CURVES else "ES256"
    public = keys_of("issuer", algorithm)[1]
    for key in (
        keys_of("stranger", algorithm)[1],
        keys_of("issuer", other_family)[1],
        public | {"alg": other_family},
        public | {"use": "enc"},
        {"kty": public["kty"]},
    ):
        with pytest.raises(InvalidIdentityToken, match="signature invalid"):
            verify(algorithm, [key])
