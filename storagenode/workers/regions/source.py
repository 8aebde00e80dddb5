"""The side of a repair that gives: a partition's leader answers a page of another region's `PullRequest`.

It remembers nothing of the puller. A router joins the pages of several partitions (`router.regions.pulls`).
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from catalog.regions import region_number
from datamodel.items.erased_keys import NO_CUT
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto.replication_pb2 import ItemVersion, PullRequest, PullResponse
from proto.wire.feed_messages import TableRules
from proto.wire.link import Link
from proto.wire.messages import Answer, Refused, WrongPartition
from proto.wire.region_messages import NOT_WHOLE, AskRepair, Entry, RepairPage, RepairRule, Repairs
from runtime.cluster.item_versions import TableKeys
from runtime.jobs.scheduler import Turn
from storagenode.engines.engine import Engine
from storagenode.replicas.failures import RequestFailures
from storagenode.replicas.leading.versions import region_of
from storagenode.replicas.replica import Replica
from storagenode.workers.regions.entries import (
    PAGE_BYTES,
    PAGE_ENTRIES,
    digest_of,
    read_page,
)
from storagenode.workers.regions.pace import Pace

NOT_SERVED: Final = "RepairNotServedException"
"""The error for a pull that a partition may not answer; no client ever sees it."""
_UNKNOWN: Final = "the source does not know this replica"


class RepairSource:
    """Answers pulls for the partitions that are led here."""

    def __init__(
        self, engine: Engine, flush: Callable[[], None], pace: Pace, failures: RequestFailures
    ) -> None:
        """Create a node's source; `flush` brings what is applied into the engine."""
        self._engine = engine
        self._flush = flush
        self._pace = pace
        self._failures = failures

    def answer(self, replica: Replica, link: Link, request: AskRepair) -> None:
        """Answer as a strong read does: a deposed leader would vouch for items that are out of date."""

        def confirmed(has_led: bool) -> None:
            self._engine.budget.jobs.ask(partial(self._in_turn, replica, link, request, has_led))

        replica.confirm_leadership(confirmed)

    def _in_turn(
        self, replica: Replica, link: Link, request: AskRepair, has_led: bool, turn: Turn
    ) -> None:
        if not (has_led and replica.status.serves):
            link.send(replica.status.refusal(request.id))
            return
        self._flush()
        try:
            answer = self._answer(replica, request)
        except Exception as error:  # noqa: BLE001  # it must not reach the reads that share the barrier
            answer = self._failures.answer(replica, request, error)
        link.send(answer)
        turn.end()

    def _answer(self, replica: Replica, request: AskRepair) -> Answer:
        began, keys = self._pace.now(), TableKeys(replica.table_id)
        pull = PullRequest.FromString(request.pull)
        if not replica.start <= keys.full(pull.ranges[0].start) < replica.end:
            return WrongPartition(request.id, request.group)
        rule, repairs = replica.feed.repair_rule, replica.feed.repairs
        if rule is None:
            return Refused(request.id, NOT_SERVED, _UNKNOWN)
        if replica.feed.may_be_replaced:
            return Refused(request.id, NOT_SERVED, "the source's keys are being converted")
        if reason := why_not_served(pull, rule, repairs):
            return Refused(request.id, NOT_SERVED, reason)
        if _may_replace_erased(pull, replica.feed.rules):
            return Refused(request.id, NOT_SERVED, "this replica has yet to hear of an erasure")
        response = PullResponse(fresh_us=repairs.fresh_us(rule))
        response.upto = keys.short(self._read(replica, keys, pull, response))
        response.rest_s = max(
            self._pace.after_copying(response.versions),
            self._pace.after_reading(began, pull.is_scheduled),
        )
        return RepairPage(request.id, response.SerializeToString())

    def _read(
        self, replica: Replica, keys: TableKeys, pull: PullRequest, response: PullResponse
    ) -> bytes:
        """Add about one page's findings to the response. Return the keyspace key up to which it answers."""
        region = region_of(replica.feed)
        upto = b""
        entries = read_bytes = sent_bytes = 0
        for asked in pull.ranges:
            start, end = keys.full(asked.start), keys.full_end(asked.end)
            if start >= replica.end or entries >= PAGE_ENTRIES or read_bytes >= PAGE_BYTES:
                break
            page = read_page(self._engine, start, min(end, replica.end), region, PAGE_ENTRIES)
            entries += len(page.entries)
            read_bytes += page.size_bytes
            if asked.digest:
                # A range that takes more than one page, or lies in two partitions, is left to the list of its keys.
                digest = digest_of(page.entries, pull.deletions_after_us)
                response.differs.append(page.upto < end or digest != asked.digest)
                upto = end
            else:
                for version in _newer(page.entries, asked, pull.deletions_after_us):
                    if sent_bytes and sent_bytes >= pull.bytes_max:
                        return keys.full(version.key)
                    response.versions.append(version)
                    sent_bytes += version.ByteSize()
                upto = page.upto
            if page.upto < end:
                break
        return upto


def _may_replace_erased(pull: PullRequest, rules: TableRules | None) -> bool:
    """Whether the puller may have erased items without knowing it. Its stream would show them as old images."""
    unaware = region_number(pull.region), NO_CUT
    is_unaware = rules is not None and any(unaware in each.cuts for each in rules.erasures)
    return is_unaware and any(each.known for each in pull.ranges)


def why_not_served(pull: PullRequest, rule: RepairRule, repairs: Repairs) -> str:
    """Return, for the puller's operator, why a partition may not answer a pull; empty if it may."""
    # A partition whose rules name the puller sends it all later changes, so nothing falls between the two ways.
    peers = {(each.region, each.replica_id) for each in rule.peers}
    if rule.replica_id != pull.source_id or (pull.region, pull.replica_id) not in peers:
        return _UNKNOWN
    if repairs.awaits_items:
        return NOT_WHOLE  # the puller would take its empty range for the table's
    # A restored side has an old horizon too, so the later one of the two counts.
    horizon_us = max(rule.horizon_us, pull.horizon_us)
    if repairs.fresh_us(rule) < horizon_us:
        return "the source is stale"
    if pull.fresh_us < horizon_us:
        return "this replica is stale"
    # The horizon must travel with the items: it stands for the deletions that this side can no longer give.
    if pull.horizon_us < rule.horizon_us:
        return "this replica has yet to hear of the source's horizon"
    if pull.epoch not in (b"", rule.epoch):
        return "the source knows other members, or other requests for repairs"
    return ""


def _newer(
    entries: list[Entry], asked: PullRequest.Range, deletions_after_us: int
) -> Iterator[ItemVersion]:
    """Yield the entries that the puller lacks, except deletions that it may have forgotten."""
    known = {each.key: (each.timestamp, each.region) for each in asked.known}
    for full_key, version, body in entries:
        key, (timestamp, region) = full_key[KEYSPACE_SIZE:], version
        if key in known and version <= known[key]:
            continue
        if key in known or body is not None or timestamp > deletions_after_us:
            yield ItemVersion(
                key=key, body=body, timestamp=timestamp, region=region, is_deleted=body is None
            )
