"""AWS's DAX clients for Python and JavaScript behind one interface: DynamoDB's JSON in, and an `Outcome` out."""

import hmac
import json
import socket
import subprocess
import sys
from base64 import b64decode, b64encode
from contextlib import suppress
from datetime import UTC, datetime
from hashlib import sha256
from importlib import import_module
from pathlib import Path

from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

from cli.up.ports import PortTaken
from cli.up.preflight import check_further_ports
from datamodel.items.numbers import normalise_number
from services.dax.wire.cbor import Scanner, decode_all, encode
from services.dax.wire.methods import MAGIC, METHODS
from tests.conformance.transports import Outcome
from tests.support.enforcing import REGION, ROOT_KEY
from tests.support.ports import free_ports
from tests.support.tools import INSTALLED, find_tool

CLUSTER = {
    "NodeType": "dax.t3.small",
    "ReplicationFactor": 1,
    "IamRoleArn": "arn:aws:iam::000000000000:role/dax",
}
_RESULT_VALUES = {"BatchGetItem": 2, "BatchWriteItem": 3}


def create_cluster(control, name="cache", parameters=None, **more):
    """Return the URL of a new cluster."""
    if parameters:
        values = [
            {"ParameterName": key, "ParameterValue": str(value)}
            for key, value in parameters.items()
        ]
        control.create_parameter_group(ParameterGroupName=name)
        control.update_parameter_group(ParameterGroupName=name, ParameterNameValues=values)
        more["ParameterGroupName"] = name
    return control.create_cluster(ClusterName=name, **CLUSTER | more)["Cluster"][
        "ClusterDiscoveryEndpoint"
    ]["URL"]


def amazondax():
    """Return the Python client's package, which `.ci/install-tools` installs. Tests that use it are slow."""
    if (folder := str(INSTALLED / "dax-python")) not in sys.path:
        sys.path.append(folder)
    return import_module("amazondax")


def dax_client(url, key=ROOT_KEY, retries=0):
    return amazondax().AmazonDaxClient(
        endpoint_url=url,
        region_name=REGION,
        aws_access_key_id=key.access_key,
        aws_secret_access_key=key.secret_key,
        aws_session_token=key.token,
        config=Config(retries={"max_attempts": retries}, connect_timeout=10, read_timeout=30),
    )


def _converted(text, kind, convert):
    """Read JSON, converting the values of one type and of its sets."""

    def hook(members):
        match list(members.items()):
            case [(name, str(value))] if name == kind:
                return {name: convert(value)}
            case [(name, list(values))] if name == f"{kind}S":
                return {name: list(map(convert, values))}
        return members

    return json.loads(text, object_hook=hook)


def _outcome(text):
    answer = _converted(text, "N", normalise_number)  # clients print numbers in their own ways
    return Outcome(answer.get("members", {}), answer.get("code", ""), answer.get("message", ""))


class PythonClient:
    def __init__(self, url, retries=0):
        self._client = dax_client(url, retries=retries)
        self.close = self._client.close

    def send(self, operation, body):
        try:
            answer = {
                "members": getattr(self._client, xform_name(operation))(
                    **_converted(body, "B", lambda text: b64decode(text + "=="))
                )
            }
        except ClientError as error:
            answer = {name.lower(): value for name, value in error.response["Error"].items()}
            # The error for a closed socket has no code, and would pass for a success.
            answer.setdefault("code", type(error).__name__)
        except Exception as error:  # noqa: BLE001 - its own checks raise all kinds
            answer = {"code": type(error).__name__, "message": str(error)}
        return _outcome(json.dumps(answer, default=lambda data: b64encode(data).decode()))


class JavaScriptClient:
    def __init__(self, url, retries=0):
        settings = json.dumps([url, REGION, ROOT_KEY.access_key, ROOT_KEY.secret_key, retries])
        command = [find_tool("node-with-dax"), Path(__file__).with_name("dax_client.cjs"), settings]
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
        )

    def send(self, operation, body):
        print(json.dumps([operation, body]), file=self._process.stdin, flush=True)
        return _outcome(next(line for line in self._process.stdout if line.startswith('{"')))

    def close(self):
        self._process.communicate(timeout=30)


class DaxRefusal(Exception):
    """The error that a `BareClient` was answered with. `details` has its request id, code, status and reasons."""

    def __init__(self, message, details):
        super().__init__(message)
        self.details = details


class BareClient:
    """One connection to one node, which AWS's clients do not let a caller choose. It begins unsigned."""

    def __init__(self, port, connection=None):
        self._socket = connection or socket.create_connection(("127.0.0.1", port), 30)
        self._socket.sendall(encode(MAGIC, 0, None, {}, 0))
        self._buffer = b""
        self.close = self._socket.close

    def sign_in(self, key=ROOT_KEY, *, region=REGION, host="dax.amazonaws.com", agent=None):
        """Sign as AWS's clients do, with none of the product's code. The next call tells whether that counts."""
        date = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
        scope = (date[:8], region, "dax", "aws4_request")
        request = (
            f"POST\n/\n\nhost:{host}\nx-amz-date:{date}\n\nhost;x-amz-date\n{sha256().hexdigest()}"
        )
        signed = (
            f"AWS4-HMAC-SHA256\n{date}\n{'/'.join(scope)}\n{sha256(request.encode()).hexdigest()}"
        )
        digest = f"AWS4{key.secret_key}".encode()
        for part in (*scope, signed):
            digest = hmac.digest(digest, part.encode(), "sha256")
        self._send("Authorize", key.access_key, digest.hex(), signed.encode(), key.token, agent)
        return self

    def _send(self, method, *arguments):
        (number,) = (number for number, each in METHODS.items() if each.name == method)
        self._socket.sendall(encode(1, number, *arguments))

    def call(self, method, *arguments):
        """Return the first value of a method's result. Raises `DaxRefusal`."""
        self._send(method, *arguments)
        if self._read(1) != [[]]:
            raise DaxRefusal(*self._read(2))
        return self._read(_RESULT_VALUES.get(method, 1))[0]

    def _read(self, count):
        scanner = Scanner(count, 1 << 20)
        while (end := scanner.scan(self._buffer)) is None:
            self._buffer += (piece := self._socket.recv(1 << 16))
            assert piece
        data, self._buffer = self._buffer[:end], self._buffer[end:]
        return decode_all(data)

    def node_ports(self):
        return [node[3] for node in self.call("Endpoints")]

    def get(self, key):
        """Return the values of an item of the table `items`."""
        result = self.call("GetItem", b"items", key.encode(), None)
        return result and decode_all(result[0])[1:]


def first_of_free_ports(count):
    """Return the first of so many free ports that follow one another."""
    for first in free_ports(20):
        with suppress(PortTaken):
            check_further_ports("127.0.0.1", f"{first}-{first + count - 1}", None)
            return first
    raise AssertionError(f"no {count} ports in a row are free")
