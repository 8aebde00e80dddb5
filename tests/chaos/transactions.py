"""The shared lists and bank (`tests/support/clients/transactions.py`) through real routers, over two tables.

Beside their clients there is a crowd: many clients that append once, all at the moment at which a fault strikes.

Every transaction also writes an item that is its client's alone. If its router dies with it, that item tells when
what was prepared is writable again.
"""

import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final
from uuid import uuid4

from tests.chaos.environment import Connection, RealEnvironment
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import Clients, WireClient
from tests.support.clients.environment import NO_ANSWER, Json, OnAnswer, error_code
from tests.support.clients.transactions import (
    CONFLICT,
    REFUSALS,
    Bank,
    Items,
    Lists,
    Transactor,
    outcome_of,
)
from tests.support.waiting import wait_until

CLIENTS: Final = 6
CROWD: Final = 24
ACCOUNTS: Final = tuple(f"account-{n}" for n in range(10))
LISTS: Final = 6
PAUSE_S: Final = 0.02
POLL_S: Final = 0.04
"""Between attempts to write an item that a router left prepared."""
REPEAT_S: Final = 0.4
"""Between attempts of a transaction whose outcome is unknown: it may be under way still."""
ATTEMPTS_MAX: Final = 4
HELD_MAX_S: Final = 30.0
"""An item that refuses writes for so long is a violation."""
AWAY_MAX_S: Final = 300.0
"""Likewise if its requests fail for other reasons. Fifteen processes can take a minute to start together."""
ENDED_S: Final = 10.0
"""For so long after the load partitions may have open transactions. They should take a second or two."""

SHOWN_MAX: Final = 5
COUNTED: Final = {
    "append": "appends",
    "read together": "reads",
    "read accounts": "sums",
    "transfer": "transfers",
}
"""The report's word for each kind of transaction."""


class Sender:
    """Sends one client's requests, and adds the client's own item to each transaction.

    Attributes:
        held_s: Of each transaction whose router died and left its items prepared: how many seconds later they were
            writable.
        done: What was done, by kind.
        failures: Requests that failed, by kind; refusals are none.
    """

    def __init__(
        self,
        env: RealEnvironment,
        endpoint: Callable[[], str],
        table: str,
        key: str,
        undone: frozenset[str] = frozenset(),
    ) -> None:
        """Create the sender. `undone` are further errors after which nothing was done."""
        self._undone = undone
        self.env = env
        self.connection = Connection(endpoint)
        self.held_s: list[float] = []
        self.done: Counter[str] = Counter()
        self.failures: Counter[str] = Counter()
        self._touch = {
            "TableName": table,
            "Key": {"pk": {"S": key}},
            "UpdateExpression": "ADD v :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }
        self._asked: Json = {}
        self._sent: Json = {}
        self._is_counted = False

    def ask(self, operation: str, members: Json, then: OnAnswer, *label: Any) -> None:
        """The workload's `Ask`; it blocks until the answer is there."""
        is_write = operation == "TransactWriteItems"
        if members is not self._asked:  # a repetition must be the same request
            self._asked, self._is_counted = members, False
            self._sent = self._with_own_item(members) if is_write else members
        status, body = self._call(operation, self._sent)
        code = error_code(body)
        if status == 200 and label[0] in COUNTED and not self._is_counted:
            self._is_counted = True
            self.done[COUNTED[label[0]]] += 1
        if code == "ConnectionRefusedError":  # nothing was sent
            status, body = 503, {"__type": "ServiceUnavailable"}
        elif code in self._undone or code == "ThrottlingException":
            status, body = 503, {"__type": "ServiceUnavailable"}
            time.sleep(POLL_S)
        elif operation == "GetItem" and code == "InternalServerError":  # counted, but no violation
            status = NO_ANSWER
        elif is_write and status != 200 and code not in (*REFUSALS, "ServiceUnavailable"):
            if status == NO_ANSWER and code != "TimeoutError":
                self._wait_for_own_item()
            time.sleep(REPEAT_S)
        then(status, body)

    def _with_own_item(self, members: Json) -> Json:
        actions = [*members["TransactItems"], {"Update": self._touch}]
        self.env.rng.shuffle(actions)
        # The cluster remembers tokens of earlier rounds and runs.
        token = {"ClientRequestToken": str(uuid4())} if "ClientRequestToken" in members else {}
        return {"TransactItems": actions, **token}

    def _call(self, operation: str, members: Json) -> tuple[int, Json]:
        status, body = self.connection.call(operation, members)
        if status != 200 and error_code(body) not in REFUSALS:
            self.failures[error_code(body)] += 1
        return status, body

    def _wait_for_own_item(self) -> None:
        """Measure how long the items of a router that died stay prepared."""
        died_at = time.monotonic()
        refused_s = (
            0.0  # not the time in which nobody answers: a busy machine starts processes slowly
        )
        while refused_s < HELD_MAX_S and (asked_at := time.monotonic()) < died_at + AWAY_MAX_S:
            status, body = self._call("UpdateItem", self._touch)
            if error_code(body) in self._undone:
                return  # the table has left this region
            if outcome_of(self.env, "touch", status, body) == "done":
                if refused_s:
                    self.held_s.append(time.monotonic() - died_at)
                return
            time.sleep(POLL_S)
            if error_code(body) == CONFLICT:
                refused_s += time.monotonic() - asked_at
        waited_s = time.monotonic() - died_at
        self.env.violate("held", f"{self._touch['Key']} could not be written for {waited_s:.0f} s")


class TransactionThreads(Clients):
    """A few clients, half of them at the bank, half at the lists, and the crowd."""

    def __init__(
        self,
        endpoint: Callable[[], str],
        tables: Sequence[str],
        prefix: str,
        seed: int,
        undone: frozenset[str] = frozenset(),
    ) -> None:
        """Create the lists; `open_accounts` was called.

        Args:
            endpoint: Of a router.
            tables: The two tables.
            prefix: Of the names of all items but accounts.
            seed: Decides what clients do.
            undone: Further errors after which nothing was done.
        """
        super().__init__(CLIENTS + CROWD)
        self._is_time = threading.Event()
        self._endpoint = endpoint
        self._numbers = itertools.count(1)
        self._violations: list[str] = []
        table_of = partial(_table_of, tables)
        own = [f"{prefix}own-{n}" for n in range(CLIENTS + CROWD)]
        self._bank = Bank(ACCOUNTS, table_of)
        self._lists = Lists([f"{prefix}list-{n}" for n in range(LISTS)], table_of)
        self._crowd_lists = [
            Lists([f"{key}-list-{n}" for n in range(3)], table_of) for key in own[CLIENTS:]
        ]
        self._clients = [
            Sender(
                RealEnvironment(seed * 100 + n, self._violations.append),
                endpoint,
                table_of(key),
                key,
                undone,
            )
            for n, key in enumerate(own)
        ]
        _create(endpoint, self._lists, *self._crowd_lists)

    def run(self, number: int) -> None:
        """One request after the other; of the crowd, one when it is time."""
        sender = self._clients[number]
        env = sender.env
        client = Transactor(
            env,
            sender.ask,
            self._numbers,
            may_repeat=lambda _, attempts: attempts < ATTEMPTS_MAX,
            on_idle=lambda: time.sleep(env.rng.random() * PAUSE_S),
        )
        if number >= CLIENTS:
            self._is_time.wait()
            env.run(self._crowd_lists[number - CLIENTS].append_to_all, client)
        else:
            while not self.is_over.is_set():
                env.run(self._bank.step if number % 2 else self._lists.step, client)
        sender.connection.close()

    def __exit__(self, *reason: object) -> None:
        self.call_crowd()  # nobody waits for ever
        super().__exit__(*reason)

    def call_crowd(self) -> None:
        """It is time: many transactions begin."""
        self._is_time.set()

    def held_s(self) -> list[float]:
        """As `Sender.held_s`, of all."""
        return [seconds for client in self._clients for seconds in client.held_s]

    def done(self) -> Counter[str]:
        """As `Sender.done`, of all."""
        return sum((client.done for client in self._clients), Counter())

    def failures(self) -> Counter[str]:
        """As `Sender.failures`, of all."""
        return sum((client.failures for client in self._clients), Counter())

    def judge(self) -> list[str]:
        """What cannot be, in words. Nothing may be under way any more: lists and accounts are read as they are."""
        found = list(self._violations)
        if len(found) > SHOWN_MAX:  # a sum that is wrong once stays wrong
            found[SHOWN_MAX:] = [f"{len(found) - SHOWN_MAX} more"]
        env = RealEnvironment(0, found.append)
        reader = WireClient(self._endpoint())

        def read(items: Items) -> dict[str, Json]:
            get = partial(reader.call, "GetItem", ConsistentRead=True)
            answers = {key: get(**items.place(key)) for key in items.keys}
            found.extend(f"{key} is lost" for key in answers if "Item" not in answers[key])
            return {key: answer["Item"] for key, answer in answers.items() if "Item" in answer}

        self._bank.check(env, list(read(self._bank).values()))
        for lists in (self._lists, *self._crowd_lists):
            env.run(lists.check, env, read(lists))
        reader.close()
        return [f"transactions, {text}" for text in found]


def open_accounts(endpoint: str, tables: Sequence[str]) -> None:
    """Put the same money into each account."""
    _create(lambda: endpoint, Bank(ACCOUNTS, partial(_table_of, tables)))


def _create(endpoint: Callable[[], str], *groups: Items) -> None:
    """Put the items. The cluster may still be getting over the last fault, so the request is repeated."""
    puts = [put for items in groups for put in items.puts()]
    members = {"TransactItems": puts, "ClientRequestToken": str(uuid4())}
    connection = Connection(endpoint)
    wait_until(
        lambda: connection.call("TransactWriteItems", members)[0] == 200,
        HELD_MAX_S,
        "the items for transactions are created",
    )
    connection.close()


def _table_of(tables: Sequence[str], key: str) -> str:
    """The last digit of a key says which table has the item."""
    return tables[int(key[-1]) % len(tables)]


def left_open(cluster: LocalCluster) -> list[str]:
    """Partitions that have open transactions although nobody has begun any for `ENDED_S`, in words."""
    deadline = time.monotonic() + ENDED_S
    while True:
        status = cluster.status()
        partitions = [part for table in status["tables"] for part in table["partitions"]]
        found = [
            f"transactions: {part['open_transactions']} are left open in group {part['group']}"
            for part in partitions
            if part["open_transactions"]
        ]
        if not found or time.monotonic() > deadline:
            return found
        time.sleep(0.2)
