"""The Python client while processes are paused: directly, and behind an nginx with the manual's settings."""

import re
import socket
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from quorate import errors
from quorate.client import Client, Credentials, tls_credentials
from tests.cluster.harness import ROOT, running_cluster
from tests.conformance.tables import create_request
from tests.local.grpc_api.both_clients import BOTH_CLIENTS, records
from tests.support.enforcing import ROOT_KEY
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("nginx")
both_clients = pytest.mark.parametrize("connect", BOTH_CLIENTS.values(), ids=list(BOTH_CLIENTS))

(SETTINGS,) = re.findall(r"```nginx\n(.*?)```", (ROOT / "docs/run/grpc.md").read_text(), re.DOTALL)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tls") / "certs"
    subprocess.run([sys.executable, "-m", "quorate", "certs", "create", folder], check=True)
    return folder


@pytest.fixture(scope="module")
def secured(tmp_path_factory, certificates):
    flags = ("--storage-nodes=1", "--routers=2", "--no-restart", "--auth=enforce")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_CA_BUNDLE", str(certificates / "ca.crt"))
        patch.setenv("QUORATE_ROOT_ACCESS_KEY_ID", ROOT_KEY.access_key)
        patch.setenv("QUORATE_ROOT_SECRET_ACCESS_KEY", ROOT_KEY.secret_key)
        folder = tmp_path_factory.mktemp("data")
        with running_cluster(folder, *flags, f"--tls={certificates}") as cluster:
            yield cluster


@pytest.fixture(scope="module")
def addresses(secured):
    """The routers share a port at first, so one is moved."""
    moved, address = secured.processes("router")[1]["name"], f"127.0.0.1:{free_ports(1)[0]}"
    secured.kill(moved)
    secured.restart(moved, f"--grpc-listen={address}")
    secured.wait_process_ready(moved)
    return [secured.grpc, address]


@pytest.fixture
def table(addresses):
    name, stream = uuid.uuid4().hex, {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    with Client(addresses, ROOT_KEY, tls=tls_credentials()) as client:
        client.create_table(**create_request(name, "S"), StreamSpecification=stream)
        client.wait_until_active(name)
    return name


@pytest.fixture
def settings():
    return SETTINGS


@pytest.fixture
def nginx(settings, addresses, certificates, tmp_path):
    """Its address. Only the addresses and the folder of the settings are changed."""
    (port,) = free_ports(1)
    for theirs, ours in {
        "router-a:50051": addresses[0],
        "router-b:50051": addresses[1],
        "listen 50051": f"listen 127.0.0.1:{port}",
        "/etc/nginx/quorate": str(certificates / "endpoint"),
    }.items():
        assert theirs in settings
        settings = settings.replace(theirs, ours)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = " ".join(f"{each}_temp_path {each};" for each in kinds)
    (tmp_path / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events {}\n"
        f"http {{ access_log off; {folders}\n{settings} }}"
    )

    def listens():
        assert server.poll() is None
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True
        return False

    with subprocess.Popen(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as server:
        try:
            wait_until(listens, 30, "nginx")
            yield f"127.0.0.1:{port}"
        finally:
            server.kill()


@contextmanager
def paused(cluster, process):
    cluster.pause(process["name"])
    try:
        yield
    finally:
        cluster.resume(process["name"])


def put_megabytes(client, table):
    items = [{"pk": f"{n:03}", "text": "x" * 10_000} for n in range(400)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda item: client.put_item(TableName=table, Item=item), items))
    return items


@both_clients
def test_megabytes_of_writes_and_their_records_pass_nginx(connect, nginx, table):
    with connect(nginx, ROOT_KEY, tls=tls_credentials()) as client, client.watch(table) as watch:
        items = put_megabytes(client, table)
        assert sorted(records(watch, len(items)), key=lambda each: each["pk"]) == items


@pytest.mark.parametrize("settings", [SETTINGS.replace("client_max_body_size 0;", "")], ids=["1m"])
def test_writes_fail_with_nginxs_own_limit(nginx, table):
    with (
        Client(nginx, ROOT_KEY, tls=tls_credentials()) as client,
        pytest.raises(errors.OutcomeUnknown),
    ):
        put_megabytes(client, table)


def test_a_refusal_passes_nginx(nginx, certificates, monkeypatch):
    monkeypatch.delenv("AWS_CA_BUNDLE")
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(certificates / "ca.crt"))
    with (
        Client(nginx, Credentials(ROOT_KEY.access_key, "wrong"), tls=tls_credentials()) as client,
        pytest.raises(errors.InvalidSignatureException),
    ):
        client.list_tables()


@both_clients
@pytest.mark.parametrize("way", ["addresses", "nginx"])
def test_requests_and_a_watch_outlast_each_routers_pause(connect, secured, table, way, request):
    key = {"TableName": table, "Key": {"pk": "a"}}
    add = {**key, "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": 1}}
    first, second = secured.processes("router")
    with (
        connect(request.getfixturevalue(way), ROOT_KEY, tls=tls_credentials(), timeout=5) as client,
        client.watch(table) as watch,
    ):
        # From the second pause on, it is always the router in use that stops.
        for n, router in enumerate([first, second, first], 1):
            with paused(secured, router):
                if n == 2:
                    client.transact_write_items(TransactItems=[{"Update": add}])
                else:
                    client.get_item(**key)
                    client.update_item(**add)
                assert records(watch, 1) == [{"pk": "a", "n": n}]
        assert client.get_item(**key, ConsistentRead=True)["Item"]["n"] == 3


@both_clients
def test_a_watch_tells_that_no_router_reaches_storage_and_goes_on(
    connect, secured, addresses, table
):
    with (
        connect(addresses, ROOT_KEY, tls=tls_credentials()) as client,
        client.with_timeout(3).watch(table) as watch,
    ):
        (node,) = secured.processes("storagenode")
        with paused(secured, node), pytest.raises(errors.NotExecuted, match="no answer in time"):
            records(watch, 1)
        client.transact_write_items(
            TransactItems=[{"Put": {"TableName": table, "Item": {"pk": "a"}}}]
        )
        assert records(watch, 1) == [{"pk": "a"}]
