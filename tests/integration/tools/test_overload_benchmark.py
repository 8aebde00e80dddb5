"""The overload benchmark's verdicts: which writes count as refused, and when a cluster counts as well."""

import asyncio
import json
from collections import Counter

import pytest

from tests.bench.overload.clients import Clients, Endpoint, Patience, outcome_of
from tests.bench.overload.indexes import differences
from tests.bench.overload.steps import well_after
from tests.bench.overload.workloads import batch_of

_LEFT = json.loads(batch_of("t", [("b", 0)]).text)["RequestItems"]
DONE = (200, b'{"UnprocessedItems":{}}')
HALF_DONE = (200, json.dumps({"UnprocessedItems": _LEFT}).encode())
THROTTLED = (400, b'{"__type":"com.amazon.coral.availability#ThrottlingException"}')
UNAVAILABLE = (503, b"")


class _Scripted(Clients):
    def __init__(self, answers):
        super().__init__(Endpoint("", "", "", "", ""), Patience(1, len(answers)))
        self._answers = iter(answers)

    async def attempt(self, request, _number):
        status, body = next(self._answers)
        return outcome_of(status, body), body


@pytest.mark.parametrize(
    ("answers", "refused", "successes"),
    [
        ([THROTTLED, THROTTLED], ["a", "b"], 0),
        ([HALF_DONE, THROTTLED], ["b"], 0),
        ([THROTTLED, HALF_DONE], ["b"], 0),
        ([UNAVAILABLE, THROTTLED], [], 0),
        ([THROTTLED, DONE], [], 1),
        ([HALF_DONE, DONE], [], 1),
    ],
)
def test_a_write_counts_as_refused_only_if_every_attempt_was(answers, refused, successes):
    clients = _Scripted(answers)
    asyncio.run(clients.call(batch_of("t", [("a", 0), ("b", 0)]), 0))
    assert [key for _, key in clients.refused] == refused
    assert len(clients.tally.successes) == successes


@pytest.mark.parametrize(
    ("prompt_of_50", "until", "expected"), [(48, 105, 3), (47, 110, None), (50, 104.9, None)]
)
def test_well_takes_two_seconds_in_which_nearly_all_calls_are_prompt(prompt_of_50, until, expected):
    prompt = [103 + number / 100 for number in range(700) if number % 50 < prompt_of_50]
    assert well_after(prompt, since=100, until=until, rate=100) == expected


@pytest.mark.parametrize(("entries", "wrong"), [("ba", 0), ("a", 1), ("abb", 1), ("ac", 2)])
def test_an_index_differs_by_missing_surplus_and_outdated_entries(entries, wrong):
    assert differences(Counter("ab"), Counter(entries)) == wrong
