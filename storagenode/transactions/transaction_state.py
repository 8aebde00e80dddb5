"""The part of a partition's replicated state that belongs to transactions, and what log entries do to it.

    Prepared     an intent: what a transaction will do here if it is committed; nobody else changes its items
    Released     the intent is gone: what was prepared is done by the same entry, or never will be
    Decided      (primary) it is committed; the participants may still have to do their parts
    Forgotten    (primary) they have
    GivenUp      (primary) neither it nor any older one of its router is ever decided here from now on
    Remembered   a token: the request under it was done
    TokensAged   tokens of the generation before the last one need not be known any more

An entry's changes are made in their order. Pure, but for the engine's records of tokens: those are many, and live
for long.
"""

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple, TypeAlias

import msgspec
from zlib_ng.zlib_ng import crc32

from datamodel.errors import Corruption
from datamodel.items.key_encoding import collection_size_key
from proto.wire.feed_messages import LocalIndexRule
from proto.wire.messages import Action, ActionResult
from proto.wire.transaction_messages import Participant
from storagenode.engines.engine import Mutation, token_key

DIGEST_SIZE: Final = 16
GIVEN_UP_MAX: Final = 1_000
"""Routers whose `GivenUp` a partition keeps. Beyond that, the oldest record goes into `Transactions.floor_us`."""
DOUBT_US: Final = 600_000_000
"""How long after a recovery a partition expects decisions about its lost intents. A request lasts seconds."""
RECENT_TOKENS_MAX: Final = 5_000
"""Tokens that a leader notes for a copy, which asks several times a second. With more it gives the notes up."""


class Prepared(msgspec.Struct, array_like=True, tag=1, gc=False, frozen=True):
    """An intent: what a prepared transaction will do in this partition if it is committed.

    Attributes:
        transaction: The transaction's id.
        primary: Smallest key of the transaction.
        token: The client's token, as `TransactionStep` has it, which identifies a repeated request.
        digest: The digest of the request.
        actions: What is to be done: unconditional puts and deletes; checks stand for items that stay as they are.
        results: The results that the coordinator was given.
        local_indexes: The table's local indexes.
        intent: The intent's number: the index of the log entry that made it. Of two intents of one transaction,
            only the one that its coordinator knows counts.
        timestamp: The time of that entry. The decision is later.
    """

    transaction: bytes
    primary: bytes
    token: bytes
    digest: bytes
    actions: list[Action]
    results: list[ActionResult]
    local_indexes: list[LocalIndexRule] = []
    intent: int = 0
    timestamp: int = 0


class Released(msgspec.Struct, array_like=True, tag=2, gc=False, frozen=True):
    """A transaction's intent is gone."""

    transaction: bytes


class Decided(msgspec.Struct, array_like=True, tag=3, gc=False, frozen=True):
    """A transaction is committed; these may still have to do their parts. `primary` is its smallest key,
    `timestamp` that of the log entry that decided it.
    """

    transaction: bytes
    primary: bytes
    token: bytes
    participants: list[Participant]
    timestamp: int = 0


class Forgotten(msgspec.Struct, array_like=True, tag=4, gc=False, frozen=True):
    """A transaction's decision is dropped, because all participants have done their parts."""

    transaction: bytes


class Remembered(msgspec.Struct, array_like=True, tag=5, gc=False, frozen=True):
    """The request with this digest was done under a token. `primary` is its smallest key, or the token's own.

    A *receipt* has the same form, and says how an intent has ended (`receipt_token`).
    """

    token: bytes
    digest: bytes
    primary: bytes


class TokensAged(msgspec.Struct, array_like=True, tag=6, gc=False, frozen=True):
    """Tokens are remembered in this generation from now on."""

    generation: int


class GivenUp(msgspec.Struct, array_like=True, tag=7, gc=False, frozen=True):
    """A transaction was reported as not committed, so it never may be. One record covers a router's older ones.

    It does not expire, because a proxy may hold a DECIDE back for any time.

    Attributes:
        transaction: The transaction's id.
        generation: That of tokens when it was made.
        intent_us: The time of the newest intent that may have been released because of this record.
    """

    transaction: bytes
    generation: int = 0
    intent_us: int = 0


TransactionChange: TypeAlias = (
    Prepared | Released | Decided | Forgotten | Remembered | TokensAged | GivenUp
)


class TransactionState(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A partition's transaction state in checkpoints and snapshots. Tokens are records of the engine instead."""

    prepared: list[Prepared] = []
    decided: list[Decided] = []
    generation: int = 0
    given_up: list[GivenUp] = []
    floor_us: int = 0
    doubted_us: tuple[int, int] = (0, 0)


def after_loss(state: TransactionState, kept_us: int, now_us: int) -> TransactionState:
    """Return the state of a partition that `quorate recover` lets go on without its entries after `kept_us`."""
    since, until = state.doubted_us
    since = since if now_us <= until else kept_us
    return msgspec.structs.replace(state, doubted_us=(since, now_us + DOUBT_US))


class RecentTokens(NamedTuple):
    """The tokens of the log entries after the time `since`, each with the time of its entry."""

    since: int
    added: list[tuple[int, Remembered]]


class Transactions:
    """A partition's transaction state in memory: as applied on a replica, or after all proposals on a leader.

    Attributes:
        prepared: Intents by transaction.
        prepared_bytes: The approximate size of the intents.
        decided: Committed transactions whose participants may not all have done their parts.
        locked: Keys of all items that intents are on, and their transactions.
        changing: The locked keys that will be changed, not only checked.
        generation: The generation in which tokens are remembered now.
        given_up: Newest transaction of each router that was given up here, the oldest record first.
        floor_us: An intent of this time or an earlier one may have been released because of a record that is gone.
        doubted_us: The times between which a decision may list an intent that a recovery has lost here.
        recent_tokens: None unless a copy of the table has asked this replica for its tokens. It is not replicated.
    """

    __slots__ = (
        "changing", "decided", "doubted_us", "floor_us", "generation", "given_up", "locked", "prepared",
        "prepared_bytes", "recent_tokens",
    )  # fmt: skip

    def __init__(self, state: TransactionState) -> None:
        self.prepared: dict[bytes, Prepared] = {}
        self.prepared_bytes = 0
        self.decided: dict[bytes, Decided] = {each.transaction: each for each in state.decided}
        self.locked: dict[bytes, bytes] = {}
        self.changing: set[bytes] = set()
        self.generation = state.generation
        self.given_up = {router_of(each.transaction): each for each in state.given_up}
        self.floor_us = state.floor_us
        self.doubted_us = state.doubted_us
        self.recent_tokens: RecentTokens | None = None
        for each in state.prepared:
            self._add_intent(each)

    def __bool__(self) -> bool:
        return bool(self.prepared or self.decided)

    def state(self) -> TransactionState:
        """Return the state for a checkpoint or snapshot."""
        return TransactionState(
            list(self.prepared.values()),
            list(self.decided.values()),
            self.generation,
            list(self.given_up.values()),
            self.floor_us,
            self.doubted_us,
        )

    @property
    def recovered_us(self) -> int:
        """The time of the partition's last recovery; 0 if it had none."""
        return max(self.doubted_us[1] - DOUBT_US, 0)

    def may_have_lost(self, decided_us: int, now_us: int) -> bool:
        """Whether a recovery may have cost the intent of a transaction decided then; 0: at an unknown time.

        A decision is later than its intents. Its stamp may lie in the future, but it was not made there.
        """
        since, until = self.doubted_us
        return not 0 < decided_us <= since and min(decided_us or now_us, now_us) <= until

    def is_given_up(self, transaction: bytes, intent_us: int = 0) -> bool:
        """Whether a record forbids deciding a transaction here, and covers an intent of the time `intent_us`."""
        known = self.given_up.get(router_of(transaction))
        return (
            known is not None and transaction <= known.transaction and intent_us <= known.intent_us
        )

    def closed_us(self, timestamp: int) -> int:
        """Return the time up to which no more changes can arrive, after an entry with this `timestamp`.

        Later entries have later times. But an intent's changes count from its decision, which is only known to be
        later than the intent.
        """
        return min([timestamp, *(each.timestamp for each in self.prepared.values())])

    def changing_in(self, start: bytes, end: bytes) -> list[bytes]:
        """Transactions that will change what a range of keys shows: items, or their entries in local indexes."""
        found = []
        for key in self.changing:
            transaction = self.locked[key]
            if start <= key < end or (
                # Entries of local indexes sort after their items, and before the collection's size record.
                key < start < collection_size_key(key) and self.prepared[transaction].local_indexes
            ):
                found.append(transaction)
        return found

    def change(
        self, changes: Iterable[TransactionChange], index: int, timestamp: int = 0
    ) -> list[Mutation]:
        """Apply an entry's changes.

        Args:
            changes: What the entry does to intents and decisions, in order.
            index: The index of the log entry.
            timestamp: The time of the log entry.

        Returns:
            The mutations for the engine.
        """
        mutations: list[Mutation] = []
        for change in changes:
            match change:
                case Remembered():  # first, because every transaction of an SDK has two
                    key = token_key(self.generation, change.primary, change.token)
                    mutations.append((key, token_record(change.digest)))
                    if self.recent_tokens is not None:
                        self.recent_tokens.added.append((timestamp, change))
                        if len(self.recent_tokens.added) > RECENT_TOKENS_MAX:
                            self.recent_tokens = None
                case Prepared():
                    self._add_intent(
                        msgspec.structs.replace(change, intent=index, timestamp=timestamp)
                    )
                case Released():
                    self._release(change.transaction)
                case Decided():
                    decided = msgspec.structs.replace(change, timestamp=timestamp)
                    self.decided[change.transaction] = decided
                case Forgotten():
                    self.decided.pop(change.transaction, None)
                case TokensAged():
                    self.generation = max(self.generation, change.generation)
                case GivenUp():
                    self._give_up(change)
        return mutations

    def divide(self, end: bytes) -> TransactionState:
        """Remove and return the state for items from `end` on, which a split moves to another partition.

        An intent on items of both partitions stays on both, under the same number: participants are known by their
        keys.
        Decisions go with the primary's key. Both keep what was given up.
        """
        upper = []
        for each in list(self.prepared.values()):
            theirs = [action for action in each.actions if action.key >= end]
            if not theirs:
                continue
            # Probe: a split hands an intent to its child.
            ours = [action for action in each.actions if action.key < end]
            upper.append(msgspec.structs.replace(each, actions=theirs))
            self._release(each.transaction)
            if ours:
                self._add_intent(msgspec.structs.replace(each, actions=ours))
        decided = [each for each in self.decided.values() if each.primary >= end]
        for decision in decided:
            # Probe: a split hands a decision to its child.
            del self.decided[decision.transaction]
        return msgspec.structs.replace(self.state(), prepared=upper, decided=decided)

    def _give_up(self, change: GivenUp) -> None:
        router = router_of(change.transaction)
        known = self.given_up.pop(router, change)
        self.given_up[router] = GivenUp(
            max(known.transaction, change.transaction),
            self.generation,
            max(known.intent_us, change.intent_us),
        )
        while len(self.given_up) > GIVEN_UP_MAX:
            oldest = self.given_up.pop(next(iter(self.given_up)))
            self.floor_us = max(self.floor_us, oldest.intent_us)

    def _add_intent(self, prepared: Prepared) -> None:
        self._release(prepared.transaction)
        self.prepared[prepared.transaction] = prepared
        self.prepared_bytes += size_of((prepared,))
        for action in prepared.actions:
            self.locked[action.key] = prepared.transaction
            if action.is_change:
                self.changing.add(action.key)

    def _release(self, transaction: bytes) -> None:
        prepared = self.prepared.pop(transaction, None)
        if prepared is None:
            return
        self.prepared_bytes -= size_of((prepared,))
        for action in prepared.actions:
            del self.locked[action.key]
            self.changing.discard(action.key)


def router_of(transaction: bytes) -> bytes:
    """Return the part of a transaction's id that all transactions of one process share."""
    return transaction[:8]


def receipt_token(transaction: bytes, intent: int) -> bytes:
    """Return the token under which a participant remembers how one of its intents has ended."""
    return blake2b(b"%b%d" % (transaction, intent), digest_size=16, person=b"receipt").digest()


def size_of(changes: Sequence[TransactionChange]) -> int:
    """Estimate the bytes that these changes take in a log entry, never too low."""
    size = 0
    for change in changes:
        size += 128
        if isinstance(change, Prepared):
            size += sum(len(a.key) + len(a.body) + 96 for a in change.actions)
            size += sum(96 + 24 * len(r.global_units or ()) for r in change.results)
        elif isinstance(change, Decided):
            size += sum(16 + sum(len(key) + 8 for key in p.keys) for p in change.participants)
        elif isinstance(change, Remembered):
            size += len(change.primary)
    return size


def token_record(digest: bytes) -> bytes:
    """What is stored under a token: the digest and its checksum."""
    return digest + crc32(digest).to_bytes(4, "big")


def token_digest(record: bytes) -> bytes:
    """The digest in a stored record.

    Raises:
        Corruption: It is damaged.
    """
    digest = record[:DIGEST_SIZE]
    if len(record) != DIGEST_SIZE + 4 or crc32(digest) != int.from_bytes(record[-4:], "big"):
        raise Corruption("transaction token", "its checksum", record.hex())
    return digest
