"""Who gets in on links and inner gRPC: by role, by authority and by mode."""

import asyncio
import shutil
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import grpc
import pytest
import uvloop

from cli.certificates.directory import CertificateDirectory
from proto import control_pb2
from proto.wire.link import TcpLink, serve_links, unwrapped
from proto.wire.messages import PROTOCOL_VERSION, Hello, RaftBatch
from runtime.process import channels
from runtime.process.tls.cluster import ClusterTls
from runtime.process.tls.connections import Connections
from runtime.process.tls.folder import CertificateFolder
from runtime.process.tls.grpc_ports import bind_plain, original_peer
from runtime.process.tls.renewing_channel import REPLACED_MAX, RenewingChannel
from runtime.process.tls.roles import role_name
from runtime.process.tls.transport import TlsTransport

CONTROL = control_pb2.DESCRIPTOR.services_by_name["StorageControl"]
BATCH = RaftBatch(bytes(range(256)) * 1000)
Code = grpc.StatusCode


class Handler:
    """As a server it echoes. As a client it sends a batch, and hangs up at the answer."""

    def __init__(self, is_server):
        self.is_server, self.received = is_server, []

    def on_up(self, link):
        if not self.is_server:
            link.send(BATCH)

    def on_messages(self, link, messages):
        self.received += messages
        link.send(*messages) if self.is_server else link.close("done")

    def on_part(self, link):
        pass

    def on_down(self, link):
        pass


def link_works(accept, dial, role="router"):
    async def work():
        loop, ended = asyncio.get_running_loop(), asyncio.Event()

        class Client(TcpLink):
            def connection_lost(self, exc):
                super().connection_lost(exc)
                ended.set()

        def hello(role="storagenode"):
            return Hello(PROTOCOL_VERSION, "", role, "id", "name", "az")

        here, there = Handler(False), Handler(True)
        server = await serve_links("127.0.0.1", 0, hello, there, loop, accept)
        address = server.sockets[0].getsockname()
        await loop.create_connection(lambda: dial(Client(hello(role), here, loop)), *address)
        await ended.wait()
        server.close()
        await server.wait_closed()
        assert here.received == there.received
        return here.received == [BATCH]

    return uvloop.run(work())


def showing(folder):
    """Dials with any certificate, also one that no process would start with."""
    context = CertificateFolder(folder).current().client
    return lambda link: TlsTransport(link, context, Connections(), is_server=False)


def channel_showing(folder, address, server="storagenode"):
    return RenewingChannel(
        CertificateFolder(folder), address, channels.expecting_name(role_name(server))
    )


@asynccontextmanager
async def serving(tls, address="127.0.0.1:0"):
    """A server with the methods of a storage node, which answer who called."""

    async def answer(_request, context):
        return original_peer(context.peer()).encode()

    async def stream(request, context):
        yield await answer(request, context)

    methods = {
        method.name: grpc.unary_stream_rpc_method_handler(stream)
        if method.server_streaming
        else grpc.unary_unary_rpc_method_handler(answer)
        for method in CONTROL.methods
    }
    server = tls.grpc_server() if tls else channels.cluster_server()
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler(CONTROL.full_name, methods)]
    )
    port = (tls.bind_grpc if tls else bind_plain)(server, address)
    await port.start()
    try:
        yield f"127.0.0.1:{port.number}"
    finally:
        await port.stop(None)


async def ask(channel, method="NodeStatus", **options):
    call = channel.unary_stream(f"/{CONTROL.full_name}/{method}")(b"", timeout=30, **options)
    try:
        [caller] = [message async for message in call]
    except grpc.aio.AioRpcError as error:
        return error.code()
    assert caller.startswith(b"ipv4:127.0.0.1:")
    return Code.OK


@pytest.mark.parametrize(
    ("holder", "admitted"),
    [
        ("storagenode", {"storagenode", "client"}),
        ("router", {"router"}),
        ("admin", {"admin"}),
        ("operator", set()),
        ("endpoint", set()),
    ],
)
def test_a_hello_must_name_the_certificates_role(certs, holder, admitted):
    accept, dial = ClusterTls(certs, "storagenode", "require").accept_link, showing(certs / holder)
    roles = ("storagenode", "client", "router", "admin", "operator")
    assert {role for role in roles if link_works(accept, dial, role)} == admitted


def test_each_role_calls_only_its_methods(certs):
    async def allowed(server, holder):
        async with (
            serving(ClusterTls(certs, server, "require")) as address,
            channel_showing(certs / holder, address, server) as channel,
        ):
            codes = {name: await ask(channel, name) for name in CONTROL.methods_by_name}
        assert set(codes.values()) <= {Code.OK, Code.PERMISSION_DENIED}
        return {name for name, code in codes.items() if code is Code.OK}

    async def work():
        everything = set(CONTROL.methods_by_name)
        between_nodes = {"FetchSnapshot", "ReplicaDigest", "RepairReplica", "EntryDigests"}
        assert await allowed("storagenode", "storagenode") == between_nodes
        assert await allowed("storagenode", "admin") == everything - between_nodes
        assert not await allowed("storagenode", "router")
        assert not await allowed("storagenode", "operator")
        assert await allowed("admin", "operator") == everything
        assert not await allowed("admin", "router")
        assert not await allowed("admin", "storagenode")

    uvloop.run(work())


def test_foreign_expired_and_missing_certificates_are_refused(certs, foreign, tmp_path):
    expired = shutil.copytree(certs, tmp_path / "expired")
    CertificateDirectory(expired, datetime.now(UTC) - timedelta(2)).renew(1)
    node = ClusterTls(certs, "storagenode", "require")
    strangers = (foreign / "admin", expired / "admin", certs / "endpoint")
    for folder in strangers:
        assert not link_works(node.accept_link, showing(folder), "admin")
    assert node.connections.refused == len(strangers)

    async def work():
        async with serving(node) as address:
            anonymous = channels.open_secure_channel(
                address,
                grpc.ssl_channel_credentials((certs / "ca.crt").read_bytes()),
                channels.expecting_name(role_name("storagenode")),
            )
            for channel in (anonymous, *(channel_showing(each, address) for each in strangers)):
                async with channel:
                    assert await ask(channel) is Code.UNAVAILABLE

    uvloop.run(work())


def test_a_regions_certificate_is_no_member_even_under_a_trusted_authority(certs, tmp_path):
    regions = tmp_path / "regions"
    shutil.copytree(certs / "authority", regions / "authority")
    CertificateDirectory(regions, datetime.now(UTC)).create_region("eu-west-1", ["localhost"], 9)
    node = ClusterTls(certs, "storagenode", "require")
    assert not link_works(node.accept_link, showing(regions / "eu-west-1"))

    async def work():
        async with serving(node) as at, channel_showing(regions / "eu-west-1", at) as channel:
            assert await ask(channel) is Code.PERMISSION_DENIED

    uvloop.run(work())


def test_only_our_storage_nodes_are_taken_for_one(certs, foreign):
    admin = ClusterTls(certs, "admin", "require")

    async def work(other):
        async with serving(other) as address, admin.open_channel(address) as channel:
            assert await ask(channel) is Code.UNAVAILABLE

    for other in (
        ClusterTls(certs, "router", "require"),
        ClusterTls(foreign, "storagenode", "require"),
    ):
        assert not link_works(other.accept_link, admin.dial_link, "admin")
        uvloop.run(work(other))


@pytest.mark.parametrize(
    ("server", "served"),
    [
        (None, {"allow"}),
        ("allow", {"allow", "prefer", "require"}),
        ("prefer", {"allow", "prefer", "require"}),
        ("require", {"prefer", "require"}),
    ],
)
def test_neighbouring_modes_work_together(certs, server, served):
    node = server and ClusterTls(certs, "storagenode", server)

    async def call_works(admin):
        async with serving(node) as address, admin.open_channel(address) as channel:
            return await ask(channel) is Code.OK

    for mode in ("allow", "prefer", "require"):
        admin = ClusterTls(certs, "admin", mode)
        accept = node.accept_link if node else unwrapped
        assert link_works(accept, admin.dial_link, "admin") == (mode in served)
        assert uvloop.run(call_works(admin)) == (mode in served)
    if node:
        assert node.connections.plain_accepted == (0 if server == "require" else 2)


def test_a_kept_channel_and_a_running_server_follow_a_new_authority(certs, directory, tmp_path):
    old = shutil.copytree(certs, tmp_path / "old")
    node, admin = (ClusterTls(certs, role, "require") for role in ("storagenode", "admin"))

    async def work():
        async with serving(node) as address:
            kept = admin.open_channel(address)
            renewals = [lambda: directory.renew(30)] * REPLACED_MAX
            for step in (directory.add_authority, *renewals, directory.drop_authority):
                assert await ask(kept) is Code.OK
                step()
            shutil.copy(certs / "ca.crt", old / "admin")
            async with channel_showing(old / "admin", address) as stale:
                assert await ask(stale) is Code.UNAVAILABLE
        async with serving(node, address), kept:
            assert await ask(kept, wait_for_ready=True) is Code.OK

    uvloop.run(work())
    assert link_works(node.accept_link, admin.dial_link, "admin")
    assert not link_works(node.accept_link, showing(old / "admin"), "admin")
