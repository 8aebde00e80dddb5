"""`quorate audit` through an admin: who sees keys, the parts of batches, and what counts as a gap."""

import asyncio
import json
import threading

import pytest
from msgspec import msgpack

from admin.control.console.trail import TrailReader, TrailRequest
from runtime.audit import source
from runtime.audit.files import TrailFile, generations
from runtime.audit.setup import AuditOptions
from runtime.audit.source import DESCRIBE, READ, Description, Page, Question, TrailSource
from runtime.audit.trail import Entry
from tests.conformance.tables import create_request
from tests.local.access.audit.test_trail import line, new_trail
from tests.local.advice.past import running_past
from tests.local.permissions.harness import allow
from tests.local.rewinding.past.served import Served
from tests.support.keyed_tables import settled

SECRET = "MARKED ü"
ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/"


def key(pk, sk="1"):
    return {"pk": {"S": pk}, "sk": {"N": sk}}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("search")
    flags = ("--audit", f"file:{folder / 'trail'}", "--audit-items=*", "--throughput=enforce")
    with running_past(folder, *flags, days=0) as server:
        server.reach_the_present()
        made = Served(server)
        made.file = folder / "trail"
        for name in ("open", "closed"):
            made.dynamodb.create_table(**create_request(name, "SN"))
            settled(made.dynamodb, name)
        made.dynamodb.batch_write_item(
            RequestItems={
                "open": [{"DeleteRequest": {"Key": key("known", "1.0")}}],
                "closed": [{"DeleteRequest": {"Key": key(SECRET)}}],
            }
        )
        yield made
        made.dynamodb.close()


def search(served, table, wanted, *flags, **who):
    return served.quorate("audit", "--table", table, "--key", json.dumps(wanted), *flags, **who)


def test_keys_need_the_right_to_scan_and_cannot_be_guessed(served):
    auditor = served.user(allow(["quorate:ReadAuditTable"]), allow(["dynamodb:Scan"], f"{ARN}open"))
    ran = served.quorate("audit", "--event=BatchWriteItem", key=auditor)
    assert (ran.code, "MARKED" in ran.out) == (0, False), ran
    assert 'Delete open {"pk": "known"' in ran.out
    assert "Delete closed (keys need dynamodb:Scan)" in ran.out
    right, wrong = (search(served, "closed", {"pk": pk}, key=auditor) for pk in (SECRET, "other"))
    assert right == wrong
    assert (right.code, right.out, "dynamodb:Scan" in right.err) == (4, "", True)
    ran = served.quorate("audit", "--contains=MARKED", key=auditor)
    assert (ran.code, ran.out) == (4, "")
    assert SECRET in search(served, "closed", {"pk": SECRET}).out
    assert "MARKED" not in served.quorate("audit", "--event=ReadAuditTable", "--json").out


@pytest.mark.parametrize("may_scan", [True, False])
def test_the_console_hides_the_same_keys(served, may_scan):
    assert served.quorate("audit").code == 0  # which waits for the queue
    reader = TrailReader(None, served.file, float, lambda name: may_scan or name == "open")

    def found(text):
        return asyncio.run(reader.search(TrailRequest(contains=text)))["events"]

    (event,) = found('"known"')
    assert (b"MARKED" in bytes(event), bool(found("MARKED"))) == (may_scan, may_scan)


@pytest.mark.parametrize(
    ("table", "wanted", "code", "text"),
    [
        ("open", {"pk": "known", "sk": 1}, 0, "Delete open"),
        ("open", {"pk": {"S": "known"}}, 0, "Delete open"),
        ("open", {"pk": "known", "sk": 10}, 0, "no event matches"),
        ("open", {"pk": SECRET}, 0, "no event matches"),
        ("open", {"id": "known"}, 1, "the key of open has the attributes pk and sk"),
        ("opne", {"pk": "known"}, 4, "there is no table opne"),
    ],
)
def test_a_key_is_matched_whole_and_a_slip_is_no_proof(served, table, wanted, code, text):
    ran = search(served, table, wanted)
    assert (ran.code, text in ran.out + ran.err) == (code, True), ran


def test_a_statement_that_fails_in_a_batch_is_no_deletion(served):
    served.dynamodb.put_item(TableName="open", Item=key("stays"))
    delete = "DELETE FROM \"open\" WHERE pk = '{}' AND sk = 1"
    texts = ["nonsense", delete.format("stays") + " AND n = 7", delete.format("goes")]
    served.dynamodb.batch_execute_statement(Statements=[{"Statement": each} for each in texts])
    outcomes = [
        search(served, "open", {"pk": pk}, "--event=DeleteItem").out.split()[-1]
        for pk in ("stays", "goes")
    ]
    assert outcomes == ["ConditionalCheckFailed", "ok"]


def test_an_unprocessed_write_of_a_batch_is_marked(served):
    capacity = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    request = create_request("slow", "SN") | {"BillingMode": "PROVISIONED"}
    served.dynamodb.create_table(**request, ProvisionedThroughput=capacity)
    settled(served.dynamodb, "slow")
    puts = [{"PutRequest": {"Item": key(str(n)) | {"v": {"S": "x" * 50_000}}}} for n in range(25)]
    left = served.dynamodb.batch_write_item(RequestItems={"slow": puts})["UnprocessedItems"]["slow"]
    rows = served.quorate("audit", "--table=slow", "--event=PutItem").out.splitlines()[1:]
    marked = {row.split('"')[3] for row in rows if row.endswith("Unprocessed")}
    assert marked == {each["PutRequest"]["Item"]["pk"]["S"] for each in left}
    assert 0 < len(marked) < len(rows) == 25


def test_a_cut_event_is_a_gap(served):
    served.dynamodb.create_table(**create_request("long", "S"))
    settled(served.dynamodb, "long")
    keys = [f"{n:02}".ljust(2000, "x") for n in range(100)]
    deletes = [{"Delete": {"TableName": "long", "Key": {"pk": {"S": each}}}} for each in keys]
    served.dynamodb.transact_write_items(TransactItems=deletes)
    ran = search(served, "long", {"pk": keys[-1]})
    assert (ran.code, ran.out, "more keys than an event can hold" in ran.err) == (4, "", True)
    assert search(served, "open", {"pk": "known"}).code == 0


def test_files_do_not_prove_that_an_item_was_left_alone(served):
    assert search(served, "open", {"pk": "known"}, str(served.file)).code == 0
    assert search(served, "open", {"pk": "never"}, str(served.file)).code == 4


def test_a_trail_on_standard_output_is_named_with_the_next_step(tmp_path):
    with running_past(tmp_path, "--audit=stdout", days=0) as server:
        server.reach_the_present()
        made = Served(server)
        ran = made.quorate("audit")
        made.dynamodb.close()
    assert (ran.code, "Pipe the logs into `quorate audit -`" in ran.err) == (1, True), ran


async def ask(trail, topic, question, kind):
    return msgpack.decode(await trail.topics[topic](msgpack.encode(question)), type=kind)


def test_pages_are_bounded_read_off_the_loop_and_follow_a_rotation(tmp_path, monkeypatch):
    lines = [line(f"Call{n}", n) for n in range(10, 30)]
    size, path, threads = len(lines[0]), tmp_path / "trail", set()
    path.write_bytes(b"".join(lines))
    monkeypatch.setattr(source, "PAGE_BYTES", 2 * size)
    monkeypatch.setattr(source, "SEARCHED_BYTES_MAX", 5 * size)
    page_of = source._page
    monkeypatch.setattr(
        source, "_page", lambda *a: threads.add(threading.get_ident()) or page_of(*a)
    )

    async def scenario():
        writer = TrailFile(path, 20 * size)
        trail = TrailSource(AuditOptions(f"file:{path}"), new_trail(writer.write)[0], float)
        (file,) = (await ask(trail, DESCRIBE, None, Description)).files
        since, until = (source.time_of(lines[n]) for n in (7, 10))
        question, pages = Question(file=file, since=since, until=until, texts=[]), []
        while question.offset < file.size:
            await writer.write([Entry(0, "", line("Later", 50))])  # the first one rotates
            page = await ask(trail, READ, question, Page)
            pages.append(page.lines)
            question.offset = page.offset
        assert pages == [[], lines[7:9], lines[9:10], [], []]
        generations(path)[-2].unlink()
        assert "rotated away" in (await ask(trail, READ, question, Page)).problem

    asyncio.run(scenario())
    assert len(threads - {threading.get_ident()}) == len(threads) > 0


def test_a_process_tells_of_events_that_are_removed_or_unwritten(tmp_path, monkeypatch):
    path = tmp_path / "trail"

    async def scenario():
        trail, _ = new_trail(TrailFile(path, 10**6).write)
        asked = TrailSource(AuditOptions(f"file:{path}"), trail, lambda: 4e9)
        trail.record({"eventName": "First"})
        found = await ask(asked, DESCRIBE, None, Description)
        assert (len(found.files), found.kept_since_s, found.unwritten) == (1, 0, 0)
        path.unlink()
        assert (await ask(asked, DESCRIBE, None, Description)).kept_since_s == 4e9

        monkeypatch.setattr("runtime.audit.trail.STOP_WAIT_S", 0.1)
        stuck, _ = new_trail(lambda _: asyncio.Event().wait())
        stuck.record({"eventName": "Second"})
        assert await stuck.flush() == 1
        await stuck.stop()

    asyncio.run(scenario())
