"""The link between regions: who has no certificate of the authority gets nothing. Certificates are made as
documented.
"""

import asyncio
import re
import shutil
import subprocess
from pathlib import Path

import grpc
import pytest

from proto import replication_pb2, replication_pb2_grpc
from router.main import _parser, main
from router.transports.grpc_server import serve_regions
from runtime.process import channels
from runtime.process.region_tls import RegionTls
from tests.unit.proxies import proxy_to

pytestmark = pytest.mark.needs("openssl")

DOCUMENT = Path(__file__).parents[2] / "docs/run/global-tables.md"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    found = re.search(
        r"<!-- example: certificates -->\n```sh\n(.*?)```", DOCUMENT.read_text(), re.DOTALL
    )
    for name in ("ours", "others"):
        place = tmp_path_factory.mktemp(name)
        subprocess.run(["bash", "-euc", found[1]], cwd=place, check=True, capture_output=True)
    return place.parent


class Service(replication_pb2_grpc.ReplicationServicer):
    async def Identify(self, request, context):  # noqa: N802
        return replication_pb2.IdentifyResponse(region="us-east-1")


def add_service(server):
    replication_pb2_grpc.add_ReplicationServicer_to_server(Service(), server)
    return ()


def test_regions_know_each_other_by_their_certificates(folder):
    ours, others = (next(folder.glob(f"{name}*")) for name in ("ours", "others"))
    here = RegionTls(ours / "us-east-1")

    async def ask(open_channel, port):
        async with open_channel(f"127.0.0.1:{port}") as channel:
            stub = replication_pb2_grpc.ReplicationStub(channel)
            return (await stub.Identify(replication_pb2.IdentifyRequest(), timeout=5)).region

    async def work():
        server = await serve_regions("127.0.0.1:0", add_service, lambda: True, here.bind_grpc)
        there = RegionTls(ours / "eu-west-1")
        assert await ask(there.open_channel, server.port) == "us-east-1"
        for stranger in (RegionTls(others / "eu-west-1").open_channel, grpc.aio.insecure_channel):
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await ask(stranger, server.port)
            assert refused.value.code() is grpc.StatusCode.UNAVAILABLE
        await server.stop()

    asyncio.run(work())


def test_a_link_that_fell_silent_is_replaced(folder, monkeypatch):
    monkeypatch.setattr(channels, "KEEPALIVE_S", 0.2)
    monkeypatch.setattr(channels, "KEEPALIVE_TIMEOUT_S", 0.5)
    ours = next(folder.glob("ours*"))

    async def ask(channel):
        stub = replication_pb2_grpc.ReplicationStub(channel)
        try:
            return (await stub.Identify(replication_pb2.IdentifyRequest(), timeout=5)).region
        except grpc.aio.AioRpcError:
            return None

    async def work():
        bind = RegionTls(ours / "us-east-1").bind_grpc
        server = await serve_regions("127.0.0.1:0", add_service, lambda: True, bind)
        async with (
            proxy_to(server.port) as proxy,
            RegionTls(ours / "eu-west-1").open_channel(f"127.0.0.1:{proxy.port}") as channel,
        ):
            assert await ask(channel) == "us-east-1"
            proxy.fall_silent()
            async with asyncio.timeout(10):
                while await ask(channel) != "us-east-1":  # noqa: ASYNC110 - of a server, not of an event
                    await asyncio.sleep(0.05)
            assert proxy.connections == 2
        await server.stop()

    asyncio.run(work())


def test_renewed_certificates_are_used_by_new_connections(folder, tmp_path):
    """Two regions go over to another authority."""
    ours, others = (next(folder.glob(f"{name}*")) for name in ("ours", "others"))
    places = [tmp_path / name for name in ("us-east-1", "eu-west-1")]
    for place in places:
        shutil.copytree(ours / place.name, place)
    here, there = map(RegionTls, places)

    async def asks(port, open_channel):
        async with open_channel(f"127.0.0.1:{port}") as channel:
            stub = replication_pb2_grpc.ReplicationStub(channel)
            try:
                await stub.Identify(replication_pb2.IdentifyRequest(), timeout=5)
            except grpc.aio.AioRpcError as error:
                return error.code()
        return None

    async def work():
        bind = here.bind_grpc
        server = await serve_regions("127.0.0.1:0", add_service, lambda: True, bind)
        assert await asks(server.port, there.open_channel) is None
        shutil.copy(others / "us-east-1/tls.key", places[0])  # not all of them are there yet
        assert await asks(server.port, there.open_channel) is None
        for place in places:
            shutil.copytree(others / place.name, place, dirs_exist_ok=True)
        here.open_channel("127.0.0.1:1")  # the process asks others too
        assert await asks(server.port, there.open_channel) is None
        old = RegionTls(ours / "eu-west-1")
        assert await asks(server.port, old.open_channel) is grpc.StatusCode.UNAVAILABLE
        await server.stop()

    asyncio.run(work())


def test_mistakes_are_told_at_the_start(folder, tmp_path, capsys):
    ours = next(folder.glob("ours*"))
    flags = ["--catalog", "a:1", "--region-tls"]
    with pytest.raises(SystemExit):
        _parser().parse_args([*flags, str(tmp_path)])
    assert "No such file" in capsys.readouterr().err
    shutil.copytree(ours / "us-east-1", tmp_path / "mixed")
    shutil.copy(ours / "eu-west-1/tls.key", tmp_path / "mixed")
    with pytest.raises(SystemExit):
        _parser().parse_args([*flags, str(tmp_path / "mixed")])
    assert "KEY_VALUES_MISMATCH" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        main([*flags, str(ours / "us-east-1")])
    assert "--region-listen" in capsys.readouterr().err
