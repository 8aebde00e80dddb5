"""A running cluster is closed and its keys are rotated under load. `make switch-on` has the longer cases."""

import re

import grpc
import pytest

from admin.control.access.gate import SERVICE
from cli.main import main
from quorate.client import Credentials, signed_channel
from runtime.process.key_files import KeyPair
from runtime.process.tls.cluster import open_operator_channel
from tests.cluster.harness import running_cluster
from tests.cluster.switching_on import FLAGS, STRANGER, Operator
from tests.support.waiting import wait_until


def test_no_signed_request_fails_and_no_secret_is_shown(tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    certs = tmp_path / "certs"
    assert main(["certs", "create", str(certs)]) == 0
    # Without encryption, so that the search for secrets can see into the data files. With certificates, since
    # `quorate up` would otherwise start again for its own.
    with running_cluster(
        tmp_path / "data", "--storage-nodes=1", "--encryption=off", f"--cluster-tls={certs}", *FLAGS
    ) as cluster:
        operator = Operator(cluster)
        operator.create_table()
        operator.check_open()
        operator.create_app()
        unproven = _session_without_proof(operator)
        with operator.under_load():
            assert "lock you out" in operator.run("auth", "mode", "enforce", key=STRANGER, code=1)
            operator.switch_on(lambda mode: operator.run("auth", "mode", mode))
            assert operator.refusal(unproven) == "UnrecognizedClientException"
            operator.rotate_access_key()
            operator.rotate_master_key()
            lost = operator.root
            operator.run("auth", "reset-root-key")
        assert operator.refusal(operator.root) is None
        wait_until(lambda: operator.refusal(lost), 30, "the lost root key is refused")
        _check_admin_service(operator, certs)
        operator.stop_and_search()
        operator.check_audit_file()
        refused = operator.run("audit", "--refused")
        assert re.search(r"GetItem +unverified/AKIASTRANGER.*ok \(would be refused\)", refused)
        assert re.search(r"Scrub +user/app .*AccessDenied", refused)


def _session_without_proof(operator):
    """An open cluster gives a user's session to anybody who knows the id of that user's key."""
    sts = operator.client("sts", KeyPair(operator.app.key_id, STRANGER.secret))
    made = sts.get_session_token()["Credentials"]
    session = KeyPair(made["AccessKeyId"], made["SecretAccessKey"], made["SessionToken"])
    assert operator.client("sts", session).get_caller_identity()["Arn"].endswith("user/app")
    return session


def _check_admin_service(operator, certs):
    def code_of(channel, method, key=None, message=b""):
        if key is not None:
            channel = signed_channel(channel, Credentials(key.key_id, key.secret))
        with pytest.raises(grpc.RpcError) as refusal:
            list(channel.unary_stream(f"/{SERVICE.full_name}/{method}")(message, timeout=30))
        operator.outputs.append(refusal.value.details())
        return refusal.value.code().name

    with open_operator_channel(certs, operator.cluster.process("admin-0")["grpc"]) as channel:
        for method in SERVICE.methods_by_name:
            assert code_of(channel, method) == "UNAUTHENTICATED"
            assert code_of(channel, method, STRANGER) == "UNAUTHENTICATED"
            assert code_of(channel, method, operator.root, b"\xff") == "INVALID_ARGUMENT"
            if method != "ClusterStatus":
                assert code_of(channel, method, operator.app) == "PERMISSION_DENIED"
    assert "authentication enforce" in operator.run("status", key=operator.session)
    assert "not authorized to perform: quorate:Scrub" in operator.run(
        "scrub", key=operator.app, code=1
    )
    assert "from AWS_ACCESS_KEY_ID" in operator.run("wait", key=STRANGER, code=1)
    assert "2 partitions compared" in operator.run("scrub")
