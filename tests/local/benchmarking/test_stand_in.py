"""`quorate bench` against an endpoint that stalls, refuses or hangs.

A busy machine can make any run slower, and the generator its limit. So times have only lower bounds here, and the
verdicts are tested in `tests/unit/cli/benchmarking`.
"""

import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time

import pytest

from cli.benchmarking import running, table
from cli.client import endpoints
from cli.main import main
from runtime.process.key_files import KeyPair
from tests.cluster.harness import ROOT
from tests.local.benchmarking.stand_in import refusal, running_stand_in
from tests.support.children import INTERRUPTIBLE
from tests.support.waiting import wait_until

REHEARSED = table._REHEARSALS


def test_a_stall_shows_in_the_latency_of_every_request_that_was_due_in_it(server, bench):
    server.on["GetItem"] = lambda number: time.sleep(0.3) if number == REHEARSED + 1 else None
    _, result, _ = bench("c", "--to", server.url, "--connections", "1")
    read = result["operations"]["read"]
    assert read["succeeded"] == read["due"] == 20
    # The last request was due at 0.1 s, and could not be sent before 0.3 s. A closed loop would show one slow one.
    assert read["latency_ms"]["p50"] >= 200
    assert read["service_ms"]["max"] >= 300
    assert read["service_ms"]["p50"] < read["latency_ms"]["p50"]
    assert result["generator"]["waited_for_a_connection"] == 19
    assert not server.tables


def test_each_kind_of_failure_is_counted_once_and_not_retried(server, bench):
    answers = [
        refusal("ProvisionedThroughputExceededException"),
        refusal("InternalServerError", 500),
        (200, {}),
        b"",
        b"nonsense\r\n\r\n",
        b"HTTP/1.1 502 -\r\nconnection: close\r\ncontent-length: 6\r\n\r\n<html>",
        b"HTTP/1.1 200 -\r\nconnection: close\r\ncontent-length: 6\r\n\r\n<html>",
    ]
    server.on["GetItem"] = dict(enumerate(answers, REHEARSED + 1)).get
    code, result, _ = bench("c", "--to", server.url)
    read = result["operations"]["read"]
    assert (read["succeeded"], read["throttled"], read["failed"]) == (13, 1, 6)
    assert set(result["causes"]) == {
        "ProvisionedThroughputExceededException",
        "InternalServerError",
        "a strong read did not find an item that was written",
        "the endpoint closed the connection",
        "the answer is not HTTP",
        "HTTP 502",
        "the answer is not DynamoDB's",
    }
    assert server.calls["GetItem"] == REHEARSED + 20
    assert code == {"endpoint": 1, "generator": 4}[result["verdict"]]


def test_requests_are_sent_while_none_is_answered(server, bench):
    all_there = threading.Barrier(20, timeout=50)
    server.on["GetItem"] = lambda number: (number > REHEARSED and all_there.wait(), None)[1]
    _, result, _ = bench("c", "--to", server.url)
    assert result["operations"]["read"]["succeeded"] == 20


def test_an_endpoint_that_hangs_in_the_run_ends_it_with_every_request_accounted_for(server, bench):
    server.on["GetItem"] = lambda number: server.hang(number) if number > REHEARSED else None
    code, result, _ = bench("c", "--to", server.url, "--connections", "2", "--timeout", "3")
    read = result["operations"]["read"]
    assert (read["due"], read["succeeded"]) == (20, 0)
    assert read["never_sent"] >= 16
    assert result["causes"] == {"no answer in 3 s": 20 - read["never_sent"]}
    assert code in (1, 4)
    assert not server.tables


def test_a_rate_beyond_any_generator_is_blamed_on_the_generator(server, bench):
    flags = ("--rate", "10000000", "--connections", "4", "--timeout", "3")
    code, result, _ = bench("c", "--to", server.url, *flags)
    assert (code, result["verdict"]) == (4, "generator")
    assert result["operations"]["read"]["due"] == 1_000_000


def test_the_warm_up_is_sent_and_not_counted_and_a_renewed_key_is_used(server, bench, monkeypatch):
    def renew(number: int) -> None:
        if number == REHEARSED + 1:
            monkeypatch.setattr(endpoints.Endpoint, "key", lambda _: KeyPair("renewed", "secret"))
        if "renewed" in server.key_ids:
            seen.set()
        elif number > REHEARSED:
            time.sleep(0.25)  # so that the run lasts until the key has arrived

    seen = threading.Event()
    server.on["GetItem"] = renew
    _, result, _ = bench("c", "--to", server.url, "--warm-up", "0.5", "--connections", "1")
    assert seen.is_set()
    assert (server.calls["GetItem"], result["operations"]["read"]["due"]) == (REHEARSED + 120, 20)


def test_large_items_over_tls(bench, tmp_path, monkeypatch, capsys):
    assert main(["certs", "create", str(tmp_path / "certs")]) == 0
    capsys.readouterr()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "certs/endpoint/tls.crt", tmp_path / "certs/endpoint/tls.key")
    with running_stand_in(tls) as server:
        server.on["GetItem"] = lambda _: (200, {"Item": {"pk": {"S": "a" * 400_000}}})
        code, _, err = bench("d", "--to", server.url)
        assert code == 3
        assert "AWS_CA_BUNDLE" in err
        monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "certs/ca.crt"))
        flags = ("--item-bytes", "409600", "--connections", "20", "--duration", "0.5")
        _, result, _ = bench("d", "--to", server.url, *flags)
    assert all(each["succeeded"] == each["due"] > 0 for each in result["operations"].values())


@pytest.mark.parametrize(
    ("action", "code"),
    [
        ("DescribeTable", "UnrecognizedClientException"),
        ("DeleteTable", "AccessDeniedException"),
        ("BatchWriteItem", "AccessDeniedException"),
        ("BatchWriteItem", "ValidationException"),
        ("UpdateItem", "AccessDeniedException"),
    ],
)
def test_a_refusal_ends_the_command_before_the_load_and_leaves_nothing(server, bench, action, code):
    server.on[action] = lambda _: refusal(code)
    exit_code, result, err = bench("a", "--to", server.url)
    assert (exit_code, result["table_left"], server.tables) == (3, None, set())
    assert (
        "refuses the items" in err if code == "ValidationException" else f"{action}: {code}" in err
    )
    assert server.calls["BatchWriteItem"] <= 1


@pytest.mark.parametrize("appears", ["before", "meanwhile"])
def test_a_table_of_somebody_else_is_left_alone(server, bench, monkeypatch, appears):
    monkeypatch.setattr(running.secrets, "token_hex", lambda _: "taken")
    if appears == "before":
        server.tables.add("quorate-bench-taken")
    server.on["CreateTable"] = lambda _: refusal("ResourceInUseException")
    assert bench("a", "--to", server.url)[0] == 3
    assert (server.tables, server.calls["BatchWriteItem"]) == ({"quorate-bench-taken"}, 0)


def test_a_table_whose_creation_lost_its_answer_is_used_and_deleted_when_it_can_be(server, bench):
    server.on["CreateTable"] = {1: b"", 2: refusal("ResourceInUseException")}.get
    server.on["DeleteTable"] = {2: refusal("ResourceInUseException")}.get
    _, result, _ = bench("a", "--to", server.url)
    assert (result["error"], result["table_left"], server.tables) == (None, None, set())


def test_a_table_that_cannot_be_deleted_is_named(server, bench):
    server.on["DeleteTable"] = {2: refusal("AccessDeniedException")}.get
    code, result, err = bench("a", "--to", server.url)
    assert err.startswith(f"quorate: writing to {server.url} ")
    assert (code, {result["table_left"]}) == (5, server.tables)
    assert f"delete-table --table-name {result['table_left']}" in err
    assert result["operations"]


def test_a_dead_endpoint_and_one_that_hangs(server, bench, monkeypatch):
    monkeypatch.setattr(endpoints, "FIRST_RETRY_TIMEOUT_S", 0.01)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        code, _, err = bench("a", "--to", f"http://127.0.0.1:{unused.getsockname()[1]}")
    assert code == 3
    assert "no answer from" in err
    server.on["DescribeTable"] = server.hang
    code, _, err = bench("a", "--to", server.url, "--timeout", "0.2")
    assert code == 3
    assert "to DescribeTable in 0.2 s" in err


def test_an_endpoint_that_charges_is_not_called_without_yes(server, bench, monkeypatch):
    monkeypatch.setattr(running, "is_aws", lambda _: True)
    code, _, err = bench("a", "--to", server.url)
    assert (code, server.calls) == (3, {})
    assert "AWS will charge" in err
    assert "--yes" in err
    _, result, err = bench("a", "--to", server.url, "--yes")
    assert "AWS will charge" in err
    assert result["operations"]


@pytest.mark.parametrize(
    ("number", "during", "processes"),
    [
        (signal.SIGINT, "GetItem", 2),
        (signal.SIGTERM, "GetItem", 1),
        (signal.SIGINT, "BatchWriteItem", 1),
    ],
)
def test_an_interruption_deletes_the_table_and_reports_what_was_measured(
    server, number, during, processes
):
    items = "10" if during == "GetItem" else "100000000"
    command = [sys.executable, "-m", "quorate", "bench", "c", "--to", server.url, "--json"]
    command += ["--rate", "100", "--duration", "1000", "--warm-up", "0", "--timeout", "60"]
    command += ["--items", items, "--processes", str(processes)]
    with subprocess.Popen(
        [*INTERRUPTIBLE, *command],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            wait_until(lambda: server.calls[during] > REHEARSED + 10, 120, during)
            os.killpg(process.pid, number)  # as a terminal does
            out, err = process.communicate(timeout=120)
        finally:
            process.kill()
    assert (process.returncode, server.tables) == (130, set())
    assert "Traceback" not in err
    assert ("operations" in json.loads(out)) == (during == "GetItem")


def test_a_damaged_data_directory_is_not_a_verdict_on_the_endpoint(bench, tmp_path):
    (tmp_path / "cluster.json").write_text("{")
    code, result, _ = bench("a", "--data-dir", str(tmp_path))
    assert code == 3
    assert "cluster.json" in result["error"]


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("g --rate 1", "invalid choice"),
        ("a --rate 1 --item-bytes 99", "100 to 409600"),
        ("a --rate 1 --duration 0.5", "no request is due"),
        ("a --rate 1 --processes 3 --connections 2", "one of the --connections"),
    ],
)
def test_bad_flags(flags, words, capsys, tmp_path):
    with pytest.raises(SystemExit, match="2"):
        main(["bench", "--data-dir", str(tmp_path), *flags.split()])
    assert words in capsys.readouterr().err
