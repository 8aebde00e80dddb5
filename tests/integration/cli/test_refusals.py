"""With `--json`, a command that is refused prints one document with the reason."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from cli.main import main

REASON = "not today"
COMMANDS = (
    "status, partitions, top, jobs, triggers, advise, regions, backup nightly, restore nightly, backups,"
    " backups verify, auth status, encryption status, slow-requests"
)


class Refusing(grpc.GenericRpcHandler):
    def service(self, _details):
        return grpc.unary_unary_rpc_method_handler(
            lambda _, context: context.abort(grpc.StatusCode.FAILED_PRECONDITION, REASON)
        )


@pytest.fixture
def admin(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.chdir(tmp_path)
    with ThreadPoolExecutor(1) as pool:
        server = grpc.server(pool, [Refusing()])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        yield f"--admin=127.0.0.1:{port}"
        server.stop(0).wait()


@pytest.mark.parametrize("command", COMMANDS.split(", "))
def test_a_refusal_is_json_only_where_that_is_asked_for(admin, capsys, command):
    assert (main([*command.split(), admin]), capsys.readouterr().out) == (1, "")
    assert main([*command.split(), admin, "--json"]) == 1
    out, err = capsys.readouterr()
    failure = json.loads(out)["failure"]
    assert REASON in failure
    assert err.endswith(f"quorate: {failure}\n")
