"""What a test holds of a running `quorate local`."""

import json
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from copy import copy
from datetime import timedelta
from functools import cache, cached_property
from threading import Lock
from typing import Any, Final
from weakref import WeakSet

from quorate import _fence
from quorate._signing import Credentials
from quorate.testing import _aws
from quorate.testing._control import TIMEOUT_S, Control, ServerError
from quorate.testing._faults import Faults
from quorate.testing._requests import Request, Requests, parse_log
from quorate.testing._triggers import Triggers

DEFAULT_REGION: Final = "us-east-1"
POLL_S: Final = 0.005
_BEYOND_THE_LOG: Final = 10**17


class Clock:
    """The database's clock. It runs like the machine's between moves; the clock of your process is not changed."""

    def __init__(self, control: Control) -> None:
        self._control = control

    def now(self) -> float:
        """Unix seconds. Give this method to your application in place of `time.time`."""
        return float(self._control.call("GET", "clock")["now"])

    def advance(
        self,
        seconds: float | timedelta = 0,
        *,
        minutes: float = 0,
        hours: float = 0,
        days: float = 0,
    ) -> float:
        """Move forward by the sum of the arguments; returns the new time, once expiry and triggers have run.

        Raises:
            ValueError: The step is negative, or the clock would be more than 100 years ahead.
        """
        if isinstance(seconds, timedelta):
            seconds = seconds.total_seconds()
        step = seconds + 60 * minutes + 3600 * hours + 86_400 * days
        return float(self._control.call("POST", "clock", {"advance": step})["now"])


class Database:
    """One region of a running `quorate local`. `local()` starts one; `Database(endpoint)` uses one that runs.

    Whatever asks the server raises `ServerError` if it gets no answer.

    Attributes:
        endpoint: The URL of DynamoDB and DynamoDB Streams.
        grpc_endpoint: host:port of the gRPC service; empty if it is not known.
        region: The region's name.
        regions: All regions of a server that `local()` started, by name.
        credentials: What its clients sign with; None if the server has no keys.
        clock: The time of all regions.
        faults: Makes requests to this region fail.
        triggers: Runs your handlers on the streams of this region.
    """

    def __init__(
        self,
        endpoint: str,
        *,
        region: str = DEFAULT_REGION,
        grpc_endpoint: str = "",
        root_key: Credentials | None = None,
    ) -> None:
        """A server with `--auth=enforce` needs `root_key`."""
        self._control = Control(endpoint, region, root_key)
        for own in filter(None, (endpoint, grpc_endpoint)):
            _fence.add_own(own)
        self._root = self
        self.credentials = root_key
        self._clients: WeakSet[Any] = WeakSet()
        self._session_lock = Lock()
        self.endpoint = endpoint
        self.grpc_endpoint = grpc_endpoint
        self.region = region
        self.regions: Mapping[str, Database] = {region: self}
        self.clock = Clock(self._control)
        self.faults = Faults(self._control)
        self.triggers = Triggers(self._control, self.iam_client)

    def __repr__(self) -> str:
        return f"Database({self.endpoint!r}, region={self.region!r})"

    @property
    def client_options(self) -> dict[str, Any]:
        """Endpoint, region and credentials, as keyword arguments for boto3, aioboto3 or aiobotocore."""
        return {
            "endpoint_url": self.endpoint,
            "region_name": self.region,
            **_aws.key_options(self.credentials),
        }

    def client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for DynamoDB. Raises ImportError without boto3.

        Args:
            retries: How often it repeats a failed request; 0 shows each fault. Default: as boto3 does.
            config: A `botocore.config.Config`.
        """
        return self._make("client", "dynamodb", retries, config)

    def resource(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 resource for DynamoDB; see `client`."""
        return self._make("resource", "dynamodb", retries, config)

    def streams_client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for DynamoDB Streams; see `client`."""
        return self._make("client", "dynamodbstreams", retries, config)

    def iam_client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for IAM; see `client`."""
        return self._make("client", "iam", retries, config)

    def sts_client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for STS; see `client`."""
        return self._make("client", "sts", retries, config)

    def kms_client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for KMS; see `client`."""
        return self._make("client", "kms", retries, config)

    def lambda_client(self, *, retries: int | None = None, config: Any = None) -> Any:
        """A new boto3 client for Lambda; see `client`."""
        return self._make("client", "lambda", retries, config)

    def create_user(self, name: str, *policies: str | Mapping[str, Any]) -> "Database":
        """Create an IAM user with these policy documents, and return `signed_with` its key. Needs boto3.

        Raises:
            ValueError: IAM refuses the name or a document; nothing is left behind.
            ServerError: The server does not enforce policies, so a test of them would always pass.
        """
        if self._control.call("GET", "auth")["mode"] != "enforce":
            raise ServerError(
                "policies count only on a server that was started with --auth=enforce"
            )
        documents = [
            each.lstrip() if isinstance(each, str) else json.dumps(each) for each in policies
        ]
        with closing(self._root.iam_client()) as iam:
            return self.signed_with(_aws.create_user(iam, name, documents))

    def signed_with(self, credentials: Credentials) -> "Database":
        """The same database, but its clients, `client_options` and `environment` use another key.

        Everything else, such as `create_table`, `reset` and `regions`, still acts as the root.
        """
        other = copy(self)
        other.credentials = credentials
        vars(other).pop("_session", None)
        return other

    @cached_property
    def _session(self) -> Any:
        return _aws.new_session(self.region, self.credentials)

    def _make(self, kind: str, service: str, retries: int | None, config: Any) -> Any:
        with self._session_lock:
            make = getattr(self._root._session, kind)  # a new session would parse the models again
            made = make(service, config=_aws.client_config(retries, config), **self.client_options)
            self._clients.add(made.meta.client if kind == "resource" else made)
        return made

    def close(self) -> None:
        """Close the connections of the clients made here. The end of `local()` does this for you."""
        for client in list(self._clients):
            client.close()
        self.triggers.close()

    @contextmanager
    def environment(self) -> Iterator[None]:
        """Set the AWS variables for the block, so that clients and child processes created in it come here.

        A request to another endpoint is not sent, and fails the block even if the code in it catches the error.
        """
        with _aws.fenced(), _aws.variables(self.endpoint, self.region, self.credentials):
            old = _aws.swap_default_session(self._session if sys.modules.get("boto3") else None)
            try:
                yield
            finally:
                _aws.swap_default_session(old)

    def create_table(self, **definition: Any) -> None:
        """Create a table from the arguments of CreateTable, and return when it is active. Needs no boto3.

        Without `KeySchema` the keys are the strings `pk` and `sk`. Without `ProvisionedThroughput` the table is on
        demand. Raises ValueError with DynamoDB's message if the definition is refused.
        """
        if "KeySchema" not in definition:
            keys = {"pk": "HASH", "sk": "RANGE"}
            given = list(definition.get("AttributeDefinitions", ()))
            defined = {each.get("AttributeName") for each in given}
            definition["KeySchema"] = [
                {"AttributeName": name, "KeyType": role} for name, role in keys.items()
            ]
            definition["AttributeDefinitions"] = given + [
                {"AttributeName": name, "AttributeType": "S"}
                for name in keys
                if name not in defined
            ]
        if "ProvisionedThroughput" not in definition:
            definition.setdefault("BillingMode", "PAY_PER_REQUEST")
        name = self._control.dynamodb("CreateTable", definition)["TableDescription"]["TableName"]
        for _ in range(int(TIMEOUT_S / POLL_S)):
            table = self._control.dynamodb("DescribeTable", {"TableName": name})["Table"]
            if table["TableStatus"] == "ACTIVE":
                return
            time.sleep(POLL_S)
        raise ServerError(f"table {name!r} did not become active")

    def reset(self) -> None:
        """Remove the tables, users, roles, faults and logged requests of all regions, and set the clock back."""
        self._control.call("POST", "reset")
        for region in self.regions.values():
            region.triggers.close()

    def requests(self) -> Requests:
        """All requests since the last reset. Raises LookupError if they are more than the log's 10,000."""
        found = parse_log(self._control.call("GET", "requests"))
        return Requests(lambda: found)

    @contextmanager
    def record(self) -> Iterator[Requests]:
        """Give the requests that arrive during the block, for use inside or after it. Raises like `requests`."""
        start = self._control.call("GET", f"requests?after={_BEYOND_THE_LOG}")["position"]
        final: Any = None

        def fetch() -> Any:
            return self._control.call("GET", f"requests?after={start}")

        def load() -> list[Request]:
            return parse_log(fetch()) if final is None else parse_final()

        parse_final = cache(lambda: parse_log(final))
        try:
            yield Requests(load)
        finally:
            final = fetch()
