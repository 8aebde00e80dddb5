"""A protection that was asked for is there, or the process does not start."""

import json
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from cli.main import main
from tests.cluster.by_hand import serves_a_stray_router, started
from tests.cluster.harness import running_cluster
from tests.cluster.switching_on import ITEM, STRANGER, TABLE, Operator
from tests.support.enforcing import ROOT_KEY
from tests.support.ports import free_ports
from tests.support.triggers import zip_function
from tests.support.waiting import wait_until

ENFORCING = ("--auth=enforce", "--cluster-tls=missing")


def test_an_enforcing_up_keeps_a_stray_router_out(tmp_path):
    data, log = tmp_path / "data", tmp_path / "stray.log"
    with running_cluster(data, "--storage-nodes=1", "--auth=enforce") as cluster:
        operator = Operator(cluster)
        operator.create_table(operator.root)
        assert not serves_a_stray_router(cluster, log)
        assert "healthy" in operator.run("status")
        operator.run("auth", "reset-root-key")
    assert "storage-az1-0" in operator.run("recover")


def test_so_does_one_that_is_switched_while_it_runs_and_then_started_without_a_flag(tmp_path):
    data, log = tmp_path / "data", tmp_path / "stray.log"
    with running_cluster(data, "--storage-nodes=1", "--function-code=on") as cluster:
        operator = Operator(cluster)
        operator.create_table()
        with closing(operator.client("lambda", STRANGER)) as functions:
            zip_function(functions, "def handler(event, context): return 1")
            assert functions.invoke(FunctionName="function")["Payload"].read() == b"1"
        assert serves_a_stray_router(cluster, log)
        operator.run("auth", "mode", "report")
        operator.run("auth", "mode", "enforce")
        assert not serves_a_stray_router(cluster, log)
        with closing(operator.client("dynamodb", operator.root)) as client:
            assert client.get_item(TableName=TABLE, Key=ITEM)["Item"] == ITEM
        with (
            closing(operator.client("lambda", operator.root)) as functions,
            pytest.raises(ClientError, match="--function-runner PATH"),
        ):
            functions.invoke(FunctionName="function")
    with running_cluster(data) as cluster:
        assert not serves_a_stray_router(cluster, log)


def test_a_forgotten_flag_does_not_bring_a_weaker_stored_mode_back(tmp_path):
    with running_cluster(tmp_path, "--storage-nodes=1") as cluster:
        Operator(cluster).create_table()
        Operator(cluster).run("auth", "mode", "report")
    for flags in (["--auth=enforce"], []):
        with running_cluster(tmp_path, *flags) as cluster:
            operator = Operator(cluster)
            assert operator.refusal(STRANGER) == "UnrecognizedClientException"
            wait_until(lambda run=operator.run: "report" not in run("auth"), 30, "the stored mode")


def test_a_storage_node_founds_no_plain_cluster_unasked_and_opens_an_existing_one(tmp_path):
    log = tmp_path / "node.log"
    link = f"127.0.0.1:{free_ports(1)[0]}"
    node = "storagenode", "--name=a", "--az=az1", f"--data-dir={tmp_path / 'a'}"
    node += f"--link-listen={link}", f"--initial-cluster=a@az1={link}"
    with started(log, *node) as process:
        assert process.wait(60) == 78
    assert "--master-key-file FILE" in log.read_text()
    assert "--encryption off" in log.read_text()
    for flags in (["--encryption=off"], []):
        with started(log, *node, *flags):
            wait_until(lambda: "registered in the catalog" in log.read_text(), 60, "it serves")


def test_a_plain_cluster_by_hand_takes_neither_encryption_on_nor_the_mode_enforce(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("QUORATE_MASTER_KEY", "k" * 44)
    for prefix in ("QUORATE_ROOT", "AWS"):
        monkeypatch.setenv(f"{prefix}_ACCESS_KEY_ID", ROOT_KEY.access_key)
        monkeypatch.setenv(f"{prefix}_SECRET_ACCESS_KEY", ROOT_KEY.secret_key)
    link, other, at = (f"127.0.0.1:{port}" for port in free_ports(3))
    log = tmp_path / "node.log"

    def node(name, address, encryption, log):
        flags = f"--name={name}", "--az=az1", f"--data-dir={tmp_path / name}"
        flags += f"--link-listen={address}", f"--initial-cluster=a@az1={link}"
        return started(log, "storagenode", *flags, f"--encryption={encryption}")

    def assert_refused(name, address):
        with node(name, address, "on", tmp_path / "refused.log") as process:
            assert process.wait(60) == 78
        assert "run `quorate encryption on`" in (tmp_path / "refused.log").read_text()

    def auth(*words):
        code = main(["auth", *words, f"--admin={at}"])
        return code, "".join(capsys.readouterr())

    with node("a", link, "off", log):
        wait_until(lambda: "registered in the catalog" in log.read_text(), 60, "it serves")
        assert_refused("new", other)
        admin = tmp_path / "admin.log", "admin", f"--catalog={link}"
        with started(*admin, grpc=at):
            wait_until(lambda: auth("mode", "report")[0] == 0, 60, "the admin")
            wait_until(
                lambda: "--cluster-tls certs" in auth("mode", "enforce")[1], 60, "the refusal"
            )
            assert auth("mode", "enforce")[0] == 1
            assert json.loads(auth("--json")[1])["mode"] == "report"
        with started(*admin, "--insecure", grpc=at):
            wait_until(lambda: auth("mode", "enforce")[0] == 0, 60, "the mode")
    assert_refused("a", link)


@pytest.mark.parametrize(
    ("arguments", "step"),
    [
        (["router", "--http-listen=0.0.0.0:0", "--cluster-tls=missing"], "--tls-proxy"),
        (["router", "--auth=enforce"], "--cluster-tls certs"),
        (["router", *ENFORCING, "--region-listen=127.0.0.1:0"], "--region-tls DIR"),
        (["router", *ENFORCING, "--stretch-catalog=127.0.0.1:1"], "--stretch-tls DIR"),
        (["admin", "--root-secret-access-key=hush"], "set QUORATE_ROOT_SECRET_ACCESS_KEY"),
        (["router", "--master-key", "hush"], "set QUORATE_MASTER_KEY"),
        (["admin", "--auth=enforce", "--insecure", "--function-code=on"], "--function-runner"),
    ],
)
def test_a_process_that_is_started_by_hand_names_what_it_lacks(
    tmp_path, monkeypatch, arguments, step
):
    monkeypatch.setenv("QUORATE_MASTER_KEY", "k" * 44)
    log = tmp_path / "log"
    with started(log, *arguments, "--catalog=127.0.0.1:1") as process:
        assert process.wait(60) == 1
    assert step in log.read_text()
