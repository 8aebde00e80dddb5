"""Exchanges a global table's settings with another region, and asks replicas for their proofs."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

import msgspec

from admin.control.jobs import NotYet
from admin.control.peers import Peers
from catalog.global_tables.members import Member
from catalog.global_tables.membership import heard, replication_of
from catalog.migrations.m4_peers import may_exchange
from catalog.stored_rows import row_item
from catalog.tables.table_descriptions import TableDescription
from proto.replication_pb2 import ExchangeRequest, Proof
from runtime.cluster.catalog import CatalogClient, WritePlan
from runtime.cluster.client import ClusterClient
from runtime.cluster.members import check_migrated, member_writes
from runtime.cluster.proofs import read_proof

TIMEOUT_S: Final = 5.0
ATTEMPTS_MAX: Final = 5


class Answer(NamedTuple):
    """What a region says of a global table.

    Attributes:
        members: By region; empty if it cannot say yet.
        status: Of its replica, as its clients see it; empty if it has none.
        failure: Why it has said nothing.
    """

    members: Mapping[str, Member]
    status: str
    failure: NotYet | None = None


class Exchanges:
    """The calls about a table's members. It keeps no state."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        peers: Peers,
        wall_clock: Callable[[], float],
    ) -> None:
        self._catalog, self._client = catalog, client
        self._peers, self._wall_clock = peers, wall_clock

    async def exchange(self, table: TableDescription, region: str) -> Answer:
        """Give a region all settings of a table, and store what it knows of the members.

        Its other settings come with its own call, because only a router can apply them all.

        Raises:
            NotYet, CatalogUnavailable, WriteConflict: It cannot be done now.
        """
        answer = await self.ask(table, region)
        global_id = replication_of(table).global_id

        async def plan() -> WritePlan[None]:
            found = await self._catalog.fetch_table(table.name)
            if not (found and found.replication and found.replication.global_id == global_id):
                return [], None
            check_migrated(found)
            changed = heard(found, region, answer.members)
            now_ms = int(self._wall_clock() * 1000)
            return member_writes(self._catalog.view, found, changed, now_ms), None

        if heard(table, region, answer.members) is not table:
            await self._catalog.change(plan, ATTEMPTS_MAX)
        return answer

    async def exchange_all(
        self, table: TableDescription, regions: Iterable[str]
    ) -> dict[str, Answer]:
        """Exchange with regions at the same time, and return each one's answer, or why it gave none."""
        calls = {region: self.exchange(table, region) for region in regions}
        outcomes = await asyncio.gather(*calls.values(), return_exceptions=True)
        answers = {}
        for region, outcome in zip(calls, outcomes, strict=True):
            if isinstance(outcome, NotYet):
                answers[region] = Answer({}, "", failure=outcome)
            elif isinstance(outcome, BaseException):
                raise outcome
            else:
                answers[region] = outcome
        return answers

    async def ask(self, table: TableDescription, region: str) -> Answer:
        """Give a region all settings of a table, and return its answer. Raises `NotYet` if it gives none."""
        if not may_exchange(replication_of(table), region):
            raise NotYet(f"the table is not migrated yet, here or in {region}")
        description = msgspec.json.encode(row_item(table))
        request = ExchangeRequest(description=description, **self._peers.caller(region))
        answer = await self._peers.call(region, "Exchange", request, TIMEOUT_S)
        members = msgspec.json.decode(answer.members, type=dict[str, Member])
        return Answer(members, answer.table_status)

    async def prove(self, table: TableDescription, region: str) -> Proof:
        """Return the proof of a replica, which may be this region's. Raises `NotYet` if it gives none."""
        if region != replication_of(table).region:
            return await self._peers.prove(region, table, TIMEOUT_S)
        now_us = int(self._wall_clock() * 1_000_000)
        return await read_proof(self._client, self._catalog.view, table, now_us)
