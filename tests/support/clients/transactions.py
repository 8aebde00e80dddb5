"""Transactions on lists that are appended to, and on the accounts of a bank.

    lists     Clients write several lists at once, on conditions too, or one alone, and read them together or alone.
              One order must explain all transactions (`serializability`); with single reads, one for each list.
    bank      Clients transfer money and read all accounts together. The sum never changes.
    counters  Clients add one to an item, with no transaction. Each addition is done at most once.

A client repeats a request under its token if the outcome is unknown, and sometimes if it was done.
The request must be done once.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from tests.cluster.serializability import Transaction, check, part_of_key
from tests.support.clients.environment import NO_ANSWER, Ask, Environment, Json, error_code

Outcome: TypeAlias = Literal["done", "not done", "unknown"]
MayLack: TypeAlias = Callable[[str, Callable[[Json], bool]], bool]
"""Takes a key, and what tells whether the item has some write. Returns whether that write's loss was announced."""

START: Final = 10
"""What each account holds in the beginning."""
CONFLICT: Final = "TransactionConflictException"
REFUSALS: Final = ("TransactionCanceledException", CONFLICT, "ConditionalCheckFailedException")
"""Errors that say that somebody else was there first, and that nothing was done."""


def outcome_of(env: Environment, kind: str, status: int, body: Json) -> Outcome:
    """What an answer says of its request. An error that no sound request may get is a violation."""
    code = error_code(body)
    env.stats[f"{kind} {code or status}"] += 1
    if status == 200:
        return "done"
    if (status == 400 and code in REFUSALS) or (status, code) == (503, "ServiceUnavailable"):
        return "not done"
    doubts = ((500, "InternalServerError"), (400, "TransactionInProgressException"))
    if status != NO_ANSWER and (status, code) not in doubts:
        env.violate("answer", (kind, status, body))
    return "unknown"


@dataclass(frozen=True)
class Transactor:
    """A client of `Lists` or `Bank`.

    Attributes:
        env: Its time and chance.
        ask: Its way to the routers.
        numbers: Positive numbers that no other client gets.
        may_repeat: Whether to send a request again, given when it was first sent and how often so far.
        on_idle: Called when the client has finished a step.
    """

    env: Environment
    ask: Ask
    numbers: Iterator[int]
    may_repeat: Callable[[float, int], bool]
    on_idle: Callable[[], None]

    def write(
        self, kind: str, members: Json, ended: Callable[[Outcome], None] = lambda _: None
    ) -> None:
        """Send a transaction, perhaps several times; `ended` hears what is known after each attempt."""
        env, began = self.env, self.env.now
        attempts = 0

        def send() -> None:
            nonlocal attempts
            attempts += 1
            self.ask("TransactWriteItems", members, answered, kind)

        def answered(status: int, body: Json) -> None:
            outcome = outcome_of(env, kind, status, body)
            if attempts > 1 and outcome == "not done":
                # An earlier attempt may have been done, or may be yet; this one says nothing of it.
                outcome = "unknown"
            ended(outcome)
            again = outcome == "unknown" or (outcome == "done" and env.rng.random() < 0.2)
            if again and "ClientRequestToken" in members and self.may_repeat(began, attempts):
                env.after(0.3 * env.rng.random(), send)
            else:
                self.on_idle()

        send()

    def read(
        self, kind: str, places: Sequence[Json], got: Callable[[list[Json]], None], *label: str
    ) -> None:
        """Read items together; `got` takes them if the read succeeds."""

        def answered(status: int, body: Json) -> None:
            if outcome_of(self.env, kind, status, body) == "done":
                got([response["Item"] for response in body["Responses"]])
            self.on_idle()

        members = {"TransactItems": [{"Get": place} for place in places]}
        self.ask("TransactGetItems", members, answered, kind, *label)


class Items:
    """Items that all begin with the same attributes; `table_of` says which table has a key."""

    def __init__(self, keys: Sequence[str], table_of: Callable[[str], str], first: Json) -> None:
        self.keys = keys
        self._table_of = table_of
        self._first = first

    def place(self, key: str) -> Json:
        """Table and key of an item, as requests name them."""
        return {"TableName": self._table_of(key), "Key": {"pk": {"S": key}}}

    def puts(self) -> list[Json]:
        """The actions of the transaction that must create the items before any client begins."""
        return [
            {"Put": {"TableName": self._table_of(key), "Item": {"pk": {"S": key}, **self._first}}}
            for key in self.keys
        ]

    def _own(
        self, env: Environment, items: Mapping[str, Json], may_lack: MayLack
    ) -> dict[str, Json]:
        """Return these items out of many. One whose loss was announced counts as never changed."""
        for key in self.keys:
            if key not in items and not may_lack(key, lambda _: True):
                env.violate("lost", key)
        return {key: items.get(key, self._first) for key in self.keys}

    def _update(self, key: str, expression: str, values: Json) -> Json:
        return {
            **self.place(key),
            "UpdateExpression": expression,
            "ExpressionAttributeValues": values,
        }


class Lists(Items):
    """Lists, and what all clients were told of them."""

    def __init__(self, keys: Sequence[str], table_of: Callable[[str], str]) -> None:
        super().__init__(keys, table_of, {"l": {"L": []}})
        self._history: list[Transaction] = []
        self._single_reads: list[Transaction] = []
        # Only guesses for conditions, so threads may race for them.
        self._lengths = dict.fromkeys(keys, 0)

    def step(self, client: Transactor, other_read: Callable[[], None] | None = None) -> None:
        """Append or read once; there must be six lists or more. `other_read` replaces half of the single reads."""
        draw = client.env.rng.random()
        if draw < 0.5:
            self._append_to_some(client)
        elif draw < 0.7:
            self._read_together(client)
        elif draw < 0.8:
            self._append_alone(client)
        elif draw < 0.9 or other_read is None:
            self._read_alone(client)
        else:
            other_read()

    def append_to_all(self, client: Transactor) -> None:
        """Append to every list in one transaction, with a token and without conditions."""
        value = next(client.numbers)
        actions = [{"Update": self._append(key, value)} for key in self.keys]
        members = {"TransactItems": actions, "ClientRequestToken": f"append-{value}"}
        client.write("append", members, self._record(client.env, f"t{value}", value, self.keys, {}))

    def _append_to_some(self, client: Transactor) -> None:
        rng, value = client.env.rng, next(client.numbers)
        chosen = rng.sample(self.keys, rng.choice((1, 2, 2, 3)))
        checked = rng.sample([key for key in self.keys if key not in chosen], rng.choice((0, 1)))
        actions: list[Json] = []
        lengths: dict[str, int] = {}
        for key in chosen + checked:
            action = self.place(key) if key in checked else self._append(key, value)
            if key in checked or rng.random() < 0.4:
                lengths[key] = self._lengths[key]
                action["ConditionExpression"] = "size(l) = :n"
                action.setdefault("ExpressionAttributeValues", {})[":n"] = _number(lengths[key])
            actions.append({"ConditionCheck" if key in checked else "Update": action})
        rng.shuffle(actions)
        members: Json = {"TransactItems": actions}
        if rng.random() < 0.7:
            members["ClientRequestToken"] = f"append-{value}"
        ended = self._record(client.env, f"t{value}", value, chosen, lengths)
        client.write("append", members, ended)

    def _append_alone(self, client: Transactor) -> None:
        key, value = client.env.rng.choice(self.keys), next(client.numbers)
        ended = self._record(client.env, f"w{value}", value, [key], {})

        def answered(status: int, body: Json) -> None:
            ended(outcome_of(client.env, "append alone", status, body))
            client.on_idle()

        client.ask("UpdateItem", self._append(key, value), answered, "append alone", key, value)

    def _append(self, key: str, value: int) -> Json:
        values = {":v": {"L": [_number(value)]}, ":w": _number(value)}
        return self._update(key, "SET l = list_append(l, :v), v = :w", values)

    def _record(
        self,
        env: Environment,
        name: str,
        value: int,
        keys: Sequence[str],
        lengths: Mapping[str, int],
    ) -> Callable[[Outcome], None]:
        """Put an append into the history, and return the function that takes its outcome."""
        each = Transaction(name, env.now, appended=dict.fromkeys(keys, value), is_known=False)
        # A condition sees only a length. `check` puts the values in place of the zeros.
        each.seen = {key: [0] * length for key, length in lengths.items()}
        self._history.append(each)

        def ended(outcome: Outcome) -> None:
            if outcome == "done" and not each.is_known:
                each.is_known, each.ended = True, env.now
                for key in keys:
                    self._lengths[key] += 1
            elif outcome == "not done":
                self._history.remove(each)

        return ended

    def _read_together(self, client: Transactor) -> None:
        env, began, name = client.env, client.env.now, f"r{next(client.numbers)}"
        keys = env.rng.sample(self.keys, env.rng.choice((1, 2, 3, 6)))

        def got(items: list[Json]) -> None:
            self._history.append(Transaction(name, began, env.now, seen=self._see(keys, items)))

        client.read("read together", [self.place(key) for key in keys], got, *keys)

    def _read_alone(self, client: Transactor) -> None:
        env, began, name = client.env, client.env.now, f"g{next(client.numbers)}"
        key = env.rng.choice(self.keys)

        def answered(status: int, body: Json) -> None:
            if status == 200:
                seen = self._see([key], [body["Item"]])
                self._single_reads.append(Transaction(name, began, env.now, seen=seen))
            elif status not in (NO_ANSWER, 503):
                env.violate("answer", ("read alone", status, body))
            client.on_idle()

        members = {**self.place(key), "ConsistentRead": True}
        client.ask("GetItem", members, answered, "read alone", key)

    def _see(self, keys: Sequence[str], items: Sequence[Json]) -> dict[str, list[int]]:
        seen = {key: values_of(item) for key, item in zip(keys, items, strict=True)}
        self._lengths.update({key: len(values) for key, values in seen.items()})
        return seen

    def note_done(self, env: Environment, members: Json) -> None:
        """Take note that a transaction is known to be done from a part that it had in another table."""
        for action in members["TransactItems"]:
            if value := action.get("Update", {}).get("ExpressionAttributeValues", {}).get(":w"):
                found = [each for each in self._history if each.name == f"t{value['N']}"]
                if not found:
                    env.violate("refused-but-done", members)
                found[0].is_known = True

    def check_copy(
        self, env: Environment, table: str, items: Mapping[str, Json], since: float, until: float
    ) -> None:
        """Judge a backup of one table, whose moment lies between two times.

        It has each append wholly or not at all: all that were acknowledged before, and none that was sent after.
        """
        left = {key: values_of(items[key]) for key in self.keys if self._table_of(key) == table}
        for each in (each for each in self._history if each.began <= until):
            parts = {key: value for key, value in each.appended.items() if key in left}
            there = {value in left[key] for key, value in parts.items()}
            if False in there and (True in there or each.ended < since):
                env.violate("not-whole", (table, each.name, each.appended))
            for key in parts if True in there else ():
                left[key].remove(parts[key])
        if any(left.values()):
            env.violate("backup-too-new", (table, until, left))

    def check_but_for(self, env: Environment, items: Mapping[str, Json], may_lack: MayLack) -> None:
        """Judge the history without the appends that are lost as announced, and without what was seen of them."""
        items = self._own(env, items, may_lack)

        def is_lost(key: str, shows: Callable[[list[int]], bool]) -> bool:
            return not shows(values_of(items[key])) and may_lack(
                key, lambda item: shows(values_of(item))
            )

        for each in self._history + self._single_reads:
            for key, value in list(each.appended.items()):
                if is_lost(key, lambda values, value=value: value in values):
                    del each.appended[key]
            for key, seen in list(each.seen.items()):
                if is_lost(key, lambda values, seen=seen: len(values) >= len(seen)):
                    del each.seen[key]
        self.check(env, items)

    def check(self, env: Environment, items: Mapping[str, Json]) -> None:
        """Judge the history by the items as they are when nothing is under way any more."""
        lists = {key: values_of(item) for key, item in items.items()}
        for each in self._history:
            if each.is_known and any(
                len(seen) > len(lists[key]) for key, seen in each.seen.items()
            ):
                env.violate(
                    "serializable", f"{each.name} saw more than is left: {each.seen}, {lists}"
                )
            each.seen = {
                key: seen if any(seen) else lists[key][: len(seen)]
                for key, seen in each.seen.items()
            }
        env.stats["transactions"] += len(self._history)
        if finding := check(self._history, lists):
            env.violate("serializable", finding)
        for key, values in lists.items():
            # A single read is in one order with all that happens to its item, not to others.
            parts = [part_of_key(each, key) for each in self._history + self._single_reads]
            if finding := check([part for part in parts if part], {key: values}):
                env.violate("linearizable list", finding)


class Bank(Items):
    """Accounts whose sum never changes."""

    def __init__(self, keys: Sequence[str], table_of: Callable[[str], str]) -> None:
        super().__init__(keys, table_of, {"v": _number(START)})

    def step(self, client: Transactor) -> None:
        """Make one transfer, or read all accounts."""
        rng = client.env.rng
        if rng.random() < 0.3:
            places = [self.place(key) for key in self.keys]
            client.read("read accounts", places, lambda items: self.check(client.env, items))
            return
        token = f"transfer-{next(client.numbers)}"
        payer, payee = rng.sample(self.keys, 2)
        amount = rng.choice((1, 3, 7))
        values = {":amount": _number(-amount), ":least": _number(amount)}
        pay = self._update(payer, "ADD v :amount", values) | {"ConditionExpression": "v >= :least"}
        get = self._update(payee, "ADD v :amount", {":amount": _number(amount)})
        members: Json = {"TransactItems": [{"Update": pay}, {"Update": get}]}
        if rng.random() < 0.7:
            members["ClientRequestToken"] = token
        client.write("transfer", members)

    def check(self, env: Environment, items: Sequence[Json]) -> None:
        """Judge all accounts as they were at one moment."""
        env.stats["sums"] += 1
        balances = [int(item["v"]["N"]) for item in items]
        if sum(balances) != START * len(self.keys) or min(balances) < 0:
            env.violate("sum", balances)

    def check_but_for(self, env: Environment, items: Mapping[str, Json], may_lack: MayLack) -> None:
        """Judge the accounts, unless it was announced that one of them may lack its last transfers."""
        accounts = self._own(env, items, may_lack)
        if not any(may_lack(key, lambda _: False) for key in self.keys):
            self.check(env, list(accounts.values()))


class Counters(Items):
    """Counters, and the values that additions have returned."""

    def __init__(self, keys: Sequence[str], table_of: Callable[[str], str]) -> None:
        super().__init__(keys, table_of, {"v": _number(0)})
        self._returned: dict[str, set[int]] = {key: {0} for key in keys}
        self._at_most = dict.fromkeys(keys, 0)

    def step(self, client: Transactor) -> None:
        """Add one to a counter."""
        env, key = client.env, client.env.rng.choice(self.keys)
        returned = self._returned[key]
        before = max(returned)
        self._at_most[key] += 1

        def answered(status: int, body: Json) -> None:
            outcome = outcome_of(env, "add", status, body)
            self._at_most[key] -= outcome == "not done"
            if outcome == "done":
                value = int(body["Attributes"]["v"]["N"])
                if value in returned or not before < value <= self._at_most[key]:
                    env.violate("counter", (key, value, before, self._at_most[key]))
                returned.add(value)
            client.on_idle()

        members = self._update(key, "ADD v :one", {":one": _number(1)})
        client.ask("UpdateItem", members | {"ReturnValues": "ALL_NEW"}, answered, "add", key)

    def check_but_for(self, env: Environment, items: Mapping[str, Json], may_lack: MayLack) -> None:
        """Judge the counters. One may lack its last additions if their loss was announced."""
        for key, item in self._own(env, items, may_lack).items():
            value, least = int(item["v"]["N"]), max(self._returned[key])
            is_announced = may_lack(key, lambda later, value=value: int(later["v"]["N"]) > value)
            if value > self._at_most[key] or (value < least and not is_announced):
                env.violate("counter", (key, value, least, self._at_most[key]))


def values_of(item: Json) -> list[int]:
    """The list of an item."""
    return [int(value["N"]) for value in item["l"]["L"]]


def _number(value: int) -> Json:
    return {"N": str(value)}
