"""The transport of the transcripts in `access/`. It also knows `As`, `AdvanceClock`, IAM and STS.

docs/testing/conformance.md describes the members of `As`.
"""

import json
import re
import time
from datetime import UTC, datetime
from typing import Any
from unittest.mock import patch

from botocore import xform_name
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.exceptions import ClientError

from quorate.client import Credentials, signature_metadata
from tests.conformance.runner import AS, IDENTITY_SERVICES
from tests.conformance.transports import GrpcTransport, HttpTransport, Outcome, signing_name
from tests.support.enforcing import REGION, ROOT_KEY, Server

ADVANCE_CLOCK = "AdvanceClock"


class Callers:
    """Sends each request as the caller that the last `As` named."""

    def __init__(self, server: Server, name: str, users: dict[str, Credentials]) -> None:
        """`name` is `http` or `grpc`. `users` has the keys of the users that `As` has created on this server."""
        self._server = server
        self._users = users
        self._key = ROOT_KEY
        self._how: dict[str, Any] = {}
        self._inner = (
            HttpTransport(server.http, sign=self._sign_http)
            if name == "http"
            else GrpcTransport(server.grpc, sign=self._sign_grpc)
        )
        self.name = name
        self.shows_empty_lists = self._inner.shows_empty_lists
        self.close = self._inner.close

    def can_send(self, operation: str, body: str) -> bool:
        """See `Transport`. IAM and STS are always called over HTTP."""
        is_ours = operation in (AS, ADVANCE_CLOCK) or operation.startswith(IDENTITY_SERVICES)
        return is_ours or self._inner.can_send(operation, body)

    def send(self, operation: str, body: str) -> Outcome:
        """See `Transport`."""
        if operation == AS:
            self.become(json.loads(body))
            return Outcome()
        if operation == ADVANCE_CLOCK:
            self._server.advance_clock(json.loads(body)["Seconds"])
            return Outcome()
        if operation.startswith(IDENTITY_SERVICES):
            return self._call_identity_service(operation, json.loads(body))
        return self._inner.send(operation, body)

    def become(self, how: dict[str, Any]) -> None:
        """Do what `As` does."""
        key = ROOT_KEY
        if name := how.get("User"):
            if name not in self._users:
                self._users[name] = self._server.new_user(name, *how.get("Policy", ()))
            key = self._users[name]
        self._how = how
        self._key = Credentials(
            how.get("AccessKeyId", key.access_key),
            how.get("SecretAccessKey", key.secret_key),
            how.get("SessionToken"),
        )

    def _call_identity_service(self, operation: str, members: dict[str, Any]) -> Outcome:
        service, name = operation.split(".")
        client = self._server.client(service.lower(), self._key, parameter_validation=False)
        members = {k: json.dumps(v) if isinstance(v, dict) else v for k, v in members.items()}
        try:
            answer = getattr(client, xform_name(name))(**members)
        except ClientError as error:
            found = error.response["Error"]
            return Outcome(code=found["Code"], message=found.get("Message") or "")
        finally:
            client.close()
        del answer["ResponseMetadata"]
        return Outcome(json.loads(json.dumps(answer, default=str)))

    def _sign_http(self, data: bytes, headers: dict[str, str]) -> dict[str, str]:
        request = AWSRequest("POST", self._server.http, headers=headers, data=data)
        moment = datetime.fromtimestamp(self._signed_at(), UTC)
        with patch("botocore.auth.get_current_datetime", lambda: moment):
            SigV4Auth(self._key, signing_name(headers), REGION).add_auth(request)
        return self._altered({name.lower(): value for name, value in request.headers.items()})

    def _sign_grpc(self, method: str, data: bytes) -> dict[str, str]:
        metadata = signature_metadata(method, data, self._key, REGION, self._signed_at())
        return self._altered(dict(metadata))

    def _signed_at(self) -> float:
        return time.time() - self._how.get("Age", 0)

    def _altered(self, headers: dict[str, str]) -> dict[str, str]:
        if "Replace" in self._how:
            headers["authorization"] = re.sub(*self._how["Replace"], headers["authorization"])
        headers |= self._how.get("Headers", {})
        return {name: value for name, value in headers.items() if value is not None}
