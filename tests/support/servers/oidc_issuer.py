"""An OIDC issuer on loopback that behaves like a Kubernetes API server: a private CA, and a bearer token."""

import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from cli.certificates.issuing import host_name, issue, new_authority

SUBJECT = "system:serviceaccount:shop:orders"
DISCOVERY = "/.well-known/openid-configuration"
KEYS = "/openid/v1/jwks"


class Issuer(HTTPServer):
    """`documents` are served by path, and `requests` lists the paths that were asked for."""

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.name = f"127.0.0.1:{self.server_port}"
        self.url = f"https://{self.name}"
        self.ca_file, self.token_file = folder / "ca.crt", folder / "token"
        self.token_file.write_text("first-bearer-token\n")
        self.requests: list[str] = []
        self.documents: dict[str, Any] = {
            DISCOVERY: {"issuer": self.url, "jwks_uri": self.url + KEYS},
            KEYS: {"keys": []},
        }
        self._keys: dict[str, jwt.PyJWK] = {}
        self.add_key("first", "RS256")
        now = datetime.now(UTC)
        authority = new_authority(now)
        pair = issue(authority, "issuer", [host_name("127.0.0.1")], now, 1, is_client_too=False)
        self.ca_file.write_bytes(authority.certificate_pem())
        (folder / "server.pem").write_bytes(pair.key_pem() + pair.certificate_pem())
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "server.pem")
        self.socket = tls.wrap_socket(self.socket, server_side=True)

    def add_key(self, key_id: str, algorithm: str) -> None:
        is_rsa = algorithm == "RS256"
        key = (
            rsa.generate_private_key(65537, 2048)
            if is_rsa
            else ec.generate_private_key(ec.SECP256R1())
        )
        to_jwk = jwt.get_algorithm_by_name(algorithm).to_jwk
        self._keys[key_id] = jwt.PyJWK(to_jwk(key, as_dict=True), algorithm)
        public = to_jwk(key.public_key(), as_dict=True)
        self.documents[KEYS]["keys"].append(
            public | {"kid": key_id, "alg": algorithm, "use": "sig"}
        )

    def claims(self, **changes: Any) -> dict[str, Any]:
        """The claims of a projected service account token. A change to None removes a claim."""
        now = int(time.time())
        usual = {"iss": self.url, "sub": SUBJECT, "aud": ["quorate"], "iat": now, "exp": now + 3600}
        claims = usual | {"kubernetes.io": {"namespace": "shop"}} | changes
        return {name: value for name, value in claims.items() if value is not None}

    def token(self, key_id: str = "first", **changes: Any) -> str:
        key = self._keys[key_id]
        return jwt.encode(self.claims(**changes), key, key.algorithm_name, headers={"kid": key_id})


class _Handler(BaseHTTPRequestHandler):
    server: Issuer

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        bearer = f"Bearer {self.server.token_file.read_text().strip()}"
        body = json.dumps(self.server.documents.get(self.path)).encode()
        self.send_response(200 if self.headers["Authorization"] == bearer else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        with suppress(OSError):  # the client hangs up on an answer that is too large
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass


@contextmanager
def running_issuer(folder: Path) -> Iterator[Issuer]:
    with Issuer(folder) as issuer:
        threading.Thread(target=issuer.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield issuer
        finally:
            issuer.shutdown()
