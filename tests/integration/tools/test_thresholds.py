"""The list of thresholds keeps up with the source, and setting them reaches every module that uses them."""

import re

import router.call
import router.dispatch
import router.items.projections
from tests.cluster.harness import ROOT
from tests.support import thresholds

LIKELY_THRESHOLD = re.compile(
    r"^(\w*(?:SMALL|LARGE|SHORT|EASY|EXACT|PIECE|TOGETHER|AT_ONCE|_FROM|BYTES_MIN)\w*)(?<!_S)(?:: Final)? = \d",
    re.MULTILINE,
)
NOT_LISTED = {
    "They change the answer by design: beyond them there is a refusal, or a search is approximate.": (
        "router.dispatch.LARGE_BODIES_BYTES_MAX",
        "router.main.BODIES_BYTES_MIN",
        "router.services.cloudwatch.service.LARGE_AT_ONCE",
        "router.services.cloudwatch.service.LARGE_WAITING_MAX",
        "router.transports.dax.connection.SMALL_BYTES",
        "storagenode.main.FREE_BYTES_MIN",
        "storagenode.replicas.reads.vectors.inverted_file.EXACT_MAX",
    ),
    "It needs several answers at once in one pipeline, which neither the corpus nor the model has.": (
        "router.transports.grpc_calls.pipeline.MESSAGE_BYTES_EASY",
    ),
    "They choose where a request waits, and no path of the code.": (
        "router.admission.flows.LARGE_BYTES",
        "router.admission.flows.LARGE_WINDOW",
    ),
    "It decides only which sizes a metric reports.": ("storagenode.replicas.indexing.LARGE_SHARE",),
    "They are the size of a job's step beside clients, and select no other code.": (
        "storagenode.encryption.conversion.SHORT_STEP_BYTES",
        "storagenode.encryption.conversion.SHORT_STEP_RECORDS",
        "storagenode.engines.blobs.mover.SHORT_STEP_BYTES",
        "storagenode.engines.blobs.mover.SHORT_STEP_KEYS",
        "storagenode.engines.bulk_writes.SHORT_STEP_KEYS",
        "storagenode.engines.hidden.conversion.SHORT_STEP_RECORDS",
        "storagenode.snapshots.snapshot_sending.SHORT_CHUNK_BYTES",
        "storagenode.snapshots.snapshot_sending.SHORT_CHUNK_RECORDS",
        "storagenode.workers.expiry.expirer.SHORT_PAGE_ITEMS",
        "storagenode.workers.global_indexes.backfill.SHORT_PAGE_BYTES",
        "storagenode.workers.global_indexes.backfill.SHORT_PAGE_ITEMS",
    ),
    "They decide when, or how fast, work in the background is done.": (
        "router.services.dax.REMOVED_TOGETHER",
        "storagenode.engines.blobs.mover.FREE_BYTES_MIN",
        "storagenode.engines.leveldb.engine.COMPACT_BYTES_MIN",
        "storagenode.engines.leveldb.garbage.GARBAGE_BYTES_MIN",
        "storagenode.engines.snapshot_bounds.PINNED_BYTES_MIN",
        "storagenode.engines.table_checksums.PIECE_BYTES",
        "storagenode.engines.write_budget.FILES_EASY",
        "storagenode.engines.write_budget.PIECE_BYTES",
        "storagenode.repair.scrubbing.PIECE_BYTES_MIN",
        "storagenode.groups.catching_up.LARGE_BYTES",
        "storagenode.groups.shared_group.LOG_BYTES_SMALL",
        "storagenode.snapshots.snapshot_sending.CHUNK_BYTES_MIN",
        "storagenode.workers.abandoned_transactions.resolver.AT_ONCE_MAX",
        "storagenode.workers.archive.base_copies.CHANGED_BYTES_MIN",
        "storagenode.workers.erasures.purges.SPARED_BYTES_MIN",
        "storagenode.workers.expiry.expirer.SMALL_BATCHES",
        "storagenode.workers.expiry.expirer.SMALL_ITEM_BYTES",
        "storagenode.workers.regions.pace.COPIED_BYTES_MIN",
        "storagenode.workers.regions.sender.SMALL_BATCH",
        "storagenode.workers.regions.window.BYTES_MIN",
    ),
}


def test_a_constant_that_is_named_like_a_threshold_is_listed_or_explained():
    found = {
        ".".join((*path.relative_to(ROOT).with_suffix("").parts, name))
        for package in ("router", "storagenode")
        for path in (ROOT / package).rglob("*.py")
        for name in LIKELY_THRESHOLD.findall(path.read_text())
    }
    explained = {name for names in NOT_LISTED.values() for name in names}
    assert found - thresholds.THRESHOLDS.keys() == explained


def test_a_value_reaches_those_who_imported_it_and_is_taken_back():
    usual = router.call.SMALL_ANSWER_BYTES
    with thresholds.applied(thresholds.lowest()):
        assert router.call.SMALL_ANSWER_BYTES == 1
    assert router.call.SMALL_ANSWER_BYTES == usual > 1


def test_a_namesake_in_another_module_keeps_its_value():
    with thresholds.applied({"router.dispatch.SMALL_BODY_BYTES": 0}):
        assert router.dispatch.SMALL_BODY_BYTES == 0 < router.items.projections.SMALL_BODY_BYTES
