"""What is shown to somebody at a terminal, and what of it goes into a file."""

import io
import logging

from cli.up.console import Console
from cli.up.local_cluster import UpOptions
from cli.up.log_output import LogFile
from cli.up.outputs import Outputs
from cli.up.process_log import ProcessLog
from runtime.bulkheads.log_queue import LogQueue
from runtime.process.logging_setup import LoggedLine


class Shown:
    """A console whose lines are kept."""

    def __init__(self, **options) -> None:
        self.lines: list[str] = []
        self.now = 0.0
        self.stdout = io.StringIO()
        self.console = Console(self.stdout, self, lambda: self.now, shows_warnings=True, **options)

    def write_line(self, line: str) -> None:
        self.lines.append(line.removeprefix("quorate: "))

    def handle(self, level: int, message: str, process: str = "router-0") -> None:
        self.console.handle(process, LoggedLine(level, message, {}))


def test_errors_of_the_start_are_shown_once_the_cluster_is_ready():
    shown = Shown()
    shown.handle(logging.WARNING, "catalog is away")
    shown.handle(logging.ERROR, "a disk was set aside")
    assert shown.lines == []
    shown.console.ready("http://h:1", "h:2", "hint")
    assert shown.stdout.getvalue() == "quorate: ready - DynamoDB endpoint http://h:1, gRPC h:2\n"
    assert shown.lines == [
        "router-0: a disk was set aside",
        "the console is at http://h:1/console/",
        "hint",
    ]


def test_the_ready_line_is_one_write_so_that_no_log_line_splits_it():
    shown, writes = Shown(), []
    shown.stdout.write = writes.append
    shown.console.ready("http://h:1", "h:2", "hint")
    assert writes == ["quorate: ready - DynamoDB endpoint http://h:1, gRPC h:2\n"]


def test_a_cluster_gets_ready_without_a_stdout(monkeypatch):
    monkeypatch.setattr("sys.stdout", None)  # as Python has it after `>&-`
    shown = Shown()
    Console(None, shown, lambda: 0.0).ready("http://h:1", "h:2", "hint")
    assert shown.lines[-1] == "hint"


def test_a_warning_is_not_repeated_all_the_time():
    shown = Shown()
    shown.console.ready("", "")
    for _ in range(3):
        shown.handle(logging.WARNING, "slow")
        shown.handle(logging.INFO, "well")
    shown.handle(logging.WARNING, "slow", "router-1")
    shown.now = 61.0
    shown.handle(logging.WARNING, "slow")
    for _ in range(3):
        shown.console.warn("router-0 ended")
    assert shown.lines == [
        "router-0: slow", "router-1: slow", "router-0: slow", "router-0 ended"
    ]  # fmt: skip


def test_what_processes_say_of_one_another_while_all_stop_is_left_out():
    shown = Shown()
    shown.console.ready("", "")
    shown.console.stopping()
    shown.console.stopping()
    shown.handle(logging.WARNING, "catalog is away")
    shown.handle(logging.ERROR, "the disk is broken")
    assert shown.lines == ["\rquorate: stopping", "router-0: the disk is broken"]


def test_a_program_that_waits_for_the_ready_line_gets_no_colours(tmp_path, monkeypatch):
    for name in ("NO_COLOR", "FORCE_COLOR"):
        monkeypatch.delenv(name, raising=False)

    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    for stdout, start in (
        (io.StringIO(), "quorate: ready"),
        (Terminal(), "\x1b[1;32mquorate: ready"),
    ):
        outputs = Outputs(UpOptions(data_dir=tmp_path, log_format="text"), stdout, Terminal())
        outputs.console.ready("http://h:1", "h:2")
        outputs.close()
        assert stdout.getvalue().startswith(start)


def test_one_region_of_several_says_only_what_is_its_own():
    shown = Shown(region="eu-west-1")
    shown.console.ready("http://h:1", "h:2", "hint")
    shown.console.warn("router-0 ended")
    shown.console.stopping()
    assert shown.stdout.getvalue().startswith("eu-west-1: ready - ")
    assert shown.lines == [
        "eu-west-1: the console is at http://h:1/console/",
        "eu-west-1: router-0 ended",
    ]


def test_the_last_error_is_why_a_process_ended():
    received = []
    sink = Shown()
    log = ProcessLog(
        "router-0", "p| ", sink, lambda name, line: received.append((name, line.message))
    )
    log.write_line("12:00:00.000 ERROR   x: first")
    log.write_line("12:00:00.000 CRITICAL x: cannot start reason='no way'")
    log.write_line("12:00:00.000 INFO    x: bye")
    log.write_line("12:00:00.000 WARNING x: hm")
    assert log.last_words() == "cannot start: no way".removeprefix("cannot start: ")
    assert received == [("router-0", "first"), ("router-0", "cannot start"), ("router-0", "hm")]
    assert sink.lines[0] == "p| 12:00:00.000 ERROR   x: first"
    log.begin()
    log.write_line("12:00:00.000 INFO    x: hello")
    assert log.last_words() == ""
    log.write_line("ModuleNotFoundError: no module")
    assert log.last_words() == "ModuleNotFoundError: no module"


def test_the_file_is_bounded_and_is_added_to(tmp_path):
    for start in (0, 50):
        file = LogFile(tmp_path, 1000)
        output = LogQueue(file)
        for number in range(start, start + 50):
            output.write_line(f"line {number:03} {'x' * 40}")
        output.close()
        file.close()
    old, new = (tmp_path / "quorate.log.1").read_text(), (tmp_path / "quorate.log").read_text()
    assert len(old) <= 1000
    assert len(new) <= 1000
    numbers = [int(line.split()[1]) for line in (old + new).splitlines()]
    assert numbers == list(range(numbers[0], 100))
    assert sorted(path.name for path in tmp_path.iterdir()) == ["quorate.log", "quorate.log.1"]
