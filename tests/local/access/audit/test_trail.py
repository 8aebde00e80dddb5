"""The queue, the rotated file, and `quorate audit` on files."""

import asyncio
import json
import os
import random
import time

import pytest
from prometheus_client import CollectorRegistry

from cli.main import main
from runtime.audit import trail as trail_module
from runtime.audit.events import CUT, EVENT_BYTES_MAX, details, encode_event
from runtime.audit.files import TrailFile, generations, write_stdout
from runtime.audit.trail import Entry, Trail
from runtime.process.platform import Platform


def new_trail(sink, now=float):
    platform = Platform(
        now=now,
        wall_clock=time.time,
        random_bytes=random.Random(1).randbytes,
        registry=CollectorRegistry(),
    )
    return Trail(
        sink, platform, "router-0", "us-east-1", "0" * 12, 8000
    ), platform.registry.get_sample_value


def line(name, minute=0, **fields):
    return encode_event(
        {
            "eventVersion": "1.08",
            "eventTime": f"2020-01-01T00:{minute:02}:00Z",
            "eventName": name,
            **fields,
        }
    )


def test_a_full_queue_keeps_changes_and_accounts_for_every_event(monkeypatch, caplog):
    monkeypatch.setattr(trail_module, "RETRY_S", 0)
    monkeypatch.setattr(trail_module, "STOP_WAIT_S", 60)
    written, failures = [], [OSError("disk full")] * 2

    async def sink(entries):
        if failures:
            raise failures.pop()
        written.extend(json.loads(entry.line) for entry in entries)

    trail, metric = new_trail(sink)

    async def scenario():
        for _ in range(100):
            trail.record({"eventName": "CreateUser", "errorCode": "AccessDenied"})
        trail.record({"eventName": "DeleteTable"})
        assert 6000 < metric("quorate_audit_queue_bytes") <= 8000
        await trail.stop()

    asyncio.run(scenario())
    *refusals, change, notice = written
    assert change["eventName"] == "DeleteTable"
    assert notice["serviceEventDetails"]["byEventName"] == {"CreateUser": 100 - len(refusals)}
    assert metric("quorate_audit_events_dropped_total") == 100 - len(refusals)
    assert metric("quorate_audit_write_failures_total") == 2
    assert caplog.messages == ["audit events are dropped", "cannot write the audit trail"]


def test_callers_without_a_key_have_a_budget(monkeypatch):
    monkeypatch.setattr(trail_module, "ANONYMOUS_BURST_BYTES", 1)
    monkeypatch.setattr(trail_module, "WARNING_INTERVAL_S", 0)

    async def scenario():
        now, written = [0], asyncio.Queue()

        async def sink(entries):
            for entry in entries:
                written.put_nowait(json.loads(entry.line))

        trail, _ = new_trail(sink, lambda: now[0])
        for _ in range(5):
            trail.record({"eventName": "Flood"}, is_anonymous=True)
        trail.record({"eventName": "Signed"})
        now[0] += 1
        trail.record({"eventName": "Later"}, is_anonymous=True)
        return [await asyncio.wait_for(written.get(), 60) for _ in range(4)]

    *events, notice = asyncio.run(scenario())
    assert [event["eventName"] for event in events] == ["Flood", "Signed", "Later"]
    assert notice["serviceEventDetails"]["byEventName"] == {"Flood": 4}


def test_blanks_do_not_hide_a_policy():
    assert details({"PolicyDocument": "{" + " \n" * 60_000 + "}"}) == {"policyDocument": "{ }"}


def test_a_stuck_destination_does_not_keep_a_process_from_stopping(monkeypatch, caplog):
    monkeypatch.setattr(trail_module, "STOP_WAIT_S", 0.1)

    async def scenario():
        trail, _ = new_trail(lambda _: asyncio.Event().wait())
        trail.record({"eventName": "DeleteTable"})
        await trail.stop()

    asyncio.run(scenario())
    assert [record.dropped for record in caplog.records] == [1]


@pytest.mark.parametrize(
    "parameters", ["x" * 10**6, [[]] * 10**5, ["\U0001f600" * 20_000] * 9], ids=len
)
def test_an_event_has_a_bounded_size(parameters):
    encoded = line("Large", requestParameters=details({"Value": parameters}))
    assert len(encoded) <= EVENT_BYTES_MAX
    assert CUT in str(json.loads(encoded)["requestParameters"])


def test_writers_share_a_file_whose_rotation_keeps_the_newest(tmp_path, capsys):
    path = tmp_path / "audit.jsonl"
    size = 2 * len(line("00"))
    writers = [TrailFile(path, size), TrailFile(path, size)]

    async def scenario():
        for n in range(13):
            await asyncio.gather(
                *(each.write([Entry(0, "", line(f"{n:02}", n))]) for each in writers)
            )

    asyncio.run(scenario())
    assert {(each.stat().st_size, each.stat().st_mode & 0o777) for each in generations(path)} == {
        (size, 0o600)
    }
    for source in (["--data-dir", str(tmp_path)], map(str, tmp_path.iterdir())):
        assert main(["audit", "--json", *source]) == 0
        names = [
            int(json.loads(each)["eventName"]) for each in capsys.readouterr().out.splitlines()
        ]
        assert names == sorted([*range(3, 13)] * 2)


def test_a_failed_write_leaves_nothing_and_a_torn_line_spoils_no_other(tmp_path, monkeypatch):
    def fail(_):
        raise OSError("disk full")

    path = tmp_path / "audit.jsonl"
    path.write_bytes(b"torn")
    file, entries = TrailFile(path, 1000), [Entry(0, "", line("A"))]
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", fail)
        with pytest.raises(OSError, match="disk full"):
            asyncio.run(file.write(entries))
    asyncio.run(file.write(entries))
    assert path.read_bytes() == b"torn\n" + line("A")


def test_standard_output(capfdbinary):
    lines = [line("x" * length) for length in (1, 5000, 2, 3)]
    asyncio.run(write_stdout([Entry(0, "", each) for each in lines]))
    assert capfdbinary.readouterr().out == b"".join(lines)


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("", "GetItem DeleteTable PutItem"),
        ("--user ann", "GetItem"),
        ("--event *item --changes", "PutItem"),
        ("--table orders", "DeleteTable"),
        ("--refused", "DeleteTable"),
        ("--contains grüß", "PutItem"),
        ("--since 2020-01-01T00:02 --until 2020-01-01T01:03+01:00", "DeleteTable"),
        ("--since 1h", ""),
        ("--last 1", "PutItem"),
    ],
)
def test_filters(tmp_path, capsys, flags, expected):
    (tmp_path / "a").write_bytes(
        line("GetItem", 1, readOnly=True, userIdentity={"arn": "arn:aws:iam::0:user/ann"})
        + line("Damaged", resources=7)
        + line("PutItem", 3, requestParameters={"key": {"Id": "grüß dich"}})
    )
    refused = line("DeleteTable", 2, errorCode="AccessDenied", resources=[{"ARN": "table/orders"}])
    (tmp_path / "b").write_bytes(b"router-1 | " + refused + b"WARNING user_agent=" + line("Quoted"))
    assert (
        main(["audit", str(tmp_path / "a"), str(tmp_path / "b"), *flags.split()]) == 4
    )  # a line is damaged
    out, err = capsys.readouterr()
    assert [row.split()[1] for row in out.splitlines()[1:]] == expected.split()
    assert "skipped: 1" in err


@pytest.mark.parametrize("flags", [[], ["--json"]])
def test_callers_text_stays_text(tmp_path, capsys, flags):
    text = "a\x1b[2J\r\n\x9b\x7f\u202e\ud800z"
    (tmp_path / "a").write_bytes(
        line("PutItem", userIdentity={"userName": text}, requestParameters={"key": {"Id": text}})
    )
    assert main(["audit", str(tmp_path / "a"), *flags]) == 0
    row = capsys.readouterr().out.split("\n")[-2]
    assert row.isprintable()
    assert row.count("[2J") == 2
    assert main(["audit", str(tmp_path / "absent")]) == 1
