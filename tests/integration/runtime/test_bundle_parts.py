"""A process's part of a support bundle has what is on the allow lists, and nothing else."""

import ast
import asyncio
import gc
import importlib
import json
import logging
import threading
import weakref
import zlib
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, Gauge

from proto.wire.releases import RELEASE
from runtime.inspection.bundle import log_lines, metrics, part, settings
from runtime.inspection.bundle.log_lines import LINES_MAX, RecentLines
from runtime.inspection.bundle.part import PartMaker, read_part
from runtime.inspection.bundle.stacks import stack_lines
from runtime.inspection.bundle.wording import PACKAGES, Wording, as_json, loaded_literals
from runtime.inspection.slow_requests import SlowRequest
from runtime.process.all_settings import SETTINGS, parser_of
from runtime.process.platform import Platform
from runtime.settings.setting import OneOf

ROOT = Path(__file__).parents[3]
MARK = "MARKED"


def wording_of(*literals):
    wording = Wording()
    wording.learn(literals)
    return wording


@pytest.fixture
def lines():
    return RecentLines()


@pytest.fixture
def log(lines):
    logger = logging.Logger("tested", logging.DEBUG)  # noqa: LOG001  # apart from the root and its handlers
    logger.addHandler(lines)
    return logger


def shown(lines, *literals):
    return [json.loads(each) for each in lines.as_json_lines(wording_of(*literals))][::-1]


def part_of(lines, registry=None, arguments=(), environment=None):
    platform = Platform(
        now=lambda: 0.0,
        wall_clock=lambda: 0.0,
        random_bytes=bytes,
        registry=registry or CollectorRegistry(),
    )
    flags = parser_of("admin", "").parse_args(["--catalog=node:1", *arguments])
    maker = PartMaker(platform, flags, "admin", environment or {}, lines)
    return read_part(asyncio.run(maker.answer(b"")))


@pytest.mark.parametrize(
    ("text", "reduced"),
    [
        ("", ""),
        ("size", "size"),
        ("sizeable", "…"),
        ("no answer from 10.0.0.7 within 5 s", "no answer from … within …"),
        ("no answer from anybody", "no answer from anybody"),
        ("[Errno 28] No space left on device: '/MARKED'", "…No space left on device…"),
        ("a to b", "…"),
        (" within " * 126, " within " * 125 + "…"),
    ],
)
def test_only_literals_are_left_of_a_text(text, reduced):
    literals = ("no answer from ", "no answer from anybody", " within ", " to ", "size")
    assert wording_of(*literals).reduce(text) == reduced


@pytest.mark.parametrize("text", ["…", "\\u2026", "\\…", "\x1b\x9b\u202e\ud800"])
def test_json_is_read_back_and_has_no_control_characters(text):
    assert json.loads(as_json(text)) == text
    assert as_json(text).isprintable()


def test_a_line_keeps_only_named_fields_of_the_named_type(lines, log):
    fields = {
        "group": 7,
        "table": "orders",
        "groups": list(range(21)),
        "reason": f"cannot read {MARK}",
    }
    unnamed = {"added_next_year": MARK, "new_number": 4711, "items": [{"pk": MARK}], "index": MARK}
    log.info("job waits", extra=fields | unnamed | {"node": MARK.encode()})
    (line,) = shown(lines, "job waits", "cannot read ")
    assert line == {
        "time": line["time"], "level": "info", "logger": "tested", "message": "job waits", "group": 7,
        "table": "orders", "groups": [*range(20), "…"], "reason": "cannot read …", "added_next_year": "…",
        "new_number": "…", "items": ["…"], "index": "…", "node": "…",
    }  # fmt: skip


def test_messages_and_their_arguments_are_reduced(lines, log):
    log.error("cannot start: %s", OSError(13, "Permission denied", MARK))
    log.error(f"Task exception was never retrieved\nfuture: {MARK}")  # noqa: G004  # as asyncio does
    log.error("%(key)s", {"key": MARK})
    assert [line["message"] for line in shown(lines, "cannot start: %s")] == [
        "cannot start: …Permission denied…",
        "Task exception was never retrieved…",
        "…",
    ]


def test_exceptions_keep_their_types_and_places_but_not_their_frames(lines, log):
    class Item:
        pass

    def fail(item):
        try:
            {}[MARK]
        except KeyError as error:
            raise ValueError(f"cannot read {MARK}") from error

    alive = weakref.ref(item := Item())
    try:
        fail(item)
    except ValueError:
        log.exception("request failed")
        log.warning("request failed")
    del item
    assert alive() is None or (gc.collect() and alive() is None)
    for line in shown(lines, "cannot read "):
        outer, inner = line["exceptions"]
        assert (outer["type"], outer["text"]) == ("ValueError", "cannot read …")
        assert (inner["type"], inner["text"]) == ("KeyError", "…")
        assert outer["stack"][-1].startswith(f"{__name__}:")
        assert outer["stack"][-1].endswith(".fail")


def test_routine_lines_do_not_push_out_a_warning_and_debug_lines_are_not_kept(lines, log):
    log.warning("first")
    for number in range(LINES_MAX + 5):
        log.info("routine", extra={"count": number})
    log.debug("request")
    kept = shown(lines)
    assert (len(kept), lines.forgotten) == (LINES_MAX + 1, 5)
    assert {line.get("count") for line in kept} == {None, *range(5, LINES_MAX + 5)}


def test_a_full_log_loses_its_oldest_lines_and_says_so(lines, log, monkeypatch):
    monkeypatch.setattr(part, "FILE_LENGTH_MAX", 2000)
    for number in range(100):
        log.handle(
            log.makeRecord(
                "x",
                logging.INFO,
                "",
                0,
                "its answer cannot be read",
                (),
                None,
                extra={"count": number},
            )
        )
    found = part_of(lines)
    last = json.loads(found.files["log.jsonl"].splitlines()[-1])
    assert (last["count"], last["message"]) == (99, "its answer cannot be read")  # a loaded literal
    assert any(each.startswith("log.jsonl is cut") for each in found.omissions)
    assert found.versions["quorate"] == RELEASE


def test_stacks_have_threads_and_counted_tasks_without_values():
    async def inner(_secret):
        await asyncio.Event().wait()

    async def outer():
        await inner(MARK)

    async def look():
        tasks = [asyncio.create_task(outer(), name=MARK) for _ in range(3)]
        await asyncio.sleep(0)
        return "".join(stack_lines()), [task.cancel() for task in tasks]

    stop = threading.Event()
    thread = threading.Thread(target=stop.wait, name="waiting")
    thread.start()
    text, _ = asyncio.run(look())
    stop.set()
    thread.join()
    assert "thread waiting\n    threading:" in text
    stack = text.partition("3 tasks\n")[2].partition("\n\n")[0]
    assert [line.rpartition(".")[2] for line in stack.splitlines()] == ["outer", "inner", "wait"]
    assert MARK not in text


def test_samples_with_an_unnamed_label_or_beyond_the_limit_are_left_out(lines, monkeypatch):
    monkeypatch.setattr(metrics, "SAMPLES_MAX", 2)
    registry = CollectorRegistry()
    Gauge("hot", "", ["table", "key"], registry=registry).labels('a",b="', MARK).set(1)
    by_group = Gauge("term", "", ["group"], registry=registry)
    for group in range(3):
        by_group.labels(group).set(4)
    found = part_of(lines, registry)
    samples = [each for each in found.files["metrics.txt"].splitlines() if each[0] != "#"]
    assert samples == ['term{group="0"} 4.0', 'term{group="1"} 4.0']
    assert found.omissions == [
        "hot has a label that is not on the allow list",
        "term has only 2 of its 3 samples",
    ]


@pytest.mark.parametrize("role", ["storagenode", "router", "admin"])
def test_the_text_of_a_flag_is_shown_only_if_the_flag_is_named(role):
    own = [each for each in SETTINGS if role in each.of]
    texts = {
        each.dest: f"https://u:{MARK}@host/{MARK}"
        for each in own
        if not isinstance(each.kind, OneOf)
    }
    flags = type("Flags", (), {each.dest: each.default for each in own} | texts)
    found = settings.shown_settings(flags, role, {})["changed"]
    assert {flag for flag, value in found.items() if MARK in value} == settings.SHOWN & set(found)
    for each in own:
        assert each.unit not in ("SECRET", "FILE", "URL") or each.flag not in settings.SHOWN
    known = {each.flag for each in SETTINGS} | set(settings.VARIABLES)
    assert known >= settings.SHOWN | settings.URLS


@pytest.mark.parametrize(
    ("url", "origin"),
    [
        (f"https://user:{MARK}@s3.example:9000/{MARK}?token={MARK}", "https://s3.example:9000"),
        ("http://[::1]/", "http://[::1]"),
        (f"https://{MARK}:1234/5@s3.example", "(given)"),
        (f"https://user:{MARK}", "(given)"),
        (MARK, "(given)"),
    ],
)
def test_settings_hide_secrets_and_all_of_a_url_but_its_origin(url, origin):
    environment = {"AWS_ENDPOINT_URL_S3": url, "AWS_SECRET_ACCESS_KEY": MARK, MARK: MARK}
    flags = parser_of("admin", "").parse_args(
        ["--catalog=node:1", f"--master-key={MARK}", "--split-bytes=0"]
    )
    found = settings.shown_settings(flags, "admin", environment)
    assert found["variables"] == {"AWS_ENDPOINT_URL_S3": origin, "AWS_SECRET_ACCESS_KEY": "(given)"}
    assert found["changed"] == {
        "--catalog": ["node:1"],
        "--master-key": "(given)",
        "--split-bytes": 0,
    }


@pytest.mark.parametrize("packed", [b"", b"no zlib", zlib.compress(b"[]")])
def test_a_damaged_part_is_refused(packed):
    with pytest.raises(ValueError, match="cannot be read"):
        read_part(packed)


@pytest.fixture(scope="module")
def logging_modules():
    """The nodes of the syntax tree of each module that logs, by the module's name."""
    return {
        ".".join(path.relative_to(ROOT).with_suffix("").parts): list(ast.walk(ast.parse(source)))
        for package in PACKAGES
        for path in (ROOT / package).rglob("*.py")
        if "logging.getLogger(" in (source := path.read_text())
    }


def logged_fields(modules):
    """Yield each field that the source gives to a log line, with the expression of its value."""
    for nodes in modules.values():
        extras = [
            each.value for each in nodes if isinstance(each, ast.keyword) and each.arg == "extra"
        ]
        names = {
            each.id for extra in extras for each in ast.walk(extra) if isinstance(each, ast.Name)
        }
        extras += [
            each.value
            for each in nodes
            if isinstance(each, ast.Assign | ast.AnnAssign) and each.value is not None
            and ast.unparse(each.targets[0] if isinstance(each, ast.Assign) else each.target) in names
        ]  # fmt: skip
        for found in (
            each for extra in extras for each in ast.walk(extra) if isinstance(each, ast.Dict)
        ):
            for key, value in zip(found.keys, found.values, strict=True):
                if isinstance(key, ast.Constant):
                    yield key.value, ast.unparse(value)


def test_no_field_that_is_shown_as_it_is_gets_an_errors_text_or_a_key(logging_modules):
    fields = set(logged_fields(logging_modules))
    suspect = (
        "str(error)",
        "repr(",
        "message",
        "reason",
        "failure",
        "shown_key",
        "secret",
        "token",
        "url",
        "f'",
    )
    for name, value in fields:
        if (
            name in log_lines.NAME_FIELDS
            and value != "type(message).__name__"
            and not value.endswith("_code")
        ):
            assert not any(each in value.lower() for each in suspect), (name, value)
    named = log_lines.NAME_FIELDS | log_lines.NUMBER_FIELDS | log_lines.TEXT_FIELDS
    # A name that nothing logs any more could come back with another meaning. `http` is a router's address.
    assert named - {name for name, _ in fields} - set(SlowRequest.__struct_fields__) == {"http"}


def test_every_message_in_the_source_stays_whole(logging_modules):
    messages = set()
    for name, nodes in logging_modules.items():
        importlib.import_module(name)
        messages |= {
            each.args[0].value
            for each in nodes
            if isinstance(each, ast.Call) and each.args and isinstance(each.args[0], ast.Constant)
            and ast.unparse(each.func).startswith("log.")
        }  # fmt: skip
    wording = wording_of(*(text for literals in loaded_literals() for text in literals))
    assert len(messages) > 200
    assert [each for each in messages if wording.reduce(each) != each] == []
