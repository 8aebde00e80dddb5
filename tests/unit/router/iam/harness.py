"""Routers that serve IAM over one catalog in memory. Botocore writes the forms and reads the XML."""

import asyncio
import json
from functools import cache
from random import Random
from types import SimpleNamespace
from urllib.parse import urlencode

import botocore.session
from botocore.parsers import create_parser
from botocore.serialize import create_serializer

from catalog.access_rows import AuthMode
from datamodel.api.identity_requests import IAM
from datamodel.errors import DynamoDBError
from router.context import RequestContext
from router.services.iam.service import Iam
from router.transports.recognition import operation_of_form
from runtime.access.identities import Identities
from runtime.access.secret_cipher import MasterKey, SecretCipher
from runtime.cluster.catalog import CatalogClient
from tests.unit.catalog_fakes import FakeCluster
from tests.unit.router.bare_parts import bare_access

ACCOUNT = "000000000000"
ARN = f"arn:aws:iam::{ACCOUNT}:"
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
NOW = 1_700_000_000


def document(*statements) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allow(action, resource="*", **more) -> dict:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def trusting(principal: str) -> str:
    return document(
        {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}}
    )


def tags(**values: str) -> list[dict]:
    return [{"Key": key, "Value": value} for key, value in values.items()]


READ = document(allow("dynamodb:GetItem"))
TRUST = trusting(f"{ARN}root")


@cache
def model():
    return botocore.session.Session().get_service_model("iam")


class Refused(Exception):
    """Its text is the status, the code and the message."""


class AdmittedIam(Iam):
    async def admit(self, call):
        assert call.context.principal is not None


class Router:
    """An enforcing router's IAM, behind authentication. Create it on a running loop."""

    def __init__(self, cluster, seed=0):
        random_bytes = Random(seed).randbytes
        self.master_keys = [MasterKey.from_text("m" * 32)]
        self.catalog = CatalogClient(cluster)
        self.secret_cipher = secret_cipher = SecretCipher(
            self.catalog, lambda: self.master_keys, random_bytes
        )
        self.identities = Identities(self.catalog, secret_cipher, ACCOUNT, random_bytes)
        access = bare_access(self.identities)
        access.set_mode(AuthMode.ENFORCE)
        self.services = SimpleNamespace(
            access=access,
            region="us-east-1",
            account_id=ACCOUNT,
            wall_clock=lambda: NOW,
            random_bytes=random_bytes,
        )
        self.catalog.start()

    async def send(self, form: bytes, caller=None) -> tuple[int, bytes]:
        operation, context = operation_of_form(form), RequestContext(b"R" * 52)
        context.principal = caller or self.identities.root
        call = SimpleNamespace(services=self.services, context=context, operation=operation)
        call.name, call.body = operation.removeprefix("IAM."), form
        try:
            return 200, await AdmittedIam().serve(call)
        except DynamoDBError as error:
            return IAM.protocol.encode_error(error, context.request_id)[:2]

    async def call(self, action: str, caller=None, **parameters) -> dict:
        operation = model().operation_model(action)
        request = create_serializer("query", False).serialize_to_request(parameters, operation)
        status, body = await self.send(urlencode(request["body"]).encode(), caller)
        response = {"status_code": status, "headers": {}, "body": body}
        result = create_parser("query").parse(response, operation.output_shape)
        assert result.pop("ResponseMetadata")["RequestId"] == "R" * 52
        if status != 200:
            raise Refused(f"{status} {result['Error']['Code']}: {result['Error']['Message']}")
        return result


class Account:
    """Two routers for tests that are not coroutines. Calls alternate between them."""

    def __init__(self, runner: asyncio.Runner):
        async def start():
            return [Router(self.cluster, seed) for seed in (1, 2)]

        self.run = runner.run
        self.cluster = FakeCluster()
        self.routers = self.run(start())

    def __call__(self, action: str, caller=None, **parameters) -> dict:
        self.routers.reverse()
        return self.run(self.routers[0].call(action, caller, **parameters))

    def refusal(self, action: str, caller=None, **parameters) -> str:
        """The error of a call that must fail and write nothing."""
        position = self.cluster.feed_position
        try:
            result = self(action, caller, **parameters)
        except Refused as error:
            assert self.cluster.feed_position == position
            return str(error)
        raise AssertionError(f"{action} answered {result}")

    def create(self, noun: str, name: str, **more) -> dict:
        needed = {"Role": {"AssumeRolePolicyDocument": TRUST}, "Policy": {"PolicyDocument": READ}}
        return self(f"Create{noun}", **{f"{noun}Name": name, **needed.get(noun, {}), **more})[noun]

    def find(self, key_id: str, token=None):
        """A credential, as the router that did not serve the last call has it from the feed."""
        self.run(self.routers[1].catalog.catch_up(60))
        return self.routers[1].identities.find(key_id, token, NOW)

    def user(self, name: str, *statements):
        """Create a user with a key, and return it as a caller."""
        self.create("User", name)
        if statements:
            self(
                "PutUserPolicy",
                UserName=name,
                PolicyName="own",
                PolicyDocument=document(*statements),
            )
        return self.find(
            self("CreateAccessKey", UserName=name)["AccessKey"]["AccessKeyId"]
        ).principal
