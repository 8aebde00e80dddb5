"""`quorate up --regions` with three regions: the stretch cluster beside them, under TLS and signatures."""

import json
import os
import re
import shutil
import subprocess

import boto3
import pytest
from botocore.config import Config

from runtime.process.key_files import read_access_key
from tests.cluster.by_hand import serves_a_stray_router
from tests.cluster.harness import http_get
from tests.cluster.regions import ONE_NODE, quorate, running_stretched
from tests.conformance.tables import create_request
from tests.containers.manual import Shell, blocks_of
from tests.support.ports import free_ports
from tests.support.strong_tables import HERE, REGIONS, THERE, THIRD, make_strong
from tests.support.waiting import wait_until

STEPS = blocks_of("strong-tables.md", "step")
CERTIFICATES = "stretch-secrets/certs"


@pytest.fixture(scope="module")
def secured(tmp_path_factory, _without_history):
    """The regions are under one CA, and the stretch cluster under another."""
    folder = tmp_path_factory.mktemp("secured") / ".quorate"
    assert quorate("certs", "create", str(folder / "regional")).returncode == 0
    with Shell(folder, "") as shell:
        shell.run(STEPS["secrets"])
    tls = f"--cluster-tls={folder}/regional", f"--stretch-tls={folder}/{CERTIFICATES}"
    with running_stretched(folder, (*ONE_NODE, *tls, "--auth=enforce", "--no-restart")) as running:
        yield running


def test_it_has_a_node_and_an_admin_in_each_region_and_commands_reach_it(secured):
    stretch = secured.stretch
    for region in REGIONS:
        assert stretch.share_of(region) == [f"storage-{region}-0", f"admin-{region}"]
    assert len(stretch.processes()) == 6
    keys = {(each.data_dir / "master.key").read_text() for each in (stretch, secured.regions[HERE])}
    assert len(keys) == 2
    assert stretch.run("wait").returncode == 0
    status = json.loads(stretch.run("status", "--json").stdout)
    assert {node["az"] for node in status["nodes"]} == set(REGIONS)
    checks = json.loads(stretch.run("doctor", "--json").stdout)["checks"]
    assert "no router was found" not in json.dumps(checks)
    assert "has no routers" in stretch.run("console", "--no-browser").stderr


def metric(process, start):
    """The value of a TLS metric for the links to the stretch cluster. `start` is its line up to that label."""
    found = re.search(
        rf'^{re.escape(start)}use="stretch"}} (\S+)', http_get(process["metrics"])[1], re.M
    )
    return float(found[1])


def test_a_router_under_another_ca_is_refused_until_its_files_are_renewed(secured):
    region, folder = secured.regions[THERE], secured.stretch.data_dir.parent
    router = region.process("router-0")
    assert metric(router, "quorate_tls_refused_total{") == 0
    given = folder / "given"
    shutil.copytree(folder / "regional/router", given)
    log_path = folder / "router.log"
    ports = [f"--{each}-listen=127.0.0.1:0" for each in ("http", "grpc", "region")]
    metrics = f"127.0.0.1:{free_ports(1)[0]}"
    flags = [f"--stretch-tls={given}", "--name=stranger", f"--metrics-listen={metrics}", *ports]
    stranger = {"metrics": f"http://{metrics}/metrics"}
    with (
        log_path.open("wb") as log,
        subprocess.Popen(
            router["argv"] + flags, env=os.environ | router["env"], stdout=log, stderr=log
        ) as process,
    ):
        try:
            line = wait_until(lambda: re.search(".*TLS refused.*", log_path.read_text()), 60, "log")
            assert f"{given} (--stretch-tls) must have its CA" in line[0]
            wait_until(lambda: http_get(f"http://{metrics}/readyz")[0] == 200, 60, "it serves")
            assert wait_until(lambda: log_path.read_text().count("catalog loaded"), 60, "log") == 1
            renewed = quorate("certs", "renew", str(folder / CERTIFICATES), "--days=100")
            assert renewed.returncode == 0
            shutil.copytree(folder / CERTIFICATES / "router", given, dirs_exist_ok=True)
            own = 'quorate_tls_certificate_days_left{certificate="own",'
            for each in (router, stranger):  # a process does not wait long for its files
                wait_until(lambda each=each: 99 < metric(each, own) < 101, 60, "the new files")
            wait_until(
                lambda: log_path.read_text().count("catalog loaded") == 2, 60, "it is admitted"
            )
        finally:
            process.terminate()


def signed_client(region, folder):
    """A client with the root key that all regions share. It retries for as long as an election may take."""
    key = read_access_key(folder / "root.key")
    return boto3.client(
        "dynamodb",
        endpoint_url=region.http,
        region_name=region.name,
        aws_access_key_id=key.key_id,
        aws_secret_access_key=key.secret,
        config=Config(retries={"max_attempts": 12}),
    )


def test_a_region_is_lost_as_the_manual_says_and_finds_the_stretch_cluster_again(secured):
    region, folder = secured.regions[THIRD], secured.stretch.data_dir.parent
    clients = {name: signed_client(each, folder) for name, each in secured.regions.items()}
    clients[HERE].create_table(**create_request("things", "S"))
    clients[HERE].get_waiter("table_exists").wait(TableName="things", WaiterConfig={"Delay": 1})
    make_strong(clients, "things")
    item = {"pk": {"S": "written while a region was lost"}}
    with Shell(folder.parent, "") as shell:
        try:
            shell.run(STEPS["lose"])
            clients[THERE].put_item(TableName="things", Item=item)
            frozen = {secured.stretch.pid(name) for name in secured.stretch.share_of(THIRD)}
            assert set(map(int, shell.run("echo $share").split())) == frozen
        finally:
            for name in secured.stretch.share_of(THIRD):
                secured.stretch.resume(name)
    region.start()
    found = signed_client(region, folder).get_item(
        TableName="things", Key=item, ConsistentRead=True
    )
    assert found["Item"] == item


def test_commands_ask_another_admin_when_the_first_is_dead_and_it_starts_alone(secured):
    stretch = secured.stretch
    links = [each["address"] for each in stretch.processes("storagenode")]
    stretch.kill(f"admin-{HERE}")
    wait_until(lambda: stretch.process(f"admin-{HERE}")["state"] == "dead", 30, "noted")
    assert stretch.run("jobs").returncode == 0
    assert stretch.run("down").returncode == 0
    stretch.start()
    assert [each["address"] for each in stretch.processes("storagenode")] == links


@pytest.mark.usefixtures("_without_history")
def test_enforcing_regions_make_certificates_for_all_their_links(tmp_path):
    (folder := tmp_path / ".quorate").mkdir()
    with running_stretched(folder, (*ONE_NODE, "--auth=enforce")) as running:
        clients = {name: signed_client(each, folder) for name, each in running.regions.items()}
        clients[HERE].create_table(**create_request("things", "S"))
        clients[HERE].get_waiter("table_exists").wait(TableName="things", WaiterConfig={"Delay": 1})
        make_strong(clients, "things")
        clients[THERE].put_item(TableName="things", Item=(item := {"pk": {"S": "strong"}}))
        found = clients[THIRD].get_item(TableName="things", Key=item, ConsistentRead=True)
        assert found["Item"] == item
        router = running.regions[HERE].process("router-0")
        uses = set(re.findall(r'days_left\{.*use="(\w+)"', http_get(router["metrics"])[1]))
        assert uses == {"cluster", "region", "stretch"}
        assert not serves_a_stray_router(running.stretch, tmp_path / "stray.log")
