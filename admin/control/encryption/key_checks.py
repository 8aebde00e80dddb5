"""Asks the key services about each table with a KMS key, and creates or rewraps the table's keys when that is due.

This is step 2 of a change of key; `reconciler.py` explains the terms and the other steps. A key service is the
built-in KMS, AWS's KMS or HashiCorp Vault. A *check* has it unwrap all the table's secrets, which proves that the
KMS key may still be used. Each check is a task of its own, so a service that hangs holds up no other table.

The outcome of the last check is the table's `KeyState`:

    state        `refusal`   `away_since`   meaning
    unchecked    None        None           this admin has not asked yet; the refusal in the catalog stands
    usable       empty       None           the secrets were unwrapped
    unreachable  as before   set            the service does not answer; the table stays as it was
    refused      the error   either         the secrets are dropped, and the table is locked

From any state, a check that succeeds leads to *usable*, a clear refusal to *refused*, and every other failure to
*unreachable*. That becomes *refused* after `--key-service-grace`. The states are kept in memory only, so the
grace period begins again when another admin takes over.

Invariants:

- A refused table has no secrets in this process.
- A table has at most one check running.
- A new version of a `TableKeysRow` from here keeps every key pair, in order, and has all under one KMS key.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from catalog.kms.encryption_rows import TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.rows import TableRow
from catalog.tables.encryption import BUILT_IN, MANAGED_ALIAS, Encryption, KeyName
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteConflict, insert, update
from runtime.encryption.key_pairs import public_key
from runtime.encryption.key_service import KeyRefused, KeyServiceAway
from runtime.encryption.table_keys import TableKeys

log = logging.getLogger(__name__)

CALLS_MAX: Final = 16
"""Maximum concurrent checks for each key service. An admin that takes over checks all tables at once, and must
not flood the service. The limit is for each service, so that one that hangs cannot use up the others' turns."""
RETRY_S: Final = 2.0
"""Seconds until a check is repeated that found the key service unreachable or the catalog lagging. It is far
below the usual interval, because a table may be unavailable or UPDATING until a check succeeds."""
QUICK_S: Final = 0.2
"""How long `run_due` waits for the checks that it has begun. A healthy service answers within that time, so its
result goes into the same run's order. A slow one delays the other tables by no more."""


@dataclass(frozen=True, slots=True)
class KeyedTable:
    """A table that has table keys, or shall get them. `description` is None for a deleted table."""

    table_id: int
    name: str
    uuid: str
    description: TableRow | None = None

    @property
    def encryption(self) -> Encryption | None:
        """The table's KMS key and its status, as clients see them."""
        return None if self.description is None else self.description.encryption

    async def store_encryption(self, encryption: Encryption | None, catalog: CatalogClient) -> None:
        """Store a new `encryption` in the table's row. Raises `WriteConflict` or `CatalogUnavailable`."""
        if (table := self.description) is not None and table.encryption != encryption:
            await catalog.write(
                [update(replace(table, encryption=encryption, version=table.version + 1))]
            )


@dataclass(slots=True)
class KeyState:
    """What this admin knows of one table's keys. The module's docstring lists the states.

    Attributes:
        secrets: The unwrapped secret halves of the table keys, by their public halves.
        refusal: Why the keys must not be used; empty if they may; None if the key service has not said so yet.
        away_since: When the present outage of the key service was first seen.
        problem: The message for operators about that outage, or about why a change of key is held up.
        checked: The inputs of the last check from the catalog. When they differ, a check is due at once.
        due_at: When the next check is due otherwise.
        task: The check that is running, or the last one.
    """

    secrets: dict[bytes, bytes] = field(default_factory=dict, repr=False)
    refusal: str | None = None
    away_since: float | None = None
    problem: str = ""
    checked: object = None
    due_at: float = 0.0
    task: asyncio.Task[None] | None = None


class _CatalogLags(Exception):
    """A table cannot get its new key yet, because a replica of the catalog may lack the KMS key."""


def is_wrapped_by(row: TableKeysRow, wanted: KeyName | None) -> bool:
    """Whether the KMS key `wanted` wraps all of a table's keys.

    If `wanted` is None, check for the AWS managed key. A table that goes back to the default encryption keeps its
    table keys, and the managed key wraps them, although DescribeTable does not show it.
    """
    return all(key.kms_key == wanted if wanted else key.kms_key.is_managed for key in row.keys)


def _assert_keeps_keys(old: TableKeysRow | None, new: TableKeysRow) -> None:
    """Assert the invariant of a new row before it replaces the catalog's only copy of the table's keys."""
    before = [key.public for key in old.keys] if old else []
    assert [key.public for key in new.keys[: len(before)]] == before, "no table key is dropped"
    assert len({key.kms_key for key in new.keys}) == 1, "one KMS key wraps all keys of a table"


class KeyChecks:
    """Runs the checks of all tables while this admin holds the lease.

    Attributes:
        states: The state of each table's keys, by table id.
        interval_s: Seconds between two checks of a table (`--key-check-interval`). It bounds how long a key that
            was withdrawn in an outside service goes unnoticed.
    """

    def __init__(
        self,
        catalog: CatalogClient,
        table_keys: TableKeys,
        now: Callable[[], float],
        on_change: Callable[[], None],
        lagging_catalog_nodes: Callable[[], Awaitable[list[str]]],
        *,
        interval_s: float,
        grace_s: float,
    ) -> None:
        self.states: dict[int, KeyState] = {}
        self.interval_s = interval_s
        self._catalog, self._table_keys, self._now = catalog, table_keys, now
        self._on_change, self._grace_s = on_change, grace_s
        self._lagging_catalog_nodes = lagging_catalog_nodes
        self._turns: defaultdict[str, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(CALLS_MAX)
        )

    def held_secret(self, public: bytes) -> bytes | None:
        """Return the secret half of a table key; None if it is not unwrapped, or its table is locked."""
        return next(
            (each.secrets[public] for each in self.states.values() if public in each.secrets), None
        )

    def refusal(self, table: KeyedTable) -> str:
        """Return why a table's keys must not be used; empty if they may."""
        found = self.states[table.table_id].refusal
        return (table.encryption or Encryption(None)).refusal if found is None else found

    def adopt(self, table: KeyedTable, row: TableKeysRow, secrets: Mapping[bytes, bytes]) -> None:
        """Take over the secrets that a storage node still has from an earlier admin.

        So an admin that takes over during an outage of the key service can still supply nodes that restart. A
        secret is accepted only if it matches its public key and the table is not locked.
        """
        held = self.states[table.table_id].secrets
        for public in ({key.public for key in row.keys} & secrets.keys()) - held.keys():
            if not self.refusal(table) and public_key(secrets[public]) == public:
                held[public] = secrets[public]
                self._on_change()

    def forget(self, kept: Mapping[int, KeyedTable]) -> None:
        """Cancel the checks, and drop the secrets, of all tables that are not in `kept`."""
        for table_id in self.states.keys() - kept.keys():
            if (task := self.states.pop(table_id).task) is not None:
                task.cancel()

    async def run_due(self, tables: Mapping[int, KeyedTable], generation: int) -> None:
        """Begin a check of each table whose interval is over, or whose keys have changed in the catalog.

        Args:
            tables: All tables that have table keys or shall get them, by id.
            generation: The cluster's generation of keys. A table whose keys are older gets a new key pair.
        """
        self.forget(tables)
        view, begun = self._catalog.view, []
        for table_id, table in tables.items():
            state, row = (
                self.states.setdefault(table_id, KeyState()),
                view.rows(TableKeysRow).get(str(table_id)),
            )
            wanted = (table.encryption or Encryption(None)).key
            used = row.keys[-1].kms_key if row else wanted
            # The last part is the row of a built-in KMS key, so that DisableKey takes effect without waiting for
            # the interval.
            seen = wanted, generation, row and row.keys, used and view.rows(KmsKey).get(used.key_id)
            is_free = state.task is None or state.task.done()
            if is_free and (seen != state.checked or self._now() >= state.due_at):
                state.checked = seen
                turn = self._turns[used.service if used else ""]
                state.task = asyncio.create_task(self._check(table, row, generation, state, turn))
                begun.append(state.task)
        if begun:
            await asyncio.wait(begun, timeout=QUICK_S)

    async def _check(
        self,
        table: KeyedTable,
        row: TableKeysRow | None,
        generation: int,
        state: KeyState,
        turn: asyncio.Semaphore,
    ) -> None:
        """Unwrap a table's secrets, change its keys if that is due, and note the outcome in `state`."""
        before, pause_s = (dict(state.secrets), state.refusal), self.interval_s
        # If this task ends with an unexpected error, the check is repeated after this pause.
        state.due_at = self._now() + RETRY_S
        try:
            async with turn:
                if row is not None:
                    state.secrets = {
                        key.public: await self._table_keys.unwrap(key) for key in row.keys
                    }
                    state.refusal, state.away_since = "", None
                state.problem = await self._update_keys(table, row, generation, state)
        except _CatalogLags as error:
            state.problem, pause_s = str(error), min(pause_s, RETRY_S)
        except KeyRefused as error:
            state.secrets, state.refusal, state.away_since, state.problem = {}, str(error), None, ""
        except KeyServiceAway as error:
            self._note_outage(table, state, str(error))
            pause_s = min(pause_s, RETRY_S)
        except (CatalogUnavailable, WriteConflict):
            pause_s = 0.0  # the next run tries again, with the rows as they are then
        assert not (state.refusal and state.secrets), "a refused table has no secrets"
        state.due_at = self._now() + pause_s
        if before != (state.secrets, state.refusal):
            self._on_change()

    def _note_outage(self, table: KeyedTable, state: KeyState, reason: str) -> None:
        """Note that the key service does not answer, and lock the table once the grace period is over."""
        if not state.problem:
            log.warning(
                "a key service does not answer", extra={"table": table.name, "reason": reason}
            )
        state.problem = f"a key service does not answer: {reason}"
        if state.away_since is None:
            state.away_since = self._now()
        if self._now() - state.away_since >= self._grace_s and not self.refusal(table):
            too_long = f"The key service has not answered for {self._grace_s:g} seconds."
            state.secrets, state.refusal = {}, str(KeyRefused("KeyUnavailableException", too_long))

    async def _update_keys(
        self, table: KeyedTable, row: TableKeysRow | None, generation: int, state: KeyState
    ) -> str:
        """Store the table's keys under the KMS key that it shall have, with a new key pair if one is due.

        A key pair is due if the table has none, or if `quorate encryption rotate` has raised the generation. The
        row is written once, at the end, so a failure leaves the table with its old keys.

        Returns:
            The message for operators if a rotation is refused; otherwise an empty text.

        Raises:
            KeyRefused: A new table's KMS key cannot be used, so that the table must be locked.
            KeyServiceAway, _CatalogLags, CatalogUnavailable, WriteConflict: A later check tries again.
        """
        requested = table.encryption
        if requested is None or (
            row is not None and row.generation >= generation and is_wrapped_by(row, requested.key)
        ):
            return ""
        # A rotation first gives the built-in KMS keys new material (`new_materials.py`). The local copy of the
        # catalog must have that, or the new key pair would be wrapped with the old material.
        await self._catalog.catch_up()
        try:
            kms_key = requested.key or await self._table_keys.find(MANAGED_ALIAS, table.name)
            keys = [
                await self._table_keys.rewrap(key, kms_key) for key in (row.keys if row else ())
            ]
            new_secrets = {}
            if row is None or row.generation < generation:
                key, secret = await self._table_keys.generate(kms_key, table.name)
                keys.append(key)
                new_secrets[key.public] = secret
        except KeyRefused as error:
            # A table that was created with this KMS key has no other key to fall back on.
            if row is None and not requested.is_updating:
                raise
            # Only a rotation was due. The table goes on with the keys that it has.
            if row is not None and is_wrapped_by(row, requested.key):
                return f"the key of table {table.name} cannot be rotated: {error}"
            # UpdateTable asked for a KMS key that has become unusable since. Undo that request.
            log.warning(
                "a table keeps its old key because the new KMS key is refused",
                extra={"table": table.name, "reason": str(error)},
            )
            await table.store_encryption(
                Encryption(row.keys[-1].kms_key) if row else None, self._catalog
            )
            return ""
        # The built-in KMS keeps its keys in the catalog, and `quorate recover` may go on from any one replica of
        # that. If that replica lacked the KMS key, items that were converted meanwhile could never be read again.
        # A new table need not wait: a replica of the catalog that lacks its key lacks the table too.
        must_wait = kms_key.service == BUILT_IN and (row is not None or requested.is_updating)
        if must_wait and (nodes := await self._lagging_catalog_nodes()):
            raise _CatalogLags(
                f"table {table.name} gets its new key when every replica of the catalog is up to date; "
                f"waiting for {', '.join(nodes)}"
            )
        if new_secrets:
            state.secrets |= new_secrets
            state.refusal, state.away_since = "", None
        # The new row is not settled, whatever the old one was: the disks and the store have yet to follow.
        made = TableKeysRow(table.table_id, table.uuid, tuple(keys), generation)
        _assert_keeps_keys(row, made)
        await self._catalog.write(
            [update(replace(made, version=row.version + 1)) if row else insert(made)]
        )
        return ""
