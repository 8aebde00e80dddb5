"""Steps of transactions as the leader decides on them: the transactions' part of log entries.

The state here is what will be once everything proposed is applied, as it is for items. An item with an intent
belongs to its transaction: other writes are refused, and never wait, so that nothing can wait in a circle.

docs/decisions/0009 says why these steps are safe whoever repeats them, and when.
"""

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Final, Protocol, TypeAlias

from msgspec.structs import replace

from proto.wire.copy_messages import ROUNDS_SOURCE
from proto.wire.feed_messages import LocalIndexRule
from proto.wire.messages import (
    CHECK,
    DELETE,
    PUT,
    Action,
    ActionResult,
    Answer,
    OutcomeUnknown,
    Unavailable,
    Write,
    Written,
)
from proto.wire.transaction_messages import (
    ABANDONED_S,
    CANCEL,
    CANCELLED,
    COMMIT,
    COMMITTED,
    DECIDE,
    DONE_BEFORE,
    JOINT,
    NOT_WHOLE,
    PART_LOST,
    PREPARE,
    REPEATED,
    TOKEN_CHECK,
    TRY,
    TransactionAt,
    TransactionOutcome,
    TransactionStep,
)
from storagenode.engines.engine import token_key
from storagenode.replicas.context import ReplicaContext
from storagenode.replicas.evaluation import Effect, Refusal
from storagenode.replicas.indexing import Reader
from storagenode.replicas.leading.draft import Draft, EntryPart, Proposal
from storagenode.replicas.leading.feed import LeaderFeed
from storagenode.replicas.leading.pending_writes import Reply, entry_bytes
from storagenode.replicas.status import ReplicaStatus
from storagenode.transactions.transaction_state import (
    Decided,
    Forgotten,
    GivenUp,
    Prepared,
    Released,
    Remembered,
    TokensAged,
    TransactionChange,
    Transactions,
    receipt_token,
    token_digest,
)

IN_PROGRESS: Final = "Transaction from previous request is still in progress"
"""The service's message, as reported by users of its SDK for Java (2021)."""
_OTHER_REQUEST: Final = Refusal("IdempotentParameterMismatchException", "", [])
_IN_PROGRESS: Final = Refusal("TransactionInProgressException", IN_PROGRESS, [])
_DONE_BEFORE: Final = Refusal(DONE_BEFORE, "", [])
_NOT_WHOLE: Final = Refusal(
    "InternalServerError", "Disks were lost, and this transaction may be done in part", []
)
_PART_LOST: Final = Refusal(PART_LOST, "", [])
_WHOLE: Final = b"its part is done"
"""The digest in the receipt of an intent that was committed."""
TOKEN_REFUSALS: Final = (_OTHER_REQUEST, _IN_PROGRESS, _DONE_BEFORE, _NOT_WHOLE)
"""The refusals that reject a client's request as a whole, and cancel nothing."""
_key_of: Final[Callable[[Action], bytes]] = attrgetter("key")
_NO_ITEM: Final = ActionResult(0, 0)
PREPARED_BYTES_MAX: Final = 64 << 20
"""Maximum bytes of all intents of a partition; further intents are refused for the moment."""

Evaluate: TypeAlias = Callable[[Sequence[Action], Sequence[LocalIndexRule], bool], Effect | Refusal]
"""Decides on actions: with the rules of local indexes, and whether they were decided on before."""


class TransactionOwner(Protocol):
    """The applied replica state that transaction steps are evaluated against."""

    status: ReplicaStatus
    transactions: Transactions
    feed_position: int


class LeaderTransactions(EntryPart):
    """The leader's view of a partition's transactions, after all proposals.

    Attributes:
        locked: Keys of items with intents, and their transactions.
        wanted: Changes that the next entry shall make, whenever there is one.
        is_asked: Whether an entry shall be made for their sake.
        newest: The latest timestamp received from other partitions. The next entry is later.
    """

    def __init__(
        self,
        owner: TransactionOwner,
        engine_get: Callable[[bytes], bytes | None],
        ask: Callable[[], None],
        context: ReplicaContext,
        feed: LeaderFeed,
        draft: Draft,
    ) -> None:
        """Begin at what is applied.

        Args:
            owner: The replica, with its applied state.
            engine_get: Reads the engine.
            ask: Requests a log entry soon.
            context: What the node's replicas share.
            feed: Says whether the partition is archived.
            draft: The entry being built.
        """
        self.newest = 0
        self._feed = feed
        self._draft = draft
        self._owner = owner
        self._engine_get = engine_get
        self._ask = ask
        self._context = context
        self._now = context.environment.now
        self.wanted: list[TransactionChange] = []
        self.is_asked = False
        self._view = Transactions(owner.transactions.state())
        self.locked = self._view.locked
        # The proposals of the intents and decisions that are not applied yet, and of the last `GivenUp`.
        self._numbers: dict[bytes, int] = {}
        self._given_up_number = 0
        # Digests and proposals of the tokens that are not applied yet.
        self._tokens: dict[bytes, tuple[bytes, int]] = {}
        # Clients may already know that transactions with intents here are committed: an earlier leader may have
        # received any decision. So reads wait, and the primary partition is asked at once.
        inherited = owner.transactions.prepared
        self._acknowledged = set(inherited)
        old = self._now() - ABANDONED_S
        self._seen = {(each.transaction, each.intent): old for each in inherited.values()}

    # --- entries ---

    @property
    def wants_entry(self) -> bool:
        """Whether an entry shall be made for what is `wanted`."""
        return self.is_asked

    @property
    def is_involved(self) -> bool:
        """Whether something waits for the next entry."""
        return bool(self.wanted)

    def begin(self, draft: Draft, stored: Reader) -> None:
        """Add what has waited for an entry."""
        del stored
        if self.wanted:
            wanted, self.wanted = self.wanted, []
            self.is_asked = False
            self._change(wanted, draft)

    def take(self, request: Write, effect: Effect, draft: Draft, stored: Reader) -> None:
        """Add what a step does to intents and decisions."""
        del request, stored
        if effect.transaction is not None:
            self._change(effect.transaction, draft)

    def close(self, draft: Draft) -> None:
        """Drop the state that the entry's split moves to another partition."""
        if draft.split is not None:
            self._view.divide(draft.split.child.start)

    def _change(self, changes: Sequence[TransactionChange], draft: Draft) -> None:
        if draft.transactions is None:
            draft.transactions = []
        draft.transactions += changes
        number = draft.number
        for change in changes:
            if isinstance(change, Remembered):  # the view keeps no tokens
                self._tokens[change.token] = change.digest, number
                continue
            self._view.change((change,), 0)
            match change:
                case Prepared() | Released() | Decided():
                    self._numbers[change.transaction] = number
                case GivenUp():
                    self._given_up_number = number
                case _:
                    pass

    def follow(self, timestamp: int) -> None:
        """Make the timestamps of all further entries later than `timestamp`."""
        self.newest = max(self.newest, timestamp)
        self._draft.has_parts = True

    def age_tokens(self) -> None:
        """Begin another generation of tokens."""
        self.wanted.append(TokensAged(self._view.generation + 1))
        self.ask_entry()

    def ask_entry(self) -> None:
        """Request an entry for the waiting changes, even if it has no writes."""
        if self.wanted:
            self.is_asked = True
            self._ask()

    def committed(self, proposal: Proposal) -> None:
        """Record that everything proposed up to this entry is applied."""
        number = proposal.number
        if self._numbers:
            self._numbers = {t: n for t, n in self._numbers.items() if n > number}
        if self._tokens:
            self._tokens = {t: known for t, known in self._tokens.items() if known[1] > number}

    # --- what is asked of it ---

    def age_s(self, transaction: bytes, intent: int) -> float:
        """Return how long this leader has seen an intent, or a decision (intent 0); inherited intents are old."""
        now = self._now()
        return now - self._seen.setdefault((transaction, intent), now)

    @property
    def open(self) -> int:
        """The number of transactions that are undecided, or decided and not done everywhere."""
        applied = self._owner.transactions
        return len(applied.prepared) + len(applied.decided)

    @property
    def oldest_s(self) -> float:
        """How long the oldest open transaction has been known here."""
        applied = self._owner.transactions
        if not applied:
            return 0.0
        intents = [(each.transaction, each.intent) for each in applied.prepared.values()]
        intents += [(transaction, 0) for transaction in applied.decided]
        return max(self.age_s(*each) for each in intents)

    def forget_ages(self) -> None:
        """Forget the ages of intents and decisions that are gone."""
        applied = self._owner.transactions
        self._acknowledged &= applied.prepared.keys()
        self._seen = {
            (transaction, intent): since
            for (transaction, intent), since in self._seen.items()
            if (intent and transaction in applied.prepared) or transaction in applied.decided
        }

    def conflicting(self, actions: Sequence[Action]) -> int:
        """Return the newest proposal that the intents on these actions' items depend on; -1 if there is none."""
        found = -1
        for action in actions:
            transaction = self.locked.get(action.key)
            if transaction is not None:
                found = max(found, self._numbers.get(transaction, 0))
        if found >= 0:
            self._owner.status.load.conflicts += 1
        return found

    # --- what clients may know ---

    def acknowledge_early(self, step: TransactionStep) -> bool:
        """Whether this queued step is as good as done for all later requests.

        Writes come after it, reads wait for it, and a later leader asks the primary before it shows what it
        changes.
        """
        prepared = self._owner.transactions.prepared.get(step.transaction)
        if step.kind not in (COMMIT, CANCEL) or prepared is None or prepared.intent != step.intent:
            return False
        if step.kind == COMMIT:
            if self._lacks_time(step):
                return False
            self._acknowledged.add(step.transaction)
        return True

    def _lacks_time(self, step: TransactionStep) -> bool:
        """Whether a COMMIT must wait until the primary is asked: the archive needs the time of the decision."""
        return not step.timestamp and self._feed.is_archived

    def has_acknowledged(self, transactions: Sequence[bytes]) -> bool:
        """Whether a client may know that one of these transactions, which have intents here, is committed."""
        return not self._acknowledged.isdisjoint(transactions)

    def hurry(self) -> None:
        """Request an entry at once, because a read waits for a step that was held back."""
        if self._acknowledged:
            self._ask()

    # --- steps ---

    def evaluate(
        self, request: Write, step: TransactionStep, evaluate: Evaluate
    ) -> tuple[Effect | Refusal | Reply, int]:
        """Return a step's effect, and the newest proposal that it depends on."""
        match step.kind:
            case 0:  # PREPARE
                return self._prepare(request, step, evaluate)
            case 1 | 2 | 7:  # DECIDE, TRY, JOINT
                return self._decide(request, step, evaluate)
            case 3:  # COMMIT
                return self._commit(step, evaluate)
            case 4:  # CANCEL
                return self._cancel(step)
            case 5:  # FORGET
                return self._forget(step)
            case 6:  # ASK
                return self._tell(request, step)

    def passes_fence(self, request: Write, step: TransactionStep) -> bool:
        """Whether a step ends a transaction, or only learns of an earlier outcome. Others would begin a change.

        A decision counts as a beginning, because it changes the primary's items without an intent.
        """
        if step.kind == PREPARE:
            return step.transaction in self._view.prepared
        if step.kind not in (DECIDE, TRY, JOINT):
            return True
        primary = min(action.key for action in request.actions)
        return bool(step.token) and self._remembered(step.token, primary)[0] is not None

    def check(
        self, request: Write, step: TransactionStep, evaluate: Evaluate
    ) -> tuple[Effect | Refusal, int]:
        """What the actions of a step would do now, and the newest proposal that their intents rest on."""
        if _is_token_part(request.actions):
            return self._check_token(request.actions[0].key, step)
        if step.token and (refusal := self._refusal_by_carried_token(request, step)):
            return refusal, 0
        met = 0
        if self.locked:
            met = max(self.conflicting(request.actions), 0)
            for action in request.actions if step.token else ():
                other = self._view.prepared.get(self.locked.get(action.key, b""))
                if other is not None and other.token == step.token:
                    return _IN_PROGRESS, met
        return evaluate(request.actions, request.local_indexes, False), met

    def _check_token(self, key: bytes, step: TransactionStep) -> tuple[Effect | Refusal, int]:
        """Evaluate the part of a token's partition: it remembers a token that is neither used nor reserved."""
        self._owner.status.load.count_token(key)
        digest, rests_on = self._remembered(step.token, key)
        if digest is not None:
            return _DONE_BEFORE if digest == step.digest else _OTHER_REQUEST, rests_on
        holder = self.locked.get(key)
        if holder is not None:
            # Whatever request has reserved the token may still be cancelled, which leaves the token free.
            # Probe: a token's partition refuses a request because another one has reserved the token.
            return _IN_PROGRESS, self._numbers.get(holder, 0)
        return Effect(results=[_NO_ITEM], transaction=[Remembered(step.token, step.digest, key)]), 0

    def _refusal_by_carried_token(self, request: Write, step: TransactionStep) -> Refusal | None:
        """Return a participant's refusal if a conversion has brought it the step's token.

        Keys begin with a table's id, and two clusters may number the same tables in another order. A transaction
        over several tables then has another primary in each. Only partitions that a copy has loaded look for this.
        """
        if not self._feed.stands_at(ROUNDS_SOURCE)[0].upto_key:
            return None
        smallest = min(action.key for action in request.actions)
        digest = None if smallest == step.primary else self._stored_digest(step.token, smallest)
        if digest is None:
            return None
        return _DONE_BEFORE if digest == step.digest else _OTHER_REQUEST

    def _prepare(
        self, request: Write, step: TransactionStep, evaluate: Evaluate
    ) -> tuple[Effect | Refusal | Reply, int]:
        """Evaluate the actions, and keep their outcome in an intent."""
        transaction = step.transaction
        # An intent whose release is only proposed counts too. COMMIT would take a new intent for that applied one,
        # and write its items once more, over later writes.
        if transaction in self._view.prepared or transaction in self._owner.transactions.prepared:
            # Probe: a repeated PREPARE finds its own intent.
            return Reply(self._prepared_before(transaction)), self._numbers.get(transaction, 0)
        effect, rests_on = self.check(request, step, evaluate)
        if isinstance(effect, Refusal):
            return effect, rests_on
        if self._view.prepared_bytes > PREPARED_BYTES_MAX:
            return Refusal("ThrottlingException", "Too many transactions are under way", []), 0
        after = {key: (body, size) for key, body, size in effect.mutations}
        prepared = Prepared(
            transaction,
            step.primary,
            step.token,
            step.digest,
            [_decided_action(action, after) for action in request.actions],
            effect.results,
            list(request.local_indexes),
        )
        return Effect(results=effect.results, transaction=[prepared]), rests_on

    def _prepared_before(self, transaction: bytes) -> Callable[[int, int], Answer]:
        def make(request_id: int, _position: int) -> Answer:
            prepared = self._owner.transactions.prepared.get(transaction)
            if prepared is None:
                return OutcomeUnknown(request_id, "the intent is gone again")
            return Written(
                request_id, prepared.results, prepared.intent, timestamp=prepared.timestamp
            )

        return make

    def _decide(
        self, request: Write, step: TransactionStep, evaluate: Evaluate
    ) -> tuple[Effect | Refusal | Reply, int]:
        """Commit: apply the primary's part and record the decision for the participants, in one entry."""
        transaction = step.transaction
        primary = min(map(_key_of, request.actions))
        if step.token:
            digest, rests_on = self._remembered(step.token, primary)
            if digest == NOT_WHOLE:
                return _NOT_WHOLE, rests_on
            if digest is not None:
                known = digest == step.digest
                return Reply(self._done_before(step.token)) if known else _OTHER_REQUEST, rests_on
        if self._may_have_lost_decision(request, step):
            # A coordinator that began anew would have the participants do their parts twice.
            if step.token:
                self.wanted.append(Remembered(step.token, NOT_WHOLE, primary))
            return _NOT_WHOLE, 0
        if (step.participants or step.kind == JOINT) and self._view.is_given_up(transaction):
            # Probe: a decision is refused because its transaction was given up.
            return Reply(_answer(CANCELLED)), self._given_up_number
        floor_us = max(self._view.floor_us, self._context.recovered_us)
        if 0 < (step.oldest_intent_us or step.timestamp) <= floor_us:
            # Nobody knows whether its intents are still there. A living coordinator begins anew above the floor.
            return Reply(_answer(CANCELLED, floor_us)), self._given_up_number
        effect, rests_on = self.check(request, step, evaluate)
        if isinstance(effect, Refusal):
            return effect, rests_on
        if step.kind == TRY:
            return Effect(results=effect.results), rests_on
        changes: list[TransactionChange] = []
        if step.participants:
            changes.append(Decided(transaction, primary, step.token, step.participants))
        if step.token:
            changes.append(Remembered(step.token, step.digest, primary))
        effect.transaction = changes or None
        return effect, rests_on

    def _may_have_lost_decision(self, request: Write, step: TransactionStep) -> bool:
        """Whether an earlier copy of a DECIDE may have been done in the entries that a recovery has lost."""
        return request.is_repeated and 0 < step.oldest_intent_us <= self._view.recovered_us

    def _remembered(self, token: bytes, primary: bytes) -> tuple[bytes | None, int]:
        """Digest of the request that was done under a token, and the proposal that says so."""
        return self._tokens.get(token) or (self._stored_digest(token, primary), 0)

    def _stored_digest(self, token: bytes, primary: bytes) -> bytes | None:
        newest = self._view.generation
        record = self._engine_get(token_key(newest, primary, token))
        if record is None and newest:
            record = self._engine_get(token_key(newest - 1, primary, token))
        return None if record is None else token_digest(record)

    def token_keys(self, token: bytes, primary: bytes) -> list[bytes]:
        """Return the engine keys under which a token may be remembered."""
        newest = self._view.generation
        return [token_key(each, primary, token) for each in range(max(newest - 1, 0), newest + 1)]

    def _done_before(self, token: bytes) -> Callable[[int, int], Answer]:
        def make(request_id: int, _position: int) -> Answer:
            for decided in self._owner.transactions.decided.values():
                if decided.token == token:
                    # Probe: a token is repeated before its decision is forgotten.
                    return TransactionAt(
                        request_id,
                        REPEATED,
                        decided.participants,
                        decided.transaction,
                        decided.timestamp,
                    )
            return TransactionAt(request_id, REPEATED)

        return make

    def _commit(
        self, step: TransactionStep, evaluate: Evaluate
    ) -> tuple[Effect | Refusal | Reply, int]:
        """Do what was prepared; nothing if it was done before."""
        prepared = self._owner.transactions.prepared.get(step.transaction)
        if (
            step.transaction not in self._view.prepared
            or prepared is None
            or prepared.intent != step.intent
        ):
            # Probe: a COMMIT finds its intent gone.
            answer = Effect() if self._was_committed(step) else _PART_LOST
            return answer, self._numbers.get(step.transaction, 0)
        if self._lacks_time(step):
            return Reply(lambda id_, _: Unavailable(id_, "the decision's time is not known")), 0
        actions = [action for action in prepared.actions if action.is_change]
        effect = evaluate(actions, prepared.local_indexes, True) if actions else Effect()
        assert isinstance(effect, Effect), effect  # nothing that was decided is refused
        effect.results = []
        if self._feed.is_archived:
            # A stored decision may have no time, or one from before the intent.
            effect.decided_us = max(step.timestamp, prepared.timestamp + 1)
        if not effect.is_unfinished:
            effect.transaction = [Released(prepared.transaction)]
            if _is_token_part(prepared.actions):
                key = prepared.actions[0].key
                effect.transaction.append(Remembered(prepared.token, prepared.digest, key))
            if self._may_have_lost(step):
                with_receipts = [*effect.transaction, *_receipts(prepared, _WHOLE)]
                size = entry_bytes(replace(effect, transaction=with_receipts))
                # What overfills an empty entry would be refused. Without receipts, a repeated COMMIT is in doubt.
                if self._draft.outcomes or size <= self._draft.budget:
                    effect.transaction = with_receipts
        return effect, 0

    def _may_have_lost(self, step: TransactionStep) -> bool:
        return self._view.may_have_lost(step.timestamp, self._context.wall_micros())

    def _was_committed(self, step: TransactionStep) -> bool:
        """Whether the intent of a COMMIT is gone because its part was done.

        Only a recovery ends an intent otherwise that a decision lists: it loses the intent, or it loses the
        decision, and the intent is cancelled as abandoned. Receipts tell these cases apart.
        """
        if not step.intent:
            return True  # the sender only wants to learn the partition's position
        token = receipt_token(step.transaction, step.intent)
        for key in _ends(step.keys):
            if (digest := self._remembered(token, key)[0]) is not None:
                return digest == _WHOLE
        return not self._may_have_lost(step)

    def _cancel(self, step: TransactionStep) -> tuple[Effect | Refusal | Reply, int]:
        """Release the transaction's intent."""
        applied = self._owner.transactions.prepared.get(step.transaction)
        has_intent = step.transaction in self._view.prepared
        if has_intent and (
            not step.intent or (applied is not None and applied.intent == step.intent)
        ):
            changes: list[TransactionChange] = [Released(step.transaction)]
            if step.digest == NOT_WHOLE and applied is not None:
                changes += _receipts(applied, NOT_WHOLE)
            return Effect(transaction=changes), 0
        return Effect(), self._numbers.get(step.transaction, 0)

    def _forget(self, step: TransactionStep) -> tuple[Effect | Refusal | Reply, int]:
        """Forget a decision that all participants have answered, with the next entry that is made anyway."""
        decided = self._view.decided.get(step.transaction)
        if decided is not None:
            if step.digest == NOT_WHOLE and decided.token:
                self.wanted.append(Remembered(decided.token, NOT_WHOLE, decided.primary))
            self.wanted.append(Forgotten(step.transaction))
        return Effect(), 0

    def _tell(self, request: Write, step: TransactionStep) -> tuple[Effect | Refusal | Reply, int]:
        """Report what became of a transaction. An undecided one is given up before that is reported."""
        transaction = step.transaction
        if transaction in self._view.decided:
            # Probe: a primary is asked about a transaction that it has decided.
            return Reply(self._decided_before(transaction)), self._numbers.get(transaction, 0)
        # A question under a request id is always logged. The memory of requests then refuses a late JOINT,
        # which has no intents that a floor could cover.
        if not request.request_id and self._view.is_given_up(transaction, step.timestamp):
            # Probe: a primary is asked about a transaction that it has given up before.
            return Reply(_answer(CANCELLED)), self._given_up_number
        # Probe: a primary gives up a transaction that it does not know.
        return Effect(transaction=[GivenUp(transaction, intent_us=step.timestamp)]), 0

    def _decided_before(self, transaction: bytes) -> Callable[[int, int], Answer]:
        def make(request_id: int, _position: int) -> Answer:
            decided = self._owner.transactions.decided.get(transaction)
            if decided is None:
                # Forgotten meanwhile: whoever still has an intent has one that does not count.
                return TransactionAt(request_id, CANCELLED)
            return TransactionAt(
                request_id, COMMITTED, decided.participants, timestamp=decided.timestamp
            )

        return make


def _answer(outcome: TransactionOutcome, timestamp: int = 0) -> Callable[[int, int], Answer]:
    return lambda request_id, _position: TransactionAt(request_id, outcome, timestamp=timestamp)


def _receipts(prepared: Prepared, digest: bytes) -> list[Remembered]:
    """Return the records of how an intent has ended. Each part of a split partition that had an item keeps one."""
    token = receipt_token(prepared.transaction, prepared.intent)
    return [Remembered(token, digest, key) for key in _ends([a.key for a in prepared.actions])]


def _ends(keys: Sequence[bytes]) -> list[bytes]:
    return sorted({min(keys), max(keys)})


def _is_token_part(actions: Sequence[Action]) -> bool:
    """Return whether these actions are the part of a token's partition."""
    return len(actions) == 1 and actions[0].body == TOKEN_CHECK


def _decided_action(action: Action, after: dict[bytes, tuple[bytes | None, int]]) -> Action:
    """Return the unconditional action that has the outcome of an evaluated one."""
    key = action.key
    if key not in after:
        return action if action.body == TOKEN_CHECK else Action(CHECK, key, b"{}")
    body, size = after[key]
    return Action(DELETE, key, b"{}") if body is None else Action(PUT, key, body, size)
