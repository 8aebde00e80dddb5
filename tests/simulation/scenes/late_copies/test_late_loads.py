"""A put of a bulk put, an import or a restore whose first copy arrives after the admin has given it up."""

import json
from collections.abc import Callable, Iterator

import pytest
from msgspec import structs

from proto.wire.messages import Answer, OutcomeUnknown, Refused, Write, WrongPartition
from runtime.objects.buckets import MemoryBuckets
from storagenode.replicas.request_memory import MEMORY_US
from tests.simulation.archives.store import SimStore
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import CREATE, Counters, Json, place

LATE_S = 0.95 * MEMORY_US / 1e6
"""Nearly as long as partitions remember a request."""
COPY = {key: value for key, value in CREATE.items() if key != "Tags"} | {"TableName": "copy"}


def redirect(write: Write) -> Answer:
    return WrongPartition(write.id, write.group)


def silence(write: Write) -> Answer:
    return OutcomeUnknown(write.id, "no answer in time")


def item(name: str, by: str) -> Json:
    return {"pk": {"S": name}, "by": {"S": by}}


class Loading:
    """The counters, a bucket, and a hand on the puts that the admin sends.

    Attributes:
        stranded: Those that were kept back.
        listeners: Who waits for the answer to each of these.
        passed: The others.
        before_answer: Gets each of the others when it is answered, and what tells the admin so.
    """

    def __init__(self, counters: Counters) -> None:
        self.counters, self.world = counters, counters.world
        (self.admin,) = counters.cluster.admins
        self.stranded: list[Write] = []
        self.listeners: list[Callable[[Answer], None]] = []
        self.passed: list[Write] = []
        self.before_answer: Callable[[Write, Callable[[], None]], None] = lambda _, tell: tell()

    def strand(self, answer: Callable[[Write], Answer | None], count: int = 1) -> None:
        """Keep the next puts back. The admin hears what `answer` makes of each, if anything."""
        client = self.admin.product.catalog._client
        call = client.call

        def watch(request, on_answer, *rest):
            if not (isinstance(request, Write) and request.group):
                call(request, on_answer, *rest)
            elif len(self.stranded) < count:
                self.stranded.append(request)
                self.listeners.append(on_answer)
                if (said := answer(request)) is not None:
                    on_answer(said)
            else:
                self.passed.append(request)
                call(
                    request,
                    lambda said: self.before_answer(request, lambda: on_answer(said)),
                    *rest,
                )

        client.call = watch

    def arrive(self) -> Answer:
        """Let the first of them arrive."""
        answers: list[Answer] = []
        self.counters.send(self.stranded[0], answers.append)
        self.counters.wait(lambda: answers)
        return answers[0]

    def time_out(self) -> None:
        """Tell the admin now that the first of them has no answer."""
        self.admin.post(lambda: self.listeners[0](silence(self.stranded[0])))

    def call(self, operation: str, members: Json) -> Json:
        status, reply = self.counters.call(operation, members)
        assert status == 200, reply
        return reply

    def upload(self, name: str, *records: Json) -> None:
        lines = "".join(json.dumps(record) + "\n" for record in records)
        self.world.buckets.make("src").content[name] = lines.encode()

    def start_bulk_put(self, *records: Json) -> Json:
        self.upload("a", *records)
        members = {
            "TableName": "counters",
            "InputS3Configuration": {"S3Bucket": "src", "InputFormat": "DYNAMODB_JSON"},
            "OutputS3Configuration": {"S3Bucket": "out", "OutputType": ["ERROR"]},
        }
        started = self.call("StartBulkPutItems", members)["BulkOperationDescription"]
        self.counters.wait(lambda: self.stranded)
        return {"BulkOperationArn": started["BulkOperationArn"]}

    def start_import(self) -> None:
        members = {"S3BucketSource": {"S3Bucket": "src"}, "InputFormat": "DYNAMODB_JSON"}
        self.call("ImportTable", members | {"TableCreationParameters": COPY, "ClientToken": "t"})

    def are_jobs_done(self, within_s: float = 60.0) -> bool:
        view = self.counters.router.product.catalog.view
        return self.world.run(self.world.now + within_s, lambda: not view.jobs)

    def status(self, named: Json) -> str:
        assert self.are_jobs_done()
        described = self.call("DescribeBulkOperation", named)["BulkOperationDescription"]
        return described["BulkOperationStatus"]

    def neighbours(self) -> list[str]:
        """The counters in the partition of the high one."""
        group = self.counters.group
        return [name for name in self.counters.writes if group(name) == group(self.counters.high)]

    def put(self, name: str, table: str = "counters") -> None:
        self.call("PutItem", {"TableName": table, "Item": item(name, "client")})

    def writer(self, name: str, table: str = "counters") -> str:
        members = place(name) | {"TableName": table, "ConsistentRead": True}
        return self.call("GetItem", members)["Item"]["by"]["S"]


@pytest.fixture
def loading(tmp_path) -> Iterator[Loading]:
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        world.archive_store, world.buckets = SimStore(world), MemoryBuckets()
        yield Loading(Counters(world, cluster))


@pytest.mark.parametrize(
    ("answer", "count", "more"),
    [
        (redirect, 1, {}),
        (silence, 1, {}),
        (silence, 16, {}),
        (silence, 1, {"ConditionExpression": "attribute_exists(pk)"}),
    ],
    ids=["redirect", "silence", "beyond-all-attempts", "false-condition"],
)
def test_a_completed_bulk_put_undoes_no_later_write(loading, answer, count, more):
    loading.strand(answer, count)
    named = loading.start_bulk_put({"Item": item("new", "job"), **more})
    assert loading.status(named) == "COMPLETED"
    loading.put("new")
    loading.arrive()
    assert loading.writer("new") == "client"


def test_both_parts_of_a_split_partition_remember_their_share_of_a_put(loading):
    counters, names = loading.counters, loading.neighbours()
    loading.strand(lambda _: None)
    named = loading.start_bulk_put(*({"Item": item(name, "job")} for name in names))
    counters.split(counters.high)
    loading.time_out()
    assert loading.status(named) == "COMPLETED"
    assert len({write.group for write in loading.passed}) == 2
    assert {loading.writer(name) for name in names} == {"job"}
    for name in names:
        loading.put(name)
    loading.arrive()
    assert {loading.writer(name) for name in names} == {"client"}


def test_a_bulk_put_goes_on_when_the_partition_has_forgotten_which_conditions_failed(loading):
    first, second, *_ = loading.neighbours()
    loading.put(first)
    loading.strand(lambda _: None)
    refused = {"Item": item(first, "job"), "ConditionExpression": "attribute_not_exists(pk)"}
    named = loading.start_bulk_put(refused, {"Item": item(second, "job")})
    assert loading.arrive().reasons
    loading.time_out()
    assert loading.are_jobs_done(LATE_S), "it waits until the partition has forgotten the id too"
    assert loading.status(named) == "COMPLETED"
    assert (loading.writer(first), loading.writer(second)) == ("client", "job")


@pytest.mark.parametrize("ending", ["crash", "cancel", "crash-and-cancel"])
def test_a_bulk_put_does_not_end_while_a_put_that_nobody_repeats_may_arrive(loading, ending):
    loading.strand(silence if ending == "cancel" else lambda _: None, 1000)
    named = loading.start_bulk_put({"Item": item("new", "job")})
    if "crash" in ending:
        loading.admin.end(machine=False)
        loading.admin.restart()
    if "cancel" in ending:
        loading.call("CancelBulkOperation", named)
    if ending == "cancel":  # the last attempt counts
        loading.counters.wait(lambda: len(loading.stranded) == 15)
        del loading.stranded[:-1]
    has_ended = loading.are_jobs_done(LATE_S)
    if not has_ended:
        loading.arrive()
    assert loading.status(named) == ("COMPLETED" if ending == "crash" else "CANCELLED")
    loading.put("new")
    if has_ended:
        loading.arrive()
    assert loading.writer("new") == "client"


def test_of_equal_keys_in_an_import_the_last_stays(loading, monkeypatch):
    # Within one round the sorter keeps only the last, so each item gets a round of its own.
    monkeypatch.setattr("admin.control.backups.sorting.ROUND_BYTES_MIN", 1)

    def arrive_behind_the_last(write: Write, tell: Callable[[], None]) -> None:
        if b"last" in write.actions[0].body:
            loading.counters.send(loading.stranded[0], lambda _: loading.admin.post(tell))
        else:
            tell()

    loading.upload("a", {"Item": item("new", "first")})
    loading.upload("b", {"Item": item("new", "last")})
    loading.strand(silence)
    loading.before_answer = arrive_behind_the_last
    loading.start_import()
    loading.counters.wait(lambda: loading.stranded)
    assert loading.are_jobs_done()
    assert len(loading.passed) == 2
    assert loading.writer("new", "copy") == "last"


@pytest.mark.parametrize("job", ["import", "restore"])
def test_a_table_that_clients_see_refuses_the_puts_that_filled_it(loading, job):
    """Whatever their id, and however late."""
    loading.strand(silence)
    if job == "import":
        loading.upload("a", {"Item": item("a", "job")})
        loading.start_import()
    else:
        backup = loading.call("CreateBackup", {"TableName": "counters", "BackupName": "all"})
        arn = backup["BackupDetails"]["BackupArn"]
        assert loading.are_jobs_done()
        loading.call("RestoreTableFromBackup", {"BackupArn": arn, "TargetTableName": "copy"})
    loading.counters.wait(lambda: loading.stranded)
    assert loading.are_jobs_done()
    for name in loading.counters.writes:
        loading.put(name, "copy")
    loading.stranded[0] = structs.replace(loading.stranded[0], request_id=b"never seen befor")
    answer = loading.arrive()
    assert isinstance(answer, Refused)
    assert answer.code == "ResourceInUseException"
    assert {loading.writer(name, "copy") for name in loading.counters.writes} == {"client"}
