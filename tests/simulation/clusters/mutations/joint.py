"""Rules of transactions in one entry switched off, one at a time (`transactions --mutations`)."""

from typing import Any

from msgspec import structs

import router.transactions.write_coordinator
import storagenode.replicas.leading.joint
from proto.wire.messages import Write
from proto.wire.transaction_messages import DECIDE, JOINT, TransactionStep
from router.transactions.write_coordinator import WriteTransaction
from storagenode.groups.partition_log import PartitionLog
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.joint import _JointEntry
from storagenode.replicas.leading.leadership import Leadership
from storagenode.replicas.leading.transactions import LeaderTransactions
from tests.simulation.clusters.mutations import harms
from tests.simulation.patching import no, nothing, yes

_ADD = Leadership.add
_BESIDE = Evaluator.evaluate_beside
_DECIDE = LeaderTransactions._decide
_RULE_OUT = WriteTransaction._rule_out


def _add_without_id(self: Leadership, request: Write, effect: Effect, pending: Any) -> None:
    """The primary partition does not remember that it was done."""
    if request.others is not None:
        request = structs.replace(request, request_id=b"")
    _ADD(self, request, effect, pending)


def _decide_what_is_given_up(
    self: LeaderTransactions, request: Write, step: TransactionStep, evaluate: Any
) -> Any:
    if step.kind == JOINT:
        step = structs.replace(step, kind=DECIDE)
    return _DECIDE(self, request, step, evaluate)


def _leave_first_copy(self: WriteTransaction) -> None:
    """The answer to a second copy is taken for the last word."""
    if self._is_joint:
        self._judge()
    else:
        _RULE_OUT(self)


def _pass_intents(self: Evaluator, part: Write, step: TransactionStep) -> Any:
    """Only the primary's intents are in the way."""
    transactions = self._transactions
    locked, transactions.locked = transactions.locked, {}
    try:
        return _BESIDE(self, part, step)
    finally:
        transactions.locked = locked


def _one_after_another(self: PartitionLog, proposals: Any) -> bool:
    """The shares leave one by one, each in an entry of its own."""
    shares = self._shares
    assert shares is not None
    for log, payload, on_outcome in proposals:
        log._proposed += 1
        share = (log.group_id, log._proposed, payload)
        shares.add([share], [on_outcome], shares.payload_bytes_max)
    return True


JOINT_MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "joint: not remembered": (Leadership, "add", _add_without_id),
    "joint: a first copy is not ruled out": (WriteTransaction, "_rule_out", _leave_first_copy),
    "joint: passes intents": (Evaluator, "evaluate_beside", _pass_intents),
    "joint: shares in several entries": (PartitionLog, "propose_together", _one_after_another),
    "joint: done behind a split": (storagenode.replicas.leading.joint, "_can_take", yes),
    "joint: forgotten by its router": (
        router.transactions.write_coordinator,
        "note_position",
        nothing,
    ),
    "joint: given up and done all the same": (
        LeaderTransactions,
        "_decide",
        _decide_what_is_given_up,
    ),
    "joint: before what was heard of": (Leadership, "has_earlier", no),
    "joint: shares at their own times": (_JointEntry, "_stamp", nothing),
}
JOINT_HARMS = harms.JOINT_HARMS
