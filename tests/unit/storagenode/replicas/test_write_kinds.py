"""Each write that a sender builds is taken for its kind."""

import pytest

from proto.wire import transaction_messages as steps
from proto.wire.feed_messages import CAUSE_EXPIRY, CAUSE_LOAD, CAUSE_REGION, FeedBatch
from proto.wire.messages import Write
from storagenode.replicas import write_kinds


def step(kind):
    return {"step": steps.TransactionStep(kind=kind, transaction=b"t" * 16)}


FIELDS = {
    "CLIENT": [{}],
    "EACH": [{"each": True}],
    "PREPARE": [step(steps.PREPARE)],
    "DECISION": [step(steps.DECIDE), step(steps.TRY)],
    "LATER_STEP": [step(steps.COMMIT), step(steps.CANCEL), step(steps.FORGET), step(steps.ASK)],
    "JOINT": [step(steps.JOINT) | {"others": [Write(0, 8, b"", [])]}],
    "EXPIRY": [{"cause": CAUSE_EXPIRY}],
    "VERSIONED": [{"cause": each, "versions": [(5, 9)]} for each in (CAUSE_REGION, CAUSE_EXPIRY)],
    "INDEX_ENTRIES": [{"batch": FeedBatch(8, 0, 1)}],
    "LOAD": [{"cause": CAUSE_LOAD}],
    "COPY_ROUND": [{"cause": CAUSE_LOAD, "batch": FeedBatch(8, 0, 1)}],
}
KINDS = {name: row for name, row in vars(write_kinds).items() if type(row) is write_kinds.WriteKind}


@pytest.mark.parametrize("name", KINDS)
def test_a_write_is_taken_for_its_kind(name):
    found = {write_kinds.kind_of(Write(1, 7, b"", [], **fields)) for fields in FIELDS[name]}
    assert found == {KINDS[name]}
