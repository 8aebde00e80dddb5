"""The part of the corpus where global indexes cannot follow their tables: on a router whose storage says so."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from catalog.throughput.refusals import INDEX_WRITES_EXCEEDED
from proto.wire.messages import Refused, Write
from proto.wire.transaction_messages import DECIDE, PREPARE, TRY
from tests.conformance.runner import Surroundings, run_case
from tests.conformance.test_corpus import verdict
from tests.conformance.transcripts import read_transcript
from tests.conformance.transports import Outcome
from tests.unit.router.harness import Harness, table
from tests.unit.router.test_throughput import INDEX, provisioned

CASES = read_transcript(
    Path(__file__).parents[3] / "conformance/corpus/tables/index_backlog/writes.txt"
).cases
OTHER = replace(INDEX, name="other", number=2)


class InProcess:
    """A way to the router's dispatcher."""

    name = "http"
    shows_empty_lists = True

    def __init__(self):
        self.harness = Harness()
        rows = (
            table(name="x-demand", table_id=301, global_indexes=(INDEX,)),
            table(name="x-several", table_id=302, global_indexes=(INDEX, OTHER)),
            provisioned(100, 100, name="x-units", table_id=303, global_indexes=(INDEX,)),
            table(name="x-plain", table_id=304),
        )
        for number, row in enumerate(rows):
            self.harness.add_table(row, first_group=10 * number + 1)

        def answer(request):
            is_behind = isinstance(request, Write) and request.group < 30
            if is_behind and (request.step is None or request.step.kind in (PREPARE, DECIDE, TRY)):
                return Refused(request.id, "X", INDEX_WRITES_EXCEEDED)
            return None

        self.harness.storage.intercept = answer

    def can_send(self, operation, body):
        return True

    def send(self, operation, body):
        status, members = self.harness.request(operation, json.loads(body))
        if status == 200:
            return Outcome(members)
        code = members.pop("__type").rpartition("#")[2]
        message = members.pop("message", None) or members.pop("Message", "")
        return Outcome(members, code, message)


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_a_write_whose_index_cannot_follow(case):
    result = run_case(case, InProcess(), Surroundings("x-"), "k0000001")
    assert not verdict(result), verdict(result)
