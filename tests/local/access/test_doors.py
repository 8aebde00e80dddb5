"""One router while its mode changes: what it serves, counts, logs and reports to observers; its other endpoints."""

import asyncio
import json
import time
from contextlib import asynccontextmanager
from functools import partial

import grpc
import pytest

from catalog.access_rows import AuthMode
from proto import replication_pb2
from quorate import dynamodb_pb2
from quorate._local.flags import flags_of, parse_flags
from quorate.client import Credentials, signature_metadata
from router.context import RequestContext
from router.main import endpoints_of
from runtime.process.platform import Platform
from runtime.settings.setting import ROUTER
from tests.local.database import HERE, Refused, on_loop, started
from tests.support.enforcing import KEY_FLAGS, ROOT_KEY

DYNAMODB = dynamodb_pb2.DESCRIPTOR.services_by_name["DynamoDB"]
REPLICATION = replication_pb2.DESCRIPTOR.services_by_name["Replication"]
LIST_TABLES = f"/{DYNAMODB.full_name}/ListTables"


@asynccontextmanager
async def serving(mode):
    """A router's `AccessControl`, and a channel to its clients' port as a cluster has it."""
    async with started("--auth", mode, *KEY_FLAGS) as database:
        router = database.router(HERE)
        flags = flags_of(ROUTER, HERE, parse_flags(["--http-port", "0", "--grpc-port", "0"]))
        machine = Platform(now=time.monotonic, wall_clock=time.time, random_bytes=bytes)
        endpoints = endpoints_of(flags, machine, router, lambda: True)
        try:
            async with grpc.aio.insecure_channel((await endpoints.start()).grpc) as channel:
                yield router.services.access, channel
        finally:
            await endpoints.stop(0)


@on_loop
async def test_no_method_on_the_clients_port_serves_an_unsigned_call():
    async with serving("enforce") as (access, channel):
        received = []
        access.observers.append(
            lambda caller, _, error: received.append((caller.context.source_ip(), error.code))
        )
        methods = [*DYNAMODB.methods, *REPLICATION.methods]
        # A caller needs this one's answer to make a token. It must never tell more.
        methods.remove(hello := DYNAMODB.methods_by_name["Hello"])
        assert list(hello.output_type.fields_by_name) == ["cluster_id", "region"]
        for method in methods:
            call = channel.unary_unary(f"/{method.containing_service.full_name}/{method.name}")(b"")
            assert await call.code() == grpc.StatusCode.UNAUTHENTICATED, method.name
        assert received == [("127.0.0.1", "MissingAuthenticationTokenException")] * len(methods)


@on_loop
async def test_report_serves_counts_each_and_logs_once(caplog):
    async with serving("report") as (access, channel):
        list_tables = partial(channel.unary_unary(LIST_TABLES), b"")
        await list_tables(metadata=signature_metadata(LIST_TABLES, b"", ROOT_KEY))
        assert not access.refusals
        wrong = signature_metadata(LIST_TABLES, b"other", ROOT_KEY)
        for _ in range(3):
            await list_tables(metadata=wrong)
        await channel.unary_unary(f"/{REPLICATION.full_name}/Identify")(b"")
        assert access.refusals == {
            ("report", "InvalidSignatureException"): 3,
            ("report", "MissingAuthenticationTokenException"): 1,
        }
    client, region = (each for each in caplog.records if each.msg == "request would be refused")
    assert (client.source_ip, client.access_key_id) == ("127.0.0.1", ROOT_KEY.access_key)
    assert dict(wrong)["authorization"][-64:] not in str(vars(client))
    assert "--region-listen" in region.reason


@on_loop
async def test_report_logs_no_secret_that_was_given_as_a_key_id(caplog):
    async with serving("report") as (access, channel):
        for secret in ("MixedUpSecret0123456789", "MixedUpSecret012345/6789"):
            swapped = signature_metadata(LIST_TABLES, b"", Credentials(secret, "AKIA"))
            await channel.unary_unary(LIST_TABLES)(b"", metadata=swapped)
    logged = [vars(each) for each in caplog.records if each.msg == "request would be refused"]
    assert len(logged) == len(access.refusals) == 2
    assert "MixedUp" not in str(logged)


@on_loop
async def test_a_request_in_flight_outlives_the_switch_to_enforce():
    async with started() as database:
        await database.create()
        router, done = database.router(HERE), asyncio.Future()
        body = json.dumps({"TableName": "items"}).encode()
        router.dispatch(
            "DescribeTable", body, RequestContext(b"0"), lambda status, _: done.set_result(status)
        )
        assert not done.done()
        router._set_mode(AuthMode.ENFORCE)
        assert await done == 200
        with pytest.raises(Refused, match="MissingAuthenticationToken"):
            await database.on_table("DescribeTable")
