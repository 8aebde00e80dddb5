"""Finds intents and decisions whose coordinator has stopped, and ends them.

    an intent     its primary is asked for the outcome. A transaction that is undecided by then never commits; the
                  intent is applied or released. Intents that a new leader finds count as old: reads wait for them
    a decision    the participants are asked (again) to apply their parts; when all have, it is forgotten. If
                  a recovery has cost a part, that is logged, and the token never reports a success

Only a partition's leader checks, by its own monotonic clock, so what it finds may be older than it believes, never
younger. Whatever else happens to a transaction meanwhile, these steps do no harm.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from typing import Final, Protocol

import msgspec

from datamodel.items.key_encoding import table_id_of
from proto.wire.messages import Answer, Refused, Write, Written, WrongPartition
from proto.wire.transaction_messages import (
    ABANDONED_S,
    ASK,
    CANCEL,
    COMMIT,
    COMMITTED,
    FORGET,
    NOT_WHOLE,
    PART_LOST,
    Participant,
    StepKind,
    TransactionAt,
    TransactionStep,
)
from runtime.cluster.catalog import CatalogUnavailable
from runtime.process.waiting import until
from storagenode.attention.agenda import Agenda
from storagenode.engines.engine import Engine, token_generations, token_range
from storagenode.node import Node
from storagenode.replicas.leftovers import Leftovers
from storagenode.replicas.replica import Replica
from storagenode.transactions.transaction_state import Decided, Prepared

log = logging.getLogger(__name__)

INTERVAL_S: Final = 0.25
"""Seconds between rounds. It is short, because an abandoned intent blocks its item until a round has ended it."""
ROUND_TRIPS_PER_INTENT: Final = 5
"""How long an intent lives between distant zones: three log entries, and two ways through the coordinator."""
STEP_TIMEOUT_S: Final = 2.0
"""Timeout of one step. It outlasts an election, and a later round repeats a step that has failed."""
AT_ONCE_MAX: Final = 200
"""Maximum transactions that a node is ending at a time."""
TOKENS_KEPT_S: Final = 600.0
"""Default minimum time that the token of a finished request is remembered (the service: ten minutes)."""
DROP_KEYS: Final = 500
"""Maximum old tokens that one step deletes."""
DROP_ROUNDS: Final = 20
"""Interval for ageing and dropping tokens, as a multiple of `INTERVAL_S`."""
LONG_AGO: Final = 1
"""Stands for the time of a stored decision that has none."""


class Cluster(Protocol):
    """The part of `cluster_access.ClusterAccess` that the resolver uses."""

    async def request(self, request: Write, timeout_s: float) -> Answer:
        """The final answer of a request."""

    async def group_of(self, key: bytes, *, anew: bool = False) -> int | None:
        """The group that owns a keyspace key; None if its table is gone. `anew`: what was known is wrong."""


async def _begin_generation(replica: Replica) -> None:
    before = replica.transactions.generation
    if replica.status.is_leading:
        replica.deciding.age_tokens()
    await until(lambda: replica.transactions.generation > before or not replica.status.is_leading)


def _is_lost(answer: Answer | None) -> bool:
    return isinstance(answer, Refused) and answer.code == PART_LOST


def _is_final(answer: Answer | None) -> bool:
    """Whether a participant that has answered COMMIT in this way needs the decision no more."""
    return answer is None or isinstance(answer, Written) or _is_lost(answer)


class TransactionResolver:
    """Ends abandoned transactions in the partitions that this node leads, in periodic rounds.

    Attributes:
        resolved: Intents and decisions that were ended here.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        now: Callable[[], float],
        connect: Callable[[], Cluster],
        spawn: Callable[[Awaitable[None]], object],
        tokens_kept_s: float = TOKENS_KEPT_S,
        round_trip_s: float = 0.0,
    ) -> None:
        """Create; `run` and `keep_tokens` begin.

        Args:
            node: The node that has the partitions.
            engine: The store.
            now: Monotonic seconds.
            connect: Reaches the cluster; called when first needed.
            spawn: Runs a background task.
            tokens_kept_s: How long tokens are remembered at least.
            round_trip_s: The longest round trip between two zones, for which coordinators get more time.
        """
        self.resolved = 0
        self._abandoned_s = ABANDONED_S + ROUND_TRIPS_PER_INTENT * round_trip_s
        self._intents = Agenda(node)
        self._tokens = Agenda(node, lambda group: self._generations.pop(group, None))
        self._engine = engine
        self._now = now
        self._connect = connect
        self._spawn = spawn
        self._generation_s = tokens_kept_s
        self._ending: set[tuple[int, bytes, int]] = set()
        self._generations: dict[int, tuple[int, float]] = {}
        self._old_tokens = Leftovers(engine, DROP_KEYS)

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            self.look()

    def look(self) -> None:
        """Make one round, over the partitions that have changed or have open transactions."""
        for replica in self._intents.take():
            if replica.status.is_leading:
                self._look(replica)
                if replica.transactions or replica.deciding.wanted:
                    self._intents.again(replica.group_id)

    async def keep_tokens(self) -> None:
        """Let tokens age and drop old ones, for ever."""
        while True:
            await asyncio.sleep(INTERVAL_S * DROP_ROUNDS)
            if due := self._tokens.take(self._now()):
                generations = token_generations(self._engine)
                for replica in due:
                    if replica.status.is_sound:
                        self._age_tokens(replica, generations)
                        await self._drop_tokens(replica, generations)

    def _look(self, replica: Replica) -> None:
        deciding, state = replica.deciding, replica.transactions
        deciding.ask_entry()
        if not state:
            return
        for prepared in list(state.prepared.values()):
            if deciding.age_s(prepared.transaction, prepared.intent) >= self._abandoned_s:
                place = (replica.group_id, prepared.transaction, prepared.intent)
                self._end(place, partial(self._end_intent, replica, prepared))
        for decided in list(state.decided.values()):
            if deciding.age_s(decided.transaction, 0) >= self._abandoned_s:
                place = (replica.group_id, decided.transaction, 0)
                self._end(place, partial(self._end_decision, replica, decided))
        deciding.forget_ages()

    def _end(self, place: tuple[int, bytes, int], work: Callable[[], Awaitable[str]]) -> None:
        """End a transaction in a background task, unless one is doing that already."""
        if place in self._ending or len(self._ending) >= AT_ONCE_MAX:
            return
        self._ending.add(place)

        async def end() -> None:
            try:
                outcome = await work()
            except CatalogUnavailable:
                outcome = ""
            finally:
                self._ending.discard(place)
            if outcome:
                self.resolved += 1
                log.info(
                    "abandoned transaction ended",
                    extra={"group": place[0], "transaction": place[1].hex(), "outcome": outcome},
                )

        self._spawn(end())

    # --- intents ---

    async def _end_intent(self, replica: Replica, prepared: Prepared) -> str:
        """Ask the primary for a transaction's outcome and apply it to the intent. Return it; empty if unknown."""
        transaction, intent = prepared.transaction, prepared.intent
        question = TransactionStep(
            ASK, transaction, [prepared.primary], timestamp=prepared.timestamp
        )
        answer = await self._tell(question)
        is_committed, timestamp = False, 0
        if isinstance(answer, TransactionAt):
            timestamp = answer.timestamp or LONG_AGO
            # An intent that its coordinator does not know was left by a late message.
            is_committed = answer.outcome == COMMITTED and any(
                each.intent == intent and prepared.actions[0].key in each.keys
                for each in answer.participants
            )
        elif answer is None:
            # A partition loses its row only when it has no decision, and can make none (docs/decisions/0009).
            pass
        elif not isinstance(answer, Written):
            # Probe: an intent stays because its primary does not answer.
            return ""
        kind: StepKind = COMMIT if is_committed else CANCEL
        keys = [action.key for action in prepared.actions]
        # A primary that has lost its decision in a recovery says the same as one that never made it. The router
        # may know better, and still send COMMIT.
        digest = b"" if is_committed else NOT_WHOLE
        step = TransactionStep(kind, transaction, keys, intent, digest=digest, timestamp=timestamp)
        done = await self._send(replica.group_id, step)
        if not isinstance(done, Written):
            return ""
        return "committed" if is_committed else "cancelled"

    # --- decisions ---

    async def _end_decision(self, replica: Replica, decided: Decided) -> str:
        """Let every participant do its part, then forget about it."""
        answers = await asyncio.gather(
            *(self._commit(decided, each) for each in decided.participants)
        )
        if not all(map(_is_final, answers)):
            # Probe: a decision stays because a participant has not committed.
            return ""
        parts = zip(decided.participants, answers, strict=True)
        lost = sorted({table_id_of(each.keys[0]) for each, answer in parts if _is_lost(answer)})
        if lost:
            log.warning(
                "a transaction may be done in part, because `quorate recover` has lost a part of it",
                extra={
                    "group": replica.group_id,
                    "transaction": decided.transaction.hex(),
                    "decided_us": decided.timestamp,
                    "table_ids": lost,
                },
            )
        # Probe: a primary finishes a transaction in place of its router.
        own = TransactionStep(FORGET, decided.transaction, digest=NOT_WHOLE if lost else b"")
        if not isinstance(await self._send(replica.group_id, own), Written):
            return ""
        if lost and replica.status.is_leading:
            replica.deciding.ask_entry()  # or the next round would find the decision, and log it again
        return "done in part" if lost else "done everywhere"

    async def _commit(self, decided: Decided, participant: Participant) -> Answer | None:
        timestamp = decided.timestamp or LONG_AGO
        step = TransactionStep(
            COMMIT, decided.transaction, participant.keys, participant.intent, timestamp=timestamp
        )
        return await self._tell(step)

    # --- the cluster ---

    async def _tell(self, step: TransactionStep) -> Answer | None:
        """Send a step to the partition of its keys, or to each part if that was split.

        Returns the worst answer, or None if no partition is left.
        """
        cluster = self._connect()
        answer: Answer | None = None
        for anew in (False, True):
            parts: dict[int, list[bytes]] = {}
            for key in step.keys:
                group = await cluster.group_of(key, anew=anew)
                if group is not None:
                    parts.setdefault(group, []).append(key)
            answer = None
            for group, keys in parts.items():
                found = await self._send(group, msgspec.structs.replace(step, keys=keys))
                if _is_final(answer) and not (_is_lost(answer) and _is_final(found)):
                    answer = found
            if not isinstance(answer, WrongPartition):
                break
        return answer

    async def _send(self, group: int, step: TransactionStep) -> Answer:
        request = Write(0, group, b"", [], int(STEP_TIMEOUT_S * 1000), step=step)
        return await self._connect().request(request, STEP_TIMEOUT_S)

    # --- tokens ---

    async def skip(self, replica: Replica, seconds: float) -> None:
        """Age the tokens of a partition led here, as if `seconds` had passed without any transaction."""
        generation, now = replica.transactions.generation, self._now()
        known, since = self._generations.get(replica.group_id, (generation, now))
        age_s = seconds + (now - since if known == generation else 0.0)
        # After a whole generation's time even the newest token may go, and that takes two generations.
        steps = 2 if seconds >= self._generation_s else int(age_s >= self._generation_s)
        for _ in range(steps if token_generations(self._engine) else 0):
            await _begin_generation(replica)
        since = now if steps else now - age_s
        self._generations[replica.group_id] = replica.transactions.generation, since
        self._tokens.again(replica.group_id)

    def _age_tokens(self, replica: Replica, generations: list[int]) -> None:
        """Begin a new generation of tokens when it is time. The engine has tokens of these generations."""
        group, generation, now = replica.group_id, replica.transactions.generation, self._now()
        known, since = self._generations.get(group, (-1, now))
        if known != generation:
            self._generations[group] = generation, now
        elif replica.status.is_leading and now - since >= self._generation_s:
            self._generations[group] = generation, now
            kept = [each for each in generations if generation - 1 <= each <= generation]
            if any(self._may_have_tokens(replica, each) for each in kept):
                replica.deciding.age_tokens()
        if replica.status.is_leading:
            self._tokens.at(group, self._generations[group][1] + self._generation_s)

    def _may_have_tokens(self, replica: Replica, generation: int) -> bool:
        cursor = self._engine.sizes(*token_range(generation, replica.start, replica.end))
        with closing(cursor):
            return next(cursor, None) is not None

    async def _drop_tokens(self, replica: Replica, generations: list[int]) -> None:
        """Drop the tokens that no replica looks at any more."""
        old = [each for each in generations if each < replica.transactions.generation - 1]
        ranges = [token_range(each, replica.start, replica.end) for each in old]
        if ranges and await self._old_tokens.delete_some(replica, ranges):
            self._tokens.again(replica.group_id)
