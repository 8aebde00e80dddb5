"""Rules of transactions switched off, one at a time (`mutations.all_rules`)."""

from collections.abc import Sequence
from typing import Any

import msgspec

import storagenode.replicas.reads.transactional_reads
from admin.control.tables.endings import Endings
from proto.wire.messages import Write
from proto.wire.transaction_messages import CANCELLED, Participant, TransactionAt, TransactionStep
from router.transactions.read_coordinator import ReadTransaction
from router.transactions.write_coordinator import WriteTransaction
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.pending_writes import Reply
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.replica import Capture, Replica
from storagenode.replicas.write_kinds import WriteKind
from storagenode.transactions.transaction_state import (
    Decided,
    GivenUp,
    Prepared,
    Remembered,
    Transactions,
    TransactionState,
)
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver


def _pass_intents_deciding(
    self: LeaderTransactions, request: Write, step: TransactionStep, evaluate: Any
) -> Any:
    """Intents of others do not keep a primary partition from doing its part."""
    locked, self.locked = self.locked, {}
    try:
        return _DECIDE(self, request, step, evaluate)
    finally:
        self.locked = locked


_DECIDE = LeaderTransactions._decide


def _capture_without_intents(self: Replica) -> Capture:
    """Snapshots and checkpoints leave transactions out."""
    capture = _CAPTURE(self)
    state = msgspec.structs.replace(capture.state, transactions=TransactionState())
    return Capture(capture.index, capture.term, capture.configuration, state)


_CAPTURE = Replica.capture


def _capture_without_given_up(self: Replica) -> Capture:
    """Snapshots and checkpoints leave out what was given up."""
    capture = _CAPTURE(self)
    transactions = msgspec.structs.replace(capture.state.transactions, given_up=[])
    state = msgspec.structs.replace(capture.state, transactions=transactions)
    return Capture(capture.index, capture.term, capture.configuration, state)


def _do_again(self: LeaderTransactions, step: TransactionStep, evaluate: Any) -> Any:
    """What was prepared is done as often as somebody says so."""
    kept: dict[bytes, Prepared] = self.__dict__.setdefault("_kept", {})
    applied = self._owner.transactions.prepared.get(step.transaction)
    if applied is not None:
        kept[step.transaction] = applied
        return _COMMIT_STEP(self, step, evaluate)
    if step.transaction in kept:
        prepared = kept[step.transaction]
        actions = [action for action in prepared.actions if action.is_change]
        return evaluate(actions, prepared.local_indexes, True) if actions else Effect(), 0
    return Effect(), 0


def _tell_nothing(self: LeaderTransactions, request: Write, step: TransactionStep) -> Any:
    """Whoever asks hears that the transaction is not committed."""
    return Reply(lambda request_id, _: TransactionAt(request_id, CANCELLED)), 0


def _pass_intents(self: Evaluator, request: Write, kind: WriteKind) -> Any:
    """Intents keep single writes away no more."""
    transactions = self._transactions
    locked = transactions.locked
    if request.step is None:
        transactions.locked = {}
    try:
        return _EVALUATE(self, request, kind)
    finally:
        transactions.locked = locked


_EVALUATE = Evaluator.evaluate


def _end_after_one_round(self: ReadTransaction) -> None:
    """What the first round found is taken for a moment's state."""
    self._end()


def _forget_tokens(self: LeaderTransactions, token: bytes, primary: bytes) -> Any:
    """Only the leader that does a transaction knows its token, until it is applied."""
    return self._tokens.get(token, (None, 0))


def _answer_before_the_others(self: WriteTransaction) -> None:
    """The client hears of it as soon as it is decided."""
    answer = self._on_end
    self._on_end = lambda _: None
    _COMMIT(self)
    self._on_end = answer
    self._end_committed()
    self._on_end = lambda _: None


_COMMIT = WriteTransaction._commit


_COMMIT_STEP = LeaderTransactions._commit


def _forget_when_received(
    self: WriteTransaction, steps: Any, then: Any, done: Any, deadline: float
) -> None:
    """The primary forgets a decision when everybody has heard of it, done or not."""

    def received(has_all: bool) -> None:
        then(has_all)
        done()

    _TELL(self, steps, received, lambda: None, deadline)


_TELL = WriteTransaction._tell


def _lead_unaware(self: LeaderTransactions, *arguments: Any) -> None:
    """A new leader takes inherited intents for undecided."""
    _LEAD(self, *arguments)
    self._acknowledged.clear()


_LEAD = LeaderTransactions.__init__


async def _believe_it_done(
    self: TransactionResolver, decided: Decided, participant: Participant
) -> None:
    """Decisions that stand still are forgotten, whatever the others have done."""


async def _look_once(self: Endings, rows: Sequence[Any]) -> dict[int, str]:
    """Partitions get no fence, and only those stay whose leaders happen to tell of a transaction."""
    statuses = await self._statuses(rows)
    return {
        group: "it has transactions"
        for replicas in statuses.values()
        for group, each in replicas.items()
        if each.open_transactions
    }


def _change_without(left_out: type) -> Any:
    def change(self: Transactions, changes: Sequence[Any], *entry: int) -> Any:
        return _CHANGE(self, [c for c in changes if not isinstance(c, left_out)], *entry)

    return change


_CHANGE = Transactions.change

TRANSACTION_MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "decisions not remembered": (Transactions, "change", _change_without(Decided)),
    "closed without a report": (Endings, "fence", _look_once),
    "decided in spite of intents": (LeaderTransactions, "_decide", _pass_intents_deciding),
    "given up and decided all the same": (Transactions, "change", _change_without(GivenUp)),
    "given up, but not in snapshots": (Replica, "capture", _capture_without_given_up),
    "intents not in snapshots": (Replica, "capture", _capture_without_intents),
    "committed again and again": (LeaderTransactions, "_commit", _do_again),
    "committed ones called cancelled": (LeaderTransactions, "_tell", _tell_nothing),
    "single writes pass intents": (Evaluator, "evaluate", _pass_intents),
    "reads in one round": (ReadTransaction, "_look", _end_after_one_round),
    "changing items read": (storagenode.replicas.reads.transactional_reads, "CHANGING", 1),
    "tokens known to one leader": (LeaderTransactions, "_remembered", _forget_tokens),
    "tokens have no partition": (WriteTransaction, "_add_token_partition", lambda self: True),
    "tokens not remembered": (Transactions, "change", _change_without(Remembered)),
    "answered before it can be seen": (WriteTransaction, "_commit", _answer_before_the_others),
    "forgotten before it is done": (TransactionResolver, "_commit", _believe_it_done),
    "forgotten when heard of": (WriteTransaction, "_tell", _forget_when_received),
    "heard of, and shown as it was": (Reads, "_may_show", lambda self, request: True),
    "new leaders show before they ask": (LeaderTransactions, "__init__", _lead_unaware),
}
