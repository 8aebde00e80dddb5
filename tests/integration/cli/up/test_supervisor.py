"""The supervisor, over stand-ins for the real processes."""

import asyncio
import contextlib
import io
import json
import os
import pty
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from cli.up import supervisor
from cli.up.cluster_file import DEAD, RUNNING, read_cluster_file
from cli.up.local_cluster import UpOptions
from cli.up.log_output import LINE_BYTES_MAX, Prefixer, pump_lines
from cli.up.process_log import describe_exit
from cli.up.supervisor import answers_ok, restart_delay
from runtime.bulkheads.log_queue import LogQueue
from tests.cluster.harness import is_alive
from tests.support.waiting import wait_until

# Serves 200 on the ports of its flags; writes its name to the file STARTED names; exits on SIGTERM.
STAND_IN = """
import http.server, os, signal, socketserver, sys, threading, time
name = sys.argv[sys.argv.index("--name") + 1]
with open(os.environ["STARTED"], "a") as started:
    started.write(name + "\\n")
if name in os.environ.get("BROKEN", "").split(","):
    sys.exit("broken on purpose")
if name in os.environ.get("HOPELESS", "").split(",") or os.path.exists(f"{name}.hopeless"):
    print("12:00:00.000 CRITICAL x.y: cannot start: the data is too new; take 9.0", file=sys.stderr)
    print("12:00:00.000 INFO    x.y: good bye", file=sys.stderr)
    sys.exit(78)
starts = open(os.environ["STARTED"]).read().split().count(name)
if name == "storage-az1-0" and 0 < starts <= int(os.environ.get("DISK_ERRORS", 0)):
    print("12:00:00.000 CRITICAL x.y: cannot start: the disk is full", file=sys.stderr)
    sys.exit(74)
if name in os.environ.get("KILLED", "").split(","):
    os.kill(os.getpid(), signal.SIGKILL)
if name in os.environ.get("STUBBORN", "").split(","):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
else:
    def stop(*_):
        with open(os.environ["STARTED"] + ".stopped", "a") as stopped:
            stopped.write(name + "\\n")
        os._exit(0)
    signal.signal(signal.SIGTERM, stop)
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
    def log_message(self, *_):
        pass
class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    allow_reuse_port = True
for flag in ("--metrics-listen", "--http-listen"):
    if flag in sys.argv:
        host, port = sys.argv[sys.argv.index(flag) + 1].split(":")
        inherits = flag == "--http-listen" and "QUORATE_STDIN_LISTENS" in os.environ
        server = Server((host, int(port)), Answer, bind_and_activate=not inherits)
        if inherits:
            os.dup2(0, server.fileno())
        threading.Thread(target=server.serve_forever, daemon=True).start()
print(name, "speaks", file=sys.stderr, flush=True)
while True:
    time.sleep(0.02)  # (`pause` can miss a signal that comes just before it)
"""


class Up:
    """A supervisor in a process of its own, which runs stand-ins."""

    def __init__(
        self,
        folder: Path,
        *flags: str,
        terminal: int | None = None,
        prelude: str = "",
        **environment: str,
    ) -> None:
        self.data_dir = folder / "data"
        self.started = folder / "started"
        stand_in = folder / "stand_in.py"
        stand_in.write_text(STAND_IN)
        launcher = folder / "launcher.py"
        launcher.write_text(
            "import sys\nfrom cli import main as cli\nfrom cli.up import local_cluster, supervisor\n"
            f"local_cluster.default_start = lambda: [sys.executable, {str(stand_in)!r}]\n"
            "supervisor.STOP_S = 1.0\nsupervisor.RESTART_BACKOFF_S = (0.05, 0.1)\n"
            "from cli.up.memory import MemoryWatch\nfrom pathlib import Path\n"
            f"supervisor.MemoryWatch = lambda: MemoryWatch(Path({str(folder / 'machine')!r}))\n"
            f"{prelude}\nsys.exit(cli.main(sys.argv[1:]))\n"
        )
        self.process = subprocess.Popen(
            [
                sys.executable,
                str(launcher),
                "up",
                "--data-dir",
                str(self.data_dir),
                *("--http-port", "0", "--grpc-port", "0", "--storage-nodes", "1"),
                *flags,
            ],
            stdout=subprocess.PIPE if terminal is None else terminal,
            stderr=subprocess.PIPE if terminal is None else terminal,
            text=True,
            cwd=folder,
            env={
                **os.environ,
                **environment,
                "STARTED": str(self.started),
                "PYTHONPATH": str(Path(supervisor.__file__).parent.parent),
            },
        )

    def ready(self):
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        assert line.startswith("quorate: ready - DynamoDB endpoint http://127.0.0.1:"), self.end()
        return read_cluster_file(self.data_dir)

    def entry(self, name):
        return next(p for p in read_cluster_file(self.data_dir).processes if p.name == name)

    def end(self, number=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(number)
        out, err = self.process.communicate(timeout=20)
        return out + err


@pytest.fixture
def up(tmp_path):
    running = []

    def start(*flags, **environment):
        running.append(Up(tmp_path, *flags, **environment))
        return running[-1]

    yield start
    for one in running:
        if one.process.poll() is None:
            one.process.kill()
        one.process.communicate()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_life_of_a_cluster(up, number):
    one = up()
    cluster = one.ready()
    assert cluster.supervisor == one.process.pid
    assert [p.name for p in cluster.processes] == ["storage-az1-0", "admin-0", "router-0"]
    assert all(p.state == RUNNING and is_alive(p.pid) for p in cluster.processes)
    log = one.end(number)
    assert one.process.returncode == 0, log
    assert "router-0      | router-0 speaks" in log
    assert not any(is_alive(p.pid) for p in cluster.processes)
    assert not (one.data_dir / "cluster.json").exists()
    stopped = Path(f"{one.started}.stopped").read_text().split()
    assert stopped == ["router-0", "admin-0", "storage-az1-0"]


def test_the_dead_are_restarted_and_the_file_says_so(up):
    one = up()
    old = one.ready().processes[0]
    os.kill(old.pid, signal.SIGKILL)
    wait_until(lambda: one.entry(old.name).pid != old.pid)
    new = one.entry(old.name)
    assert new.state == RUNNING
    assert is_alive(new.pid)
    assert new.argv == old.argv
    assert "signal SIGKILL" in one.end()


def test_the_dead_are_restarted_also_while_the_file_cannot_be_written(up):
    one = up()
    first = one.ready().processes[0]
    name, pid = first.name, first.pid
    in_the_way = one.data_dir / ".cluster.json.new"
    in_the_way.mkdir()  # as a full disk
    for times in (2, 3):
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda times=times: one.started.read_text().split().count(name) == times)
        (pid,) = wait_until(lambda: _children(one.process.pid, name))
    in_the_way.rmdir()
    wait_until(lambda: (one.entry(name).pid, one.entry(name).state) == (pid, RUNNING))
    assert "cannot be written" in one.end()


def _children(parent, name):
    """Pids of a process's children that have a name in their command line."""
    return [
        int(pid)
        for pid in Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
        if name in Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    ]


def test_no_restart_leaves_the_dead_dead(up):
    one = up("--no-restart")
    old = one.ready().processes[0]
    os.kill(old.pid, signal.SIGKILL)
    wait_until(lambda: one.entry(old.name).state == DEAD)
    entry = one.entry(old.name)
    # What the file says is enough to start it again by hand.
    again = subprocess.Popen(
        entry.argv, env={**os.environ, **entry.env, "STARTED": os.devnull}, cwd=entry.cwd
    )
    try:
        wait_until(lambda: asyncio.run(answers_ok(entry.metrics)))
    finally:
        again.kill()
        again.wait()
    one.end()
    assert one.process.returncode == 0


def test_processes_die_with_a_killed_supervisor(up):
    one = up()
    pids = [p.pid for p in one.ready().processes]
    one.process.kill()
    wait_until(lambda: not any(is_alive(pid) for pid in pids))


def test_a_paused_and_a_stubborn_process_are_ended_too(up):
    one = up(STUBBORN="admin-0")
    cluster = one.ready()
    os.kill(cluster.processes[0].pid, signal.SIGSTOP)
    log = one.end()
    assert one.process.returncode == 0
    assert not any(is_alive(p.pid) for p in cluster.processes)
    assert "process does not stop, killing it process_name=admin-0" in log


@pytest.mark.parametrize("flags", [(), ("--no-restart",)])
def test_a_process_that_never_starts_ends_the_cluster(up, flags):
    one = up(*flags, BROKEN="admin-0")
    out, err = one.process.communicate(timeout=30)
    assert one.process.returncode == 1
    assert out == ""
    assert "broken on purpose" in err
    assert "admin-0 did not start" in err
    attempts = one.started.read_text().split().count("admin-0")
    assert attempts == (1 if flags else supervisor.START_ATTEMPTS_MAX)


@pytest.mark.parametrize("flags", [(), ("--log-format", "json")])
def test_what_only_a_person_can_change_ends_the_cluster_at_once_with_one_sentence(up, flags):
    one = up(*flags, HOPELESS="storage-az1-0")
    _, err = one.process.communicate(timeout=30)
    assert one.process.returncode == 1
    assert err.splitlines()[-1] == (
        "quorate: storage-az1-0 cannot start: the data is too new; take 9.0"
    )
    assert one.started.read_text().split().count("storage-az1-0") == 1


def test_errors_of_a_disk_that_pass_do_not_end_the_start(up):
    one = up(DISK_ERRORS=str(supervisor.START_ATTEMPTS_MAX - 1))
    one.ready()
    one.end()
    assert one.process.returncode == 0
    assert one.started.read_text().split().count("storage-az1-0") == supervisor.START_ATTEMPTS_MAX


def test_errors_of_a_disk_that_last_end_the_start_however_long_each_attempt_takes(up):
    one = up(DISK_ERRORS=str(supervisor.START_ATTEMPTS_MAX), prelude="supervisor.LIVED_S = 0")
    _, err = one.process.communicate(timeout=30)
    assert one.process.returncode == 1
    assert "storage-az1-0 did not start: the disk is full" in err.splitlines()[-1]


def test_a_cluster_that_serves_waits_for_the_person(up, tmp_path):
    one = up()
    old = one.ready().processes[0]
    reason = tmp_path / f"{old.name}.hopeless"
    reason.touch()
    os.kill(old.pid, signal.SIGKILL)
    wait_until(lambda: one.started.read_text().split().count(old.name) >= 3)
    reason.unlink()
    wait_until(lambda: asyncio.run(answers_ok(old.metrics)))
    assert "the data is too new" in one.end()
    assert one.process.returncode == 0


def test_a_process_that_is_killed_for_want_of_memory(up, tmp_path):
    (tmp_path / "machine" / "proc").mkdir(parents=True)
    (tmp_path / "machine" / "proc" / "meminfo").write_text("MemTotal: 100000 kB\n")
    one = up("--no-restart", KILLED="storage-az1-0")
    _, err = one.process.communicate(timeout=30)
    assert "little memory allowed_mb=102 needed_mb=" in err
    reason = "storage-az1-0 did not start: memory probably ran out: the cluster may use 102 MB here"
    assert reason in err.splitlines()[-1]


# The thread of the supervisor's own log gets no turn until somebody waits for it.
LATE_LOG = """
import threading
from runtime.process.logging_setup import _Stderr, _StderrHandler
awaited, write, flush = threading.Event(), _Stderr.write, _StderrHandler.flush
_Stderr.write = lambda self, text: awaited.wait() and write(self, text)
_StderrHandler.flush = lambda self: awaited.set() or flush(self)
"""


def test_the_reason_for_a_failed_start_follows_a_log_that_lags(up):
    one = up("--no-restart", prelude=LATE_LOG, BROKEN="storage-az1-0")
    _, err = one.process.communicate(timeout=30)
    assert "process died" in err
    assert err.splitlines()[-1].startswith("quorate: storage-az1-0 did not start")


def test_the_reason_follows_the_log_in_quorate_local_too():
    program = f"""{LATE_LOG}
import logging
from quorate._local import main
def check_ports(*_):
    logging.warning("earlier")
    raise OSError("on purpose")
main.check_ports = check_ports
main.main([])
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=30, check=True
    )
    assert "earlier" in done.stderr
    assert done.stderr.splitlines()[-1] == "quorate: cannot start: on purpose"


def _read_all(terminal: int) -> str:
    seen = b""
    with contextlib.suppress(
        OSError
    ):  # (so a terminal says that nobody has its other end any more)
        while part := os.read(terminal, 4096):
            seen += part
    return seen.decode().replace("\r\n", "\n")


@pytest.fixture
def terminal():
    """Both ends of one: what is read here, and what a program has."""
    ends = pty.openpty()
    yield ends
    for end in ends:
        with contextlib.suppress(OSError):
            os.close(end)


def test_a_person_sees_a_line_for_each_step_and_the_rest_is_in_a_file(up, terminal):
    read, write = terminal
    one = up(terminal=write, NO_COLOR="1")
    os.close(write)
    wait_until((one.data_dir / "cluster.json").exists)
    old = one.entry("router-0")
    os.kill(old.pid, signal.SIGKILL)
    wait_until(lambda: one.entry("router-0").pid != old.pid)
    cluster = read_cluster_file(one.data_dir)
    one.process.send_signal(signal.SIGINT)
    assert one.process.wait(20) == 0
    assert _read_all(read).splitlines() == [
        "quorate: starting 1 storage node, 1 admin and 1 router; data is in data",
        f"quorate: ready - DynamoDB endpoint {cluster.http}, gRPC {cluster.grpc}",
        "quorate: data and backups are encrypted under the master key in data/master.key: keep a copy of it",
        f"quorate: the console is at {cluster.http}/console/",
        "quorate: Ctrl-C stops it; its log is data/quorate.log",
        "quorate: router-0 ended (signal SIGKILL); it is started again",
        "",
        "quorate: stopping",
        "quorate: stopped; data is in data",
    ]
    log = (one.data_dir / "quorate.log").read_text()
    assert "router-0      | router-0 speaks\n" in log
    assert "supervisor    | " in log
    assert "process died process_name=router-0 reason='signal SIGKILL'" in log


def test_a_person_is_told_in_one_sentence_why_a_cluster_does_not_start(up, terminal):
    read, write = terminal
    one = up(terminal=write, HOPELESS="storage-az1-0")
    os.close(write)
    assert one.process.wait(20) == 1
    assert _read_all(read).splitlines()[1:] == [
        "quorate: storage-az1-0 cannot start: the data is too new; take 9.0"
    ]


def test_verbose_shows_the_logs_on_the_terminal(up, terminal):
    read, write = terminal
    one = up("--verbose", terminal=write, NO_COLOR="1")
    os.close(write)
    wait_until((one.data_dir / "cluster.json").exists)
    one.process.send_signal(signal.SIGTERM)
    assert one.process.wait(20) == 0
    seen = _read_all(read)
    assert "router-0      | router-0 speaks\n" in seen
    assert "quorate: stopped; data is in data\n" in seen
    assert not (one.data_dir / "quorate.log").exists()


def test_storage_nodes_that_the_directory_holds_are_started(up, tmp_path):
    folder = tmp_path / "data" / "storage-az1-1"
    folder.mkdir(parents=True)
    (folder / "node.json").write_text("{}")
    names = [process.name for process in up().ready().processes]
    assert names == ["storage-az1-0", "storage-az1-1", "admin-0", "router-0"]


def test_json_logs_have_no_prefix(up):
    one = up("--log-format", "json")
    old = one.ready().processes[0]
    os.kill(old.pid, signal.SIGKILL)
    wait_until(lambda: one.entry(old.name).pid != old.pid)
    lines = one.end().splitlines()
    assert "storage-az1-0 speaks" in lines
    # The one started in its place may die too: the end can come before it listens to signals.
    died = [json.loads(line) for line in lines if "process died" in line][0]  # noqa: RUF015
    assert died["process"] == "supervisor"
    assert died["process_name"] == "storage-az1-0"


def test_restart_delays_grow_to_a_bound():
    delays = [restart_delay(n) for n in range(1, 12)]
    assert delays == sorted(delays)
    assert delays[0] < 0.5
    assert delays[-1] == 10.0


@pytest.mark.parametrize(
    ("code", "text"),
    [(0, "exit code 0"), (3, "exit code 3"), (-9, "signal SIGKILL"), (-99, "signal 99")],
)
def test_describe_exit(code, text):
    assert describe_exit(code) == text


def test_pump_lines_cuts_what_never_ends_and_keeps_the_rest():
    lines = []

    class Output:
        write_line = staticmethod(lines.append)

    async def main():
        reader = asyncio.StreamReader()
        reader.feed_data(b"one\ntw")
        reader.feed_data(b"o\n" + b"x" * (3 * LINE_BYTES_MAX) + b"\nlast \xff")
        reader.feed_eof()
        await pump_lines(reader, "p| ", Output())

    asyncio.run(main())
    assert lines[:2] == ["p| one", "p| two"]
    assert lines[-1] == "p| last \ufffd"
    assert sum(line.count("x") for line in lines) == 3 * LINE_BYTES_MAX
    assert max(map(len, lines)) <= 2 * LINE_BYTES_MAX + 3


def test_a_reader_that_does_not_read_stops_nobody(monkeypatch):
    release = threading.Event()

    class Stuck(io.StringIO):
        def write(self, text: str) -> int:
            release.wait(10)
            return super().write(text)

    stream = Stuck()
    monkeypatch.setattr("runtime.bulkheads.log_queue.LINES_MAX", 10)
    output = LogQueue(stream)
    for n in range(50):
        output.write_line(str(n))
    release.set()
    wait_until(lambda: stream.getvalue().endswith("\n49\n"))
    output.close()
    lines = stream.getvalue().splitlines()
    dropped = sum(int(line.split()[1]) for line in lines if "log lines dropped" in line)
    assert lines[-10:] == [str(n) for n in range(40, 50)]
    assert dropped == 50 - sum(map(str.isdigit, lines)) >= 39


def test_a_flush_waits_for_its_lines_but_only_once_for_a_reader_that_is_stuck(monkeypatch):
    is_reading = threading.Event()

    class Pausing(io.StringIO):
        def write(self, text: str) -> int:
            is_reading.wait(10)
            return super().write(text)

    output = LogQueue(stream := Pausing())
    output.write_line("first")
    for limit_s in (0.01, 60):
        monkeypatch.setattr("runtime.bulkheads.log_queue.FLUSH_S", limit_s)
        output.flush()
        assert stream.getvalue() == ""
    is_reading.set()
    output.write_line("second")
    wait_until(lambda: "second" in stream.getvalue())
    for _ in range(1000):
        output.write_line("last")
    output.close()
    assert stream.getvalue().count("last") == 1000


def test_prefixes_line_up_and_have_a_colour_each():
    plain = Prefixer(10, coloured=False)
    assert plain.prefix("router-0") == "router-0   | "
    coloured = Prefixer(10, coloured=True)
    assert len({coloured.prefix(name)[:5] for name in "abc"}) == 3
    assert coloured.prefix("a") == coloured.prefix("a")


def test_options_have_the_documented_defaults():
    options = UpOptions(data_dir=Path("x"))
    assert (options.http_port, options.grpc_port, options.storage_nodes) == (8000, 50051, 3)
    assert (options.region, options.account_id) == ("us-east-1", "000000000000")
