"""The fuzzer for a short while, and that nothing escapes it."""

from datamodel.api.operations import GLOBAL_TABLE_OPERATIONS, IMPLEMENTED_OPERATIONS
from tests.fuzz.corpus import NEED_KINESIS, operation_models, read_corpus, unfuzzed_operations
from tests.fuzz.fuzzer import Fuzzer
from tests.fuzz.watch import Watch
from tests.fuzz.worlds import Worlds

SEED = 20120810
ROUNDS = 300


def test_every_operation_has_requests_to_mutate():
    corpus = read_corpus("fuzz-")
    assert not unfuzzed_operations(corpus), "implemented but asked by no transcript: add some"
    assert set(operation_models()) <= set(corpus.seeds)


def test_no_request_breaks_anything(cluster):
    worlds = Worlds(cluster.http, cluster.grpc, f"run-{SEED}-")
    try:
        fuzzer = Fuzzer(worlds, SEED)
        fuzzer.play_valid_requests()
        watch = Watch(cluster)
        fuzzer.run(ROUNDS)
        for operation in IMPLEMENTED_OPERATIONS:
            if not operation.startswith("Describe"):
                fuzzer.provoke(operation, ROUNDS // 10)
        report = fuzzer.run(0, watch)
    finally:
        worlds.close()
    print(report.text())
    assert not report.findings, "\n\n".join(report.findings)
    # (Those on global tables need another region to succeed, and a cancellation needs a bucket with input.)
    for operation in set(IMPLEMENTED_OPERATIONS) - {
        *GLOBAL_TABLE_OPERATIONS,
        *NEED_KINESIS,
        "CancelBulkOperation",
    }:
        counts = report.outcomes[operation]
        assert counts["ok"], f"{operation} never succeeded: {counts}"
        assert counts["ok"] < counts.total() or operation.startswith("Describe"), operation
