"""Zip files in a function runner."""

import os
import socket
import subprocess
from pathlib import Path

import pytest

from admin.triggers.sandbox.memory import Entry, members_of
from cli.launching.function_runner import _own_folder
from runtime import system
from tests.cluster.harness import ROOT, is_alive
from tests.support.function_runner import running_runner
from tests.support.triggers import connect, invoke, put, refusal, zip_function
from tests.support.waiting import wait_until

EVALUATES = "import os, subprocess, sys, time\ndef handler(event, context):\n    return eval(event)"
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nMIIB+/0=\n-----END CERTIFICATE-----\n"


@pytest.fixture(scope="module")
def runner():
    with running_runner() as started:
        yield started


@pytest.fixture(scope="module")
def flags(runner):
    return "--function-code=on", f"--function-runner={runner.socket}"


def test_the_runner_starts_a_function_and_removes_it_with_all_that_it_has_started(
    db, runner, functions
):
    zip_function(functions, EVALUATES)
    pid, parent = invoke(functions, "print('a line') or (os.getpid(), os.getppid())")[1]
    assert parent == runner.process.pid
    child = invoke(functions, "subprocess.Popen(['sleep', '600'], start_new_session=True).pid")[1]
    assert invoke(functions, "os.getpid()") == (False, pid)
    assert is_alive(child)
    assert runner.unpacked()
    db.reset()
    wait_until(
        lambda: not any(Path(f"/proc/{each}").exists() for each in (pid, child)), 30, "reaped"
    )
    wait_until(lambda: not runner.unpacked(), 30, "the folders are removed")


@pytest.mark.parametrize(
    "event",
    [
        "[b'x' * (200 << 20), time.sleep(600)]",
        "subprocess.run([sys.executable, '-c', 'import time; x = b\"x\" * (200 << 20); time.sleep(600)'],"
        " start_new_session=True)",
    ],
    ids=["itself", "a child in another session"],
)
def test_a_function_above_its_memory_size_is_killed(functions, event):
    zip_function(functions, EVALUATES, MemorySize=128, Timeout=60)
    has_failed, error = invoke(functions, event)
    assert (has_failed, error["errorType"]) == (True, "Runtime.OutOfMemory")
    assert invoke(functions, "1") == (False, 1)


def test_a_function_may_use_its_memory_size_and_reserve_far_more(functions):
    zip_function(functions, EVALUATES, MemorySize=256)
    event = "len([b'x' * (150 << 20), __import__('mmap').mmap(-1, 2 << 30), time.sleep(0.3)])"
    assert invoke(functions, event) == (False, 3)


@pytest.mark.needs("node")
def test_node_collects_its_garbage_before_it_reaches_its_memory_size(functions):
    source = """exports.handler = async () => {
        const kept = [];
        for (let i = 0; i < 10_000_000; i++) kept[i % 200_000] = { i, more: [i, i, i] };
        return kept.length;
    };"""
    zip_function(functions, source, file="index.js", MemorySize=160, Timeout=120)
    assert invoke(functions) == (False, 200_000)


def test_the_processes_of_a_function_are_its_session_and_their_descendants():
    leader, orphan, detached, grandchild, other = (
        Entry(10, 1, 10, 0),
        Entry(11, 1, 10, 0),
        Entry(12, 11, 12, 0),
        Entry(9, 12, 12, 0),
        Entry(20, 1, 20, 0),
    )
    found = members_of([grandchild, leader, orphan, detached, other], [10, 30])
    assert found == {10: [leader, orphan, detached, grandchild], 30: []}


def test_of_a_ca_file_the_function_gets_only_the_certificates(functions, tmp_path):
    key = CERTIFICATE.replace("CERTIFICATE", "PRIVATE KEY")
    (tmp_path / "both.pem").write_text(f"a comment\n{key}{CERTIFICATE}")
    (tmp_path / "key.pem").write_text(key)
    os.mkfifo(tmp_path / "pipe")
    unchanged = {
        "SSL_CERT_FILE": str(tmp_path / "key.pem"),
        "REQUESTS_CA_BUNDLE": str(tmp_path / "pipe"),
        "NODE_EXTRA_CA_CERTS": "own.pem",
    }
    variables = unchanged | {"AWS_CA_BUNDLE": str(tmp_path / "both.pem")}
    zip_function(functions, EVALUATES, Environment={"Variables": variables})
    assert invoke(functions, "open(os.environ['AWS_CA_BUNDLE']).read()") == (False, CERTIFICATE)
    assert unchanged.items() <= invoke(functions, "dict(os.environ)")[1].items()


def test_a_runner_that_is_away_uses_up_no_retries(db, runner, client, functions, stream, tmp_path):
    calls = tmp_path / "calls"
    source = f"""
import os, time
def handler(event, context):
    is_first = not os.path.exists({str(calls)!r})
    with open({str(calls)!r}, "a") as file:
        print(os.getpid(), file=file)
    time.sleep(600 if is_first else 0)
"""
    zip_function(functions, source, Timeout=900)
    connect(functions, stream, MaximumRetryAttempts=0)
    put(client, "a")
    (pid,) = wait_until(lambda: calls.exists() and calls.read_text().split(), 60, "the first call")
    (left,) = runner.unpacked()
    runner.kill()
    wait_until(lambda: not is_alive(int(pid)), 30, "the function dies with its runner")
    assert f"the function runner at {runner.socket}" in refusal(invoke, functions)
    runner.start()
    wait_until(lambda: not left.exists(), 30, "the folders of the last runner are removed")
    db.clock.advance(120)
    wait_until(lambda: len(calls.read_text().split()) == 2, 60, "the batch comes again")


@pytest.mark.parametrize("data", [b"\xff" * 4, b"\0\0\0\1\xc1", b"\0\0\0\1\x80", b"\0\0\0\x09"])
def test_a_broken_message_ends_only_its_connection(runner, data):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(runner.socket))
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        with connection.makefile("rb") as answer:
            assert b"Refused" in answer.read()
    assert runner.process.poll() is None


def test_a_second_runner_does_not_take_the_socket(runner):
    done = subprocess.run(runner.command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, "another process listens" in done.stderr) == (1, True)


def test_the_folder_has_the_lock_for_which_systemd_spares_it(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with system.unix_socket() as listener, _own_folder(listener) as folder:
        descriptor = os.open(folder, os.O_RDONLY)
        is_free = system.try_lock(descriptor)
        os.close(descriptor)
    assert (is_free, folder.exists()) == (False, False)
