"""What a function receives, and what becomes of its failures."""

import json
import threading

import pytest

from quorate.testing import ServerError
from tests.support.triggers import connect, create_table, http_function, keys_of, put, url_function

pytestmark = pytest.mark.usefixtures("stream")

FROM_START = {"StartingPosition": "TRIM_HORIZON"}
TO_BUCKET = {"DestinationConfig": {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}}
REPORTING = {"FunctionResponseTypes": ["ReportBatchItemFailures"]}


class Handler(list):
    """Remembers its events, and fails on the key `x`."""

    def __init__(self, answer=lambda event: None):
        self._answer = answer

    def __call__(self, event, context):
        self.append(event)
        if "x" in keys_of(event):
            raise KeyError("poison")
        return self._answer(event)

    @property
    def batches(self):
        return list(map(keys_of, self))


def reports(buckets, uuid):
    found = [
        json.loads(each.read_text())
        for each in buckets.glob(f"bucket/aws/lambda/{uuid}/shardId-*/*/*/*/*")
    ]
    return sorted(found, key=lambda each: each["DDBStreamBatchInfo"]["startSequenceNumber"])


def test_the_event_has_lambdas_format(db, client, functions, stream):
    put(client, "z")
    uuid = db.triggers.add("orders", handler := Handler())
    client.update_time_to_live(
        TableName="orders", TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
    )
    until = {"N": str(int(db.clock.now()) + 100)}
    put(client, "a", raw={"B": b"foo"}, t=until)
    db.clock.advance(200)
    (inserted,), (expired,) = (event["Records"] for event in handler)
    change = inserted.pop("dynamodb")
    assert len(inserted.pop("eventID")) == 32
    assert inserted == {
        "eventName": "INSERT",
        "eventVersion": "1.1",
        "eventSource": "aws:dynamodb",
        "awsRegion": "us-east-1",
        "eventSourceARN": stream,
    }
    assert change["NewImage"] == {"pk": {"S": "a"}, "raw": {"B": "Zm9v"}, "t": until}
    assert change["ApproximateCreationDateTime"] == pytest.approx(int(until["N"]) - 100, abs=30)
    assert expired["userIdentity"] == {"type": "Service", "principalId": "dynamodb.amazonaws.com"}
    assert functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"] == "OK"


def test_one_wait_covers_what_handlers_write_and_raises_their_errors(db, client):
    create_table(client, "copies", stream=None)
    db.triggers.add("copies", last := Handler())
    db.triggers.add(
        "orders",
        lambda event, _: put(client, keys_of(event), "copies", at={"N": str(db.clock.now())}),
    )
    for number, key in enumerate("abcdefghijklmnopqrst", 1):
        put(client, key)
        db.triggers.wait()
        assert len(last) == number
    put(client, "x")
    with pytest.raises(KeyError, match="poison"):
        db.triggers.wait()


def test_a_batch_waits_for_its_size_or_its_window_and_counts_only_what_passes_the_filter(
    db, client
):
    pattern = json.dumps({"dynamodb": {"Keys": {"pk": {"S": [{"anything-but": "x"}]}}}})
    db.triggers.add(
        "orders",
        handler := Handler(),
        BatchSize=3,
        MaximumBatchingWindowInSeconds=200,
        FilterCriteria={"Filters": [{"Pattern": pattern}]},
    )
    put(client, "axbcd")
    db.clock.advance(100)
    assert handler.batches == ["abc"]
    db.clock.advance(days=2)
    assert handler.batches == ["abc", "d"]


def test_large_items_stay_below_the_limit_of_an_event(db, client):
    put(client, "abcdefghijklmnopqrst", text={"S": "t" * 390_000})
    db.triggers.add(
        "orders", handler := Handler(), MaximumBatchingWindowInSeconds=200, **FROM_START
    )
    db.clock.advance(200)
    assert "".join(handler.batches) == "abcdefghijklmnopqrst"
    assert max(len(json.dumps(event)) for event in handler) < 6 << 20


def test_retries_back_off_and_an_exhausted_batch_is_reported_to_the_destination(
    db, client, functions, buckets, stream, client_of
):
    put(client, "axb")
    uuid = db.triggers.add(
        "orders",
        handler := Handler(),
        BatchSize=2,
        MaximumRetryAttempts=7,
        **FROM_START,
        **TO_BUCKET,
    )
    assert (
        functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"]
        == "PROBLEM: Function call failed"
    )
    db.clock.advance(minutes=5)
    assert handler.batches == ["ax"] * 8 + ["b"]
    (report,) = reports(buckets, uuid)
    assert json.loads(report["payload"]) == handler[0]
    assert (
        report["requestContext"].items()
        >= {"condition": "RetryAttemptsExhausted", "approximateInvokeCount": 8}.items()
    )
    assert report["responseContext"]["functionError"] == "Unhandled"
    first, last = (each["dynamodb"]["SequenceNumber"] for each in handler[0]["Records"])
    assert (
        report["DDBStreamBatchInfo"].items()
        >= {
            "startSequenceNumber": first,
            "endSequenceNumber": last,
            "batchSize": 2,
            "streamArn": stream,
        }.items()
    )

    def metric(name, statistic):
        function = {
            "Name": "FunctionName",
            "Value": report["requestContext"]["functionArn"].rpartition(":")[2],
        }
        points = client_of("cloudwatch").get_metric_statistics(
            Namespace="AWS/Lambda",
            MetricName=name,
            Dimensions=[function],
            Statistics=[statistic],
            StartTime=now - 1800,
            EndTime=now + 1800,
            Period=3600,
        )["Datapoints"]
        return [each[statistic] for each in points]

    now = db.clock.advance(1)
    assert sum(metric("Errors", "Sum")) == 8
    assert max(metric("IteratorAge", "Maximum")) >= 300_000


def test_bisecting_gives_up_only_the_bad_record(db, client, buckets):
    put(client, "abxc")
    uuid = db.triggers.add(
        "orders",
        handler := Handler(),
        BisectBatchOnFunctionError=True,
        MaximumRetryAttempts=0,
        **FROM_START,
        **TO_BUCKET,
    )
    assert handler.batches == ["abxc", "ab", "xc", "x", "c"]
    assert [each["DDBStreamBatchInfo"]["batchSize"] for each in reports(buckets, uuid)] == [1]


@pytest.mark.parametrize(
    ("failures", "batches"),
    [
        (lambda ids: None, ["abc"]),
        (lambda ids: [], ["abc"]),
        (lambda ids: [{"itemIdentifier": ids[-1]}, {"itemIdentifier": ids[-2]}], ["abc", "bc"]),
        (lambda ids: [{"itemIdentifier": ""}], ["abc", "abc"]),
        (lambda ids: [{"itemIdentifier": None}], ["abc", "abc"]),
        (lambda ids: [{"id": ids[-1]}], ["abc", "abc"]),
        (lambda ids: 7, ["abc", "abc"]),
    ],
)
def test_a_partial_failure_repeats_the_batch_from_the_failed_record(
    db, client, buckets, failures, batches
):
    put(client, "abc")
    handler = Handler(
        lambda event: {
            "batchItemFailures": failures(
                [r["dynamodb"]["SequenceNumber"] for r in event["Records"]]
            )
        }
    )
    uuid = db.triggers.add(
        "orders", handler, MaximumRetryAttempts=1, **FROM_START, **REPORTING, **TO_BUCKET
    )
    db.clock.advance(10)
    assert handler.batches == batches
    assert [each["responseContext"]["functionError"] for each in reports(buckets, uuid)] == [
        None
    ] * (len(batches) - 1)


def test_old_records_are_given_up(db, client, buckets):
    uuid = db.triggers.add(
        "orders", handler := Handler(), MaximumRecordAgeInSeconds=600, **TO_BUCKET
    )
    put(client, "x")
    db.clock.advance(400)
    put(client, "a")
    db.clock.advance(300)
    assert handler.batches[-2:] == ["x", "a"]
    assert [each["requestContext"]["condition"] for each in reports(buckets, uuid)] == [
        "RecordAgeExceeded"
    ]


@pytest.mark.parametrize("days", [1, 3])
def test_a_disabled_mapping_keeps_its_position_and_reports_records_that_expired(
    db, client, functions, buckets, days
):
    uuid = db.triggers.add("orders", handler := Handler(), **TO_BUCKET)
    put(client, "a")
    db.triggers.wait()
    assert functions.update_event_source_mapping(UUID=uuid, Enabled=False)["State"] == "Disabling"
    db.triggers.wait()
    assert functions.get_event_source_mapping(UUID=uuid)["State"] == "Disabled"
    put(client, "bc")
    for _ in range(days):
        db.clock.advance(hours=25)
    put(client, "d")
    functions.update_event_source_mapping(UUID=uuid, Enabled=True)
    db.triggers.wait()
    assert handler.batches == ["a", "d"]
    assert [each["DDBStreamBatchInfo"]["batchSize"] for each in reports(buckets, uuid)] == [2]


def test_nothing_is_dropped_while_the_destination_refuses(db, client, buckets):
    late = {"OnFailure": {"Destination": "arn:aws:s3:::late"}}
    db.triggers.add(
        "orders",
        handler := Handler(lambda _: {"batchItemFailures": 1}),
        BatchSize=1,
        MaximumRetryAttempts=0,
        DestinationConfig=late,
        **REPORTING,
    )
    put(client, "ab")
    with pytest.raises(ServerError, match="arn:aws:s3:::late"):
        db.triggers.wait()
    assert handler.batches == ["a"]
    (buckets / "late").mkdir()
    db.clock.advance(10)
    assert len(list(buckets.glob("late/**/*T*"))) == 2


def test_tumbling_windows_carry_state(db, client):
    db.clock.advance(900 - db.clock.now() % 900)
    handler = Handler(
        lambda event: {"state": {"keys": event["state"].get("keys", "") + keys_of(event)}}
    )
    db.triggers.add("orders", handler, TumblingWindowInSeconds=900, BatchSize=2)
    for keys in ("abc", "d"):
        put(client, keys)
        db.clock.advance(900)
    first, second = (event for event in handler if event["isFinalInvokeForWindow"])
    assert (first["state"], second["state"]) == ({"keys": "abc"}, {"keys": "d"})
    assert first["window"]["end"] == second["window"]["start"]


def test_a_window_with_too_much_state_ends_early(db, client):
    db.triggers.add(
        "orders",
        handler := Handler(lambda _: {"state": {"s": "s" * (1 << 20)}}),
        TumblingWindowInSeconds=900,
    )
    put(client, "a")
    db.triggers.wait()
    assert [event["isWindowTerminatedEarly"] for event in handler] == [False, True]


def test_lanes_run_side_by_side_and_a_slow_function_delays_no_other(db, client):
    entered, released, arrived = threading.Semaphore(0), threading.Event(), threading.Semaphore(0)
    db.triggers.add(
        "orders", lambda *_: (entered.release(), released.wait(60)), ParallelizationFactor=3
    )
    db.triggers.add("orders", lambda event, _: arrived.release(len(event["Records"])))
    put(client, map(str, range(30)))
    assert all(arrived.acquire(timeout=30) for _ in range(30))
    assert all(entered.acquire(timeout=30) for _ in range(3))
    assert not entered.acquire(blocking=False)
    released.set()
    db.triggers.wait()


def test_the_stream_of_a_deleted_table_is_read_to_its_end(db, client, functions):
    uuid = db.triggers.add("orders", handler := Handler(), MaximumBatchingWindowInSeconds=300)
    put(client, "ab")
    client.delete_table(TableName="orders")
    db.clock.advance(300)
    assert handler.batches == ["ab"]
    db.clock.advance(hours=25)
    assert functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"].startswith(
        "PROBLEM: Its stream has ended, and all of it was read"
    )


def test_a_disabled_mapping_reports_what_it_missed_of_a_stream_that_has_ended(
    db, client, functions, buckets
):
    uuid = db.triggers.add("orders", handler := Handler(), **TO_BUCKET)
    functions.update_event_source_mapping(UUID=uuid, Enabled=False)
    db.triggers.wait()
    put(client, map(str, range(20)))
    for hours in (5, 25):
        db.clock.advance(hours=hours)
    client.update_table(TableName="orders", StreamSpecification={"StreamEnabled": False})
    functions.update_event_source_mapping(UUID=uuid, Enabled=True)
    db.triggers.wait()
    assert not handler
    assert [each["DDBStreamBatchInfo"]["batchSize"] for each in reports(buckets, uuid)] == [20]
    assert functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"].startswith(
        "PROBLEM: Its stream has ended, and changes were given up"
    )


def test_a_mapping_whose_stream_was_switched_off_and_on_says_so(db, client, functions):
    uuid = db.triggers.add("orders", handler := Handler())
    put(client, "a")
    for wish in ({"StreamEnabled": False}, {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}):
        client.update_table(TableName="orders", StreamSpecification=wish)
    put(client, "b")
    db.triggers.wait()
    assert handler.batches == ["a"]
    mapping = functions.get_event_source_mapping(UUID=uuid)
    assert mapping["LastProcessingResult"].startswith("PROBLEM: Its stream has ended")
    assert (mapping["State"], mapping["StateTransitionReason"]) == ("Enabled", "User action")
    functions.update_event_source_mapping(UUID=uuid, Enabled=False)
    db.triggers.wait()
    assert functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"] == "OK"


def test_a_disabled_key_holds_back_what_is_already_read(db, client, client_of):
    kms = client_of("kms")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    create_table(
        client,
        "secret",
        SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key},
    )
    db.triggers.add("secret", handler := Handler(), MaximumBatchingWindowInSeconds=300)
    put(client, "a", "secret")
    db.triggers.wait()
    for switch, batches in ((kms.disable_key, []), (kms.enable_key, ["a"])):
        switch(KeyId=key)
        db.clock.advance(100)
        db.clock.advance(300)
        assert handler.batches == batches


@pytest.mark.parametrize(
    ("answer", "calls"),
    [
        ((200, b'{"errorMessage": "m", "errorType": "T"}'), 2),
        ((200, b"Task timed out after 3.00 seconds"), 2),
        ((200, b'{"errorMessage": "m"}'), 2),  # a custom runtime
        ((200, b'{"errorMessage": null, "errorType": "T"}'), 2),
        ((200, b'{"errorMessage": "m", "batchItemFailures": []}'), 1),
        ((200, b'{"errorMessage": ""}'), 1),
        ((502, b'{"errorType": "Runtime.ExitError"}'), 2),
        ((302, b""), 2),
        ((400, b""), 4),  # busy, which uses up no retry
        ((429, b""), 4),
        ((200, b"thanks"), 1),
    ],
)
def test_the_answers_of_lambdas_emulator(db, client, functions, stream, answer, calls):
    events = []
    with http_function(
        lambda event: events.append(event) or (answer if len(events) < 4 else None)
    ) as url:
        url_function(functions, url)
        connect(functions, stream, MaximumRetryAttempts=1)
        put(client, "a")
        db.clock.advance(60)
    assert len(events) == calls


def test_no_change_is_lost_while_the_function_is_deleted(db, client, functions, stream):
    events = []
    with http_function(events.append) as url:
        url_function(functions, url)
        connect(functions, stream, MaximumRetryAttempts=0)
        functions.delete_function(FunctionName="function")
        put(client, "a")
        with pytest.raises(ServerError, match="Function not found"):
            db.triggers.wait()
        url_function(functions, url)
        db.clock.advance(10)
    assert list(map(keys_of, events)) == ["a"]
