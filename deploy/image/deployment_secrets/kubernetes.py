"""The store of Kubernetes: the Secret `quorate-NAME` for each bundle.

The Secrets have no owner and are not among the manifests, so they stay when the manifests are deleted.
"""

import json
import ssl
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import closing, suppress
from hashlib import sha256
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from deployment_secrets.store import Files, Refused

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
OF_COMPONENT = "labelSelector=app.kubernetes.io/name%3Dquorate,app.kubernetes.io/component%3D"
STORAGE_NODES = f"{OF_COMPONENT}storagenode"
TIMEOUT_S = 30.0


def call_api(
    host: str, port: int, method: str, path: str, body: object = None, api: str = "api/v1"
) -> Any:
    """Call the API server in the pod's namespace, as its service account. A GET that finds nothing returns None."""
    namespace, token = ((SERVICE_ACCOUNT / name).read_text() for name in ("namespace", "token"))
    context = ssl.create_default_context(cafile=SERVICE_ACCOUNT / "ca.crt")
    # A Kubernetes cluster's CA may be an intermediate one, and may lack extensions that Python 3.13 demands.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
    content = None if body is None else json.dumps(body)
    with closing(HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)) as connection:
        try:
            connection.request(method, f"/{api}/namespaces/{namespace}/{path}", content, headers)
            response = connection.getresponse()
            answer = response.read()
        except HTTPException as error:
            raise Refused(f"{method} {path}: {type(error).__name__}") from None
    if method == "GET" and response.status == HTTPStatus.NOT_FOUND:
        return None
    if response.status not in (HTTPStatus.OK, HTTPStatus.CREATED):
        raise Refused(f"{method} {path}: Kubernetes answers {response.status} {response.reason}")
    return json.loads(answer)


class KubernetesSecrets:
    """Implements `Store`. `call` is `call_api` with the server's address bound."""

    def __init__(self, call: Callable[..., Any]) -> None:
        self._call = call
        self._last_read: dict[str, Any] = {}

    def read(self, bundle: str) -> Files:
        """Return the entries of a Secret."""
        secret = self._last_read[bundle] = self._call("GET", f"secrets/quorate-{bundle}")
        entries = (secret or {}).get("data", {})
        return {name: b64decode(value).decode() for name, value in entries.items()}

    def write(self, bundle: str, files: Files) -> None:
        """Create or replace a Secret. Kubernetes refuses if it has changed since `read`."""
        name = f"quorate-{bundle}"
        data = {file: b64encode(text.encode()).decode() for file, text in files.items()}
        if secret := self._last_read[bundle]:
            self._call("PUT", f"secrets/{name}", {**secret, "data": data})
        else:
            self._call("POST", "secrets", {"metadata": {"name": name}, "data": data})
        self._refresh_pods(bundle, sha256(json.dumps(data).encode()).hexdigest())

    def _refresh_pods(self, component: str, checksum: str) -> None:
        """Annotate a component's pods. A kubelet then updates their files at once, and else within two minutes."""
        change = {"metadata": {"annotations": {"quorate/secrets-checksum": checksum}}}
        for pod in self._call("GET", f"pods?{OF_COMPONENT}{component}")["items"]:
            with suppress(Refused):  # the pod may have ended
                self._call("PATCH", f"pods/{pod['metadata']['name']}", change)

    def check_has_no_data(self) -> None:
        """Check that no cluster has run here.

        Raises:
            Refused: A storage node has started, or older claims exist. Their data may need lost secrets.
        """
        pods = self._call("GET", f"pods?{STORAGE_NODES}")["items"]
        if any(pod["status"]["phase"] != "Pending" for pod in pods):
            raise Refused(
                "the cluster's secrets are gone: create the Secret quorate-authority from your saved copy"
            )
        applied = self._call("GET", "serviceaccounts/secrets")["metadata"]["creationTimestamp"]
        claims = self._call("GET", f"persistentvolumeclaims?{STORAGE_NODES}")["items"]
        if any(claim["metadata"]["creationTimestamp"] < applied for claim in claims):
            raise Refused(
                "there are older volume claims, but no secrets. If the cluster had secrets, restore the Secret "
                "quorate-authority. If the claims are empty or hold an open cluster, run `quorate-secrets create "
                "require` in this pod"
            )
