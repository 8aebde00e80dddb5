"""Structured logs."""

import asyncio
import io
import json
import logging

import grpc
import pytest

from runtime.process.channels import cluster_server, open_blocking_channel
from runtime.process.logging_setup import (
    LoggedLine,
    TextFormatter,
    configure_logging,
    is_loud,
    parse_line,
)


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def _restore_logging():
    root = logging.getLogger()
    handlers, level, srcfile = list(root.handlers), root.level, logging._srcfile
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    logging._srcfile = srcfile
    logging.logThreads = logging.logMultiprocessing = True
    logging.captureWarnings(capture=False)


def test_json_line_has_the_extra_fields_under_their_own_names():
    out = io.StringIO()
    configure_logging("router-0", "json", out)
    logging.getLogger("router.dispatch").info("done", extra={"request_id": "R1", "raw": b"\x00"})
    line = json.loads(out.getvalue())
    assert line["process"] == "router-0"
    assert line["level"] == "info"
    assert line["logger"] == "router.dispatch"
    assert line["message"] == "done"
    assert line["request_id"] == "R1"
    assert line["raw"] == "b'\\x00'"
    assert line["time"].endswith("+00:00")


def test_extra_fields_never_replace_the_lines_own():
    out = io.StringIO()
    configure_logging("router-0", "json", out)
    logging.getLogger("x").info("done", extra={"level": "quiet", "logger": "other"})
    line = json.loads(out.getvalue())
    assert (line["level"], line["logger"]) == ("info", "x")


def test_exceptions_stay_in_one_json_line():
    out = io.StringIO()
    configure_logging("p", "json", out)
    try:
        raise ValueError("broken")
    except ValueError:
        logging.getLogger("x").exception("failed")
    (text,) = out.getvalue().splitlines()
    assert json.loads(text)["exception"].endswith("\nValueError")


@pytest.mark.parametrize(
    ("stream", "is_json"), [(io.StringIO(), True), (Terminal(), False)], ids=["pipe", "terminal"]
)
def test_auto_means_text_on_a_terminal_and_json_elsewhere(stream, is_json):
    configure_logging("p", "auto", stream)
    logging.getLogger("x").info("hello")
    assert stream.getvalue().startswith("{") is is_json


def test_text_line_shows_fields_and_cannot_be_forged():
    record = logging.makeLogRecord(
        {
            "name": "x",
            "levelname": "INFO",
            "levelno": 20,
            "msg": "hi",
            "peer": "a",
            "key": "b\nINFO c",
        }
    )
    line = TextFormatter(coloured=False).format(record)
    assert line.endswith("INFO    x: hi peer=a key='b\\nINFO c'")


def test_a_disabled_record_is_not_formatted():
    configure_logging("p", "json", io.StringIO())

    formatted = []

    class Argument(str):
        __slots__ = ()

        def __str__(self) -> str:
            formatted.append(self)
            return "text"

    logging.getLogger("x").debug("%s", Argument("disabled"))
    logging.getLogger("x").info("%s", Argument("enabled"))
    assert formatted == ["enabled"]


def _log_of_cancelled_calls(stream, reported: list[logging.LogRecord]) -> str:
    """Cancel calls of a streaming handler after their first message, until gRPC has reported an error."""

    def cancel_one(port):
        with open_blocking_channel(f"127.0.0.1:{port}") as channel:
            call = channel.unary_stream("/test/Stream")(b"")
            next(call, None)
            call.cancel()

    async def serve():
        server = cluster_server()
        handlers = {"Stream": grpc.unary_stream_rpc_method_handler(stream)}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", handlers)])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        for _ in range(1000):
            if reported:
                break
            await asyncio.to_thread(cancel_one, port)
        await server.stop(None)

    out = io.StringIO()
    configure_logging("p", "text", out)
    witness = logging.Handler(logging.ERROR)
    witness.emit = reported.append
    logging.getLogger().addHandler(witness)
    asyncio.run(serve())
    return out.getvalue()


def test_a_caller_that_goes_while_it_is_answered_is_no_error():
    async def endless(_request, _context):
        while True:
            yield bytes(1 << 20)

    reported = []
    assert _log_of_cancelled_calls(endless, reported) == ""
    assert "ExecuteBatchError" in reported[0].getMessage()


def test_a_handler_that_raises_stays_an_error():
    async def broken(_request, _context):
        yield b""
        raise KeyError

    assert "KeyError" in _log_of_cancelled_calls(broken, [])


def test_unknown_format_is_refused():
    with pytest.raises(ValueError, match="log format 'xml'"):
        configure_logging("p", "xml")


@pytest.mark.parametrize("fmt", ["json", "text"])
@pytest.mark.parametrize("coloured", [False, True])
def test_lines_can_be_read_back(fmt, coloured, monkeypatch):
    if coloured:
        monkeypatch.setenv("FORCE_COLOR", "1")
        monkeypatch.delenv("NO_COLOR", raising=False)
    out = io.StringIO()
    configure_logging("p", fmt, out)
    reason = "[Errno 28] No 'space' left \"here\": a=b\nmore"
    fields = {"group": 5, "reason": reason, "empty": ""}
    logging.getLogger("raft.host").error("cannot write to a=1: %s", "/x y", extra=fields)
    line = parse_line(out.getvalue().rstrip("\n"))
    assert line is not None
    assert is_loud(out.getvalue())
    assert (line.level, line.message) == (logging.ERROR, "cannot write to a=1: /x y")
    assert line.fields == {"group": "5", "reason": reason, "empty": ""}
    assert str(line).startswith("cannot write to a=1: /x y: [Errno 28] No 'space'")
    assert str(line).endswith("(group 5)")


@pytest.mark.parametrize(
    "line", ["", "Traceback (most recent call last):", "{", "{}", "[1]", '{"level": 1}']
)
def test_other_lines_are_no_log(line):
    assert parse_line(line) is None
    assert not is_loud(line)


def test_a_person_needs_no_number_of_a_group_whose_table_is_known():
    line = LoggedLine(logging.WARNING, "lost", {"group": "5", "table": "orders", "node": "n"})
    assert str(line) == "lost (table orders, node n)"


@pytest.mark.parametrize("fmt", ["json", "text"])
def test_ordinary_lines_are_not_loud(fmt):
    out = io.StringIO()
    configure_logging("p", fmt, out)
    logging.getLogger("x").info("level: error", extra={"reason": "WARNING"})
    assert not is_loud(out.getvalue())
