"""Plants one bug at a time in authorisation, and demands that a test finds it. `make permissions` runs it."""

import inspect
import textwrap
from pkgutil import resolve_name

import pytest

from tests.conformance import runner
from tests.conformance.tables import create_shared_tables
from tests.conformance.test_access import FILES
from tests.local.permissions import test_execution as execution
from tests.local.permissions.harness import ROOT, running
from tests.local.permissions.test_operations import (
    test_each_operation_needs_exactly_its_permissions as every_operation,
)
from tests.local.permissions.test_whole_corpus import SURROUNDINGS, failures


def transcripts(world, monkeypatch):
    monkeypatch.setattr(runner, "EVENTUAL_TIMEOUT_S", 0)
    create_shared_tables(world, SURROUNDINGS.prefix)
    for path in FILES:
        if path.stem.startswith(("key_", "order_")):
            assert not next(failures(world, path, ROOT), None)


# By the test that finds them: a function, a piece of its source, and what replaces that.
# A leading dot stands for `router.access.permissions`.
BUGS = {
    every_operation: [
        (".items.read_page", "keys, request.IndexName)\n    if", "keys)\n    if"),
        (".items._check_batch", "request.RequestItems.items()", "[*request.RequestItems.items()][:1]"),
        (".items.transact_write_items", "TransactItems:", "TransactItems[:-1]:"),
        (".resources.resolve", 'reference.startswith("arn:")', "False"),
        (".tables.create_table", "request.ResourcePolicy is not None", "False"),
        (".tables.update_table", "in actions", "in ()"),
        ("router.streams.stream_access.stream_of", "authorise(", "("),
    ],
    transcripts: [
        (".item_keys.BatchGetKeys.items", "Keys\n", "Keys[:1]\n"),
        (".item_keys.BatchWriteKeys.items", "write.DeleteRequest is not None", "False"),
        (".item_keys.QueryKeys.values_of", "part.KeyConditions or {}", "{}"),
        (".item_keys.ItemKeys.texts_of", "normalise_value(value)[0].items()",
         "filter(all, value.items())"),
        (".item_keys.ItemKeys.key_attributes", "index.partition_keys", "partition_key"),
        (".item_keys.ItemKeys.names", "_NAMING_MEMBERS", "_NAMING_MEMBERS[:-1]"),
        (".item_keys.ItemKeys.names", '"FilterExpression"', ""),
        (".items.check_write", '== "ALL_OLD"', '== ""'),
        (".items._transacted", "= call.operation", "= None"),
        (".statements.check_select", "[1:]", "[1:2]"),
        (".resources.TagKeys.get", "*self.removed", ""),
    ],
    execution.test_a_table_that_was_created_anew_is_judged_anew: [
        ("router.call.Call.refresh", "self.authorise_again", ""),
        ("router.items.batches.Share._ask_again", "self._call.authorise_again", ""),
        ("router.transactions.writes.TransactedWrites._make", "self._call.authorise_again", ""),
        ("router.tables.lookup.fetch_table", "authorise_table(", "("),
    ],
    execution.test_an_index_that_was_created_anew_is_judged_by_its_new_key: [
        ("router.call.Call.authorise_again", "before.global_indexes", "found.global_indexes"),
    ],
    execution.test_a_table_that_the_router_does_not_know_is_judged_by_its_key: [
        (".gate.authorise_table", "call.judged[name] is table", "True"),
    ],
    execution.test_a_table_that_the_router_does_not_know_allows_by_its_tags: [
        (".gate.authorise_request", "None in call.judged.values()", "False"),
    ],
    execution.test_a_refusal_is_the_same_whether_the_table_exists: [
        ("router.tables.lookup._look_up", "None if is_missing else outcome", "outcome"),
    ],
    execution.test_a_key_that_cannot_be_computed_stops_only_the_callers_whose_policy_asks: [
        (".gate._judge", "call.judged = {}\n    return", "pass\n    return"),
    ],
    execution.test_an_iterator_cannot_be_pointed_at_another_table: [
        ("router.operations.streams.get_records.handle", "not call.context.is_exempt", "False"),
    ],
    execution.test_bodies_that_are_read_in_steps_have_their_condition_keys: [
        (".item_keys.ItemKeys.names", "yield from self.items()", "pass"),
    ],
    execution.test_following_a_stream_needs_three_actions_for_as_long_as_it_lasts: [
        ("router.streams.follow._batches", "authorise(", "("),
    ],
}  # fmt: skip


def run(check, monkeypatch):
    with running() as world:
        check(*(world, monkeypatch)[: check.__code__.co_argcount])


def test_the_transcripts_pass_here_without_a_bug(monkeypatch):
    run(transcripts, monkeypatch)


def plant(name, right, wrong, monkeypatch):
    function = resolve_name(f"router.access.permissions{name}" if name[0] == "." else name)
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(right) == 1
    made = {}
    exec(source.replace(right, wrong), function.__globals__, made)
    monkeypatch.setattr(function, "__code__", made[function.__name__].__code__)


@pytest.mark.parametrize(
    ("check", "name", "right", "wrong"),
    [(check, *bug) for check, bugs in BUGS.items() for bug in bugs],
)
def test_a_planted_bug_is_found(check, name, right, wrong, monkeypatch, caplog):
    plant(name, right, wrong, monkeypatch)
    with pytest.raises(AssertionError):
        run(check, monkeypatch)
    assert "request failed" not in caplog.text, "the bug must change a decision, not crash"
