"""Decides what `quorate recover` does, from a survey. Pure.

A group is *lost* if half of its voters or more are on disks that do not answer, unless the two staying voters of a
joint configuration are left. Its most advanced sound replica, the *survivor*, goes on alone. A survivor may have
missed splits, and so may the catalog. But a partition never changes its first key, so each one reaches at most to
where the next one begins, and what none covers has no copy.

A lost group with only damaged copies stays as it is, since most of its items may still be on the disk. Once these
copies are *discarded*, it is a group without a copy. Those of an index always are, because its table has the items.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise

from admin.control.tables.partition_owners import PartitionOwners
from catalog.job_kinds import DELETE_TABLE
from catalog.rows import CATALOG_GROUP, NEXT_TABLE_ID, PartitionRow
from cli.recovery.survey import CannotRecover, Copy, Survey
from datamodel.items.key_encoding import index_of_key
from proto.wire.feed_messages import EMPTIED
from runtime.cluster.catalog_view import CatalogView


@dataclass(frozen=True, slots=True)
class Kept:
    """A partition that goes on from a copy, and the key before which it ends from now on."""

    copy: Copy
    end: bytes


@dataclass(frozen=True, slots=True)
class Hole:
    """A part of a catalog row's range of which no copy is left."""

    row: PartitionRow
    start: bytes
    end: bytes


@dataclass(slots=True)
class Plan:
    """What `quorate recover` does.

    Attributes:
        given_up: Node ids of the silent disks that lost groups have members on.
        survivors: The lost groups that go on, by group.
        intact: With a lost catalog, the groups that have a majority. Their rows follow what they report.
        vanished: The rows of groups without any copy. A survivor covers their keys, or they are holes.
        holes: The ranges that begin again empty.
        forgotten: A copy of each group of a table or index that the catalog does not know.
        last_copies: Those of them whose items may be nowhere else. Their deletion needs consent.
        damaged: A copy of each lost group that has only damaged ones. These are left as they are.
        discarded: The lost groups that have only damaged copies, and give those up; and emptied ones.
        closed: The replicas of lost groups that do not go on.
        partial: The open transactions that may be left done in part, by id, each with the keyspace keys that are
            known of it.
    """

    given_up: set[str] = field(default_factory=set)
    survivors: dict[int, Kept] = field(default_factory=dict)
    intact: dict[int, Kept] = field(default_factory=dict)
    vanished: list[PartitionRow] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)
    forgotten: list[Copy] = field(default_factory=list)
    last_copies: list[Copy] = field(default_factory=list)
    damaged: list[Copy] = field(default_factory=list)
    discarded: set[int] = field(default_factory=set)
    closed: list[Copy] = field(default_factory=list)
    partial: dict[bytes, set[bytes]] = field(default_factory=dict)

    @property
    def has_lost_catalog(self) -> bool:
        """Whether the catalog's own group is lost."""
        return CATALOG_GROUP in self.survivors

    @property
    def has_work(self) -> bool:
        """Whether the plan changes anything."""
        return bool(self.survivors or self.vanished or self.closed)


def plan_recovery(
    survey: Survey, known_lost: Collection[int] = (), may_discard: Collection[int] = ()
) -> Plan:
    """Return the plan. The groups `known_lost` count as lost, whatever members they report by now.

    The groups `may_discard` begin again empty if they are lost, and have only damaged copies.

    Raises:
        CannotRecover: No usable copy of the catalog is left, or a disk that would be given up still runs.
    """
    catalog = survey.best_copy(CATALOG_GROUP)
    if catalog is None:
        raise CannotRecover(
            "no sound copy of the catalog is on the disks that answer. Start a node that has one, or restore"
            " a cluster backup into a new cluster (`quorate restore`)"
        )
    plan = Plan()
    silent = _silent_members(survey, known_lost)
    plan.given_up = {node_id for node_ids in silent.values() for node_id in node_ids}
    _check_unreached(survey, plan.given_up - survey.given_up)
    if CATALOG_GROUP in silent:
        plan.survivors[CATALOG_GROUP] = Kept(catalog, catalog.held.partition.end)
    for group in silent:
        if (copies := survey.copies(group)) and survey.best_copy(group) is None:
            is_index = bool(index_of_key(copies[0].held.partition.start))
            # One that a lost catalog does not know is forgotten instead, so that the plan names it.
            is_known = not plan.has_lost_catalog or _row_around(survey.catalog, copies[0])
            if is_index or (group in may_discard and is_known):
                plan.discarded.add(group)
    if plan.has_lost_catalog:
        plan.discarded.update(_emptied_groups(survey))
    ranges = _sort_groups(survey, plan, silent)
    plan.last_copies = [each for each in plan.forgotten if _may_be_last(survey.catalog, each)]
    for row in _changed_rows(survey.catalog, plan):
        plan.holes += _holes(row, ranges.get((row.table_id, row.index), []))
    stay = {copy.held.partition.group for copy in plan.damaged}
    for group in sorted({*silent, *(row.group for row in plan.vanished)} - stay):
        kept = plan.survivors.get(group)
        others = survey.replicas.get(group, ())
        plan.closed += [copy for copy in others if kept is None or copy is not kept.copy]
    plan.partial = _partial_transactions(survey, plan)
    _assert_keeps_survivors(plan)
    return plan


def _may_be_last(view: CatalogView, copy: Copy) -> bool:
    """Return whether a forgotten group may have items that are nowhere else, and that nobody has deleted.

    Its count of items proves nothing, since its log may have more.
    """
    partition = copy.held.partition
    if index_of_key(partition.start) or copy.held.fence == EMPTIED:
        return False
    table = view.tables_by_id.get(partition.table_id)
    if table is not None:
        return table.status != "DELETING"
    # A table is entered in the write that takes its id. So one with an id that is taken has been deleted.
    counter = view.settings.get(NEXT_TABLE_ID)
    return counter is None or partition.table_id >= int(counter.values["value"])


def _emptied_groups(survey: Survey) -> Iterator[int]:
    """Yield the groups that a key conversion has emptied, and on which the catalog would serve their table."""
    tables = survey.catalog.tables_by_id
    for group, copies in survey.replicas.items():
        for held in (each.held for each in copies if each.held.fence == EMPTIED):
            table = tables.get(held.partition.table_id)
            if table is not None and table.serves_items:
                copy = tables.get(table.converts_to)
                if copy is None or not copy.is_opened:
                    yield group


def _partial_transactions(survey: Survey, plan: Plan) -> dict[bytes, set[bytes]]:
    """Return the transactions whose intents and decisions may not fit together any more, with their keys.

    A decision is carried out only where its intents are left. Intents without a decision are cancelled, although
    the decision may have been lost, or forgotten after a commit that was lost.
    """
    lost = [(hole.start, hole.end) for hole in plan.holes]
    lost += [(row.start, row.end) for row in plan.vanished]
    for copy in (*(kept.copy for kept in plan.survivors.values()), *plan.damaged, *plan.forgotten):
        if copy.held.partition.group != CATALOG_GROUP:
            lost.append((copy.held.partition.start, copy.held.partition.end))
    keys: dict[bytes, set[bytes]] = {}
    intents: dict[bytes, set[bytes]] = {}
    decided: dict[bytes, set[bytes]] = {}
    for node_id, report in survey.disks.items():
        for each in report.transactions:
            best, kept = survey.best_copy(each.group), plan.survivors.get(each.group)
            if best is None or best.node_id != node_id:
                continue
            keys.setdefault(each.id, set()).update(each.keys, [each.anchor])
            if best in plan.forgotten:
                continue
            # A survivor that has missed a split drops what it has of the child.
            end = best.held.partition.end if kept is None else kept.end
            if not each.is_decision:
                intents.setdefault(each.id, set()).update(key for key in each.keys if key < end)
            elif each.anchor < end:
                decided[each.id] = set(each.keys)
    partial = {}
    for id_, known in sorted(keys.items()):
        suspect = decided[id_] - intents.get(id_, set()) if id_ in decided else known
        if any(start <= key < end for key in suspect for start, end in lost):
            partial[id_] = known
    return partial


def _assert_keeps_survivors(plan: Plan) -> None:
    """Assert that a plan destroys no copy that it relies on. What it gives up or closes is gone for good."""
    assert plan.survivors.keys().isdisjoint(plan.intact), "a group is either lost or intact"
    for kept in plan.survivors.values():
        assert kept.copy.node_id not in plan.given_up, "a survivor is on a disk that stays"
        assert not kept.copy.held.fault, "a survivor is undamaged"
    for copy in plan.closed:
        survivor = plan.survivors.get(copy.held.partition.group)
        assert survivor is None or survivor.copy is not copy, "a survivor is not closed"


def _silent_members(survey: Survey, known_lost: Collection[int]) -> dict[int, set[str]]:
    """Return, for each lost group, the node ids of its members that do not answer."""
    closed = {
        (node_id, each.group): each.replica_id
        for node_id, report in survey.disks.items()
        for each in report.closed
    }
    lost = {}
    for group in sorted({*survey.replicas, *(row.group for row in survey.catalog.groups())}):
        row, copies = survey.catalog.group(group), survey.copies(group)
        voters = listed = {} if row is None else {r.node_id: r.replica_id for r in row.replicas}
        if copies:
            members = copies[0].held.partition.replicas
            voters = {m.node_id: m.replica_id for m in members if not m.is_learner}
        silent = voters.keys() - survey.disks.keys()
        # A voter whose replica was closed will never vote again either, although its disk answers.
        gone = silent | {n for n, number in voters.items() if number <= closed.get((n, group), 0)}
        has_quorum = 2 * len(gone) < len(voters)
        if copies and (joint := copies[0].held.joint):
            has_quorum |= all(voters[node_id] in joint for node_id in gone)
        if (silent and not has_quorum) or (copies and group in known_lost):
            lost[group] = silent | (listed.keys() - survey.disks.keys())
    return lost


def _check_unreached(survey: Survey, node_ids: Collection[str]) -> None:
    """Raise `CannotRecover` if a disk that would be given up is only unreachable from here, and still runs."""
    for node_id, report in survey.disks.items():
        for peer in report.peers:
            if peer.is_reachable and peer.node_id in node_ids:
                raise CannotRecover(
                    f"{peer.node_id} does not answer here, but {node_id} reaches it at {peer.address}."
                    " Stop it, or run the command where it can be reached"
                )


_Range = tuple[bytes, bytes]
_Keyspace = tuple[int, int]
"""A table's id, and the number of one of its global indexes or 0."""


def _sort_groups(
    survey: Survey, plan: Plan, lost: Collection[int]
) -> dict[_Keyspace, list[_Range]]:
    """Enter each group but the catalog's into the plan; return the ranges that have a partition afterwards."""
    view, owners = survey.catalog, PartitionOwners(survey.catalog)
    ranges: dict[_Keyspace, list[_Range]] = {}
    unchanged: set[int] = set()
    deleted = {job.table_id for job in view.jobs.values() if DELETE_TABLE.matches(job)}
    deleted -= view.tables_by_id.keys()
    for row in view.groups():
        if row.table_id in deleted and survey.best_copy(row.group) is None:
            # It was kept only for its decisions, which no copy can tell any more.
            plan.vanished.append(row)
            unchanged.add(row.group)
            continue
        is_suspect = plan.has_lost_catalog or row.group in lost
        if is_suspect and survey.copies(row.group) and row.group not in plan.discarded:
            continue
        if is_suspect and owners.is_in_service(row):
            plan.vanished.append(row)
        else:  # (the job that creates or deletes a partition copes with lost disks)
            unchanged.add(row.group)
            ranges.setdefault((row.table_id, row.index), []).append((row.start, row.end))
    copies: dict[_Keyspace, list[Copy]] = {}
    for group in sorted(survey.replicas.keys() - unchanged - plan.discarded - {CATALOG_GROUP}):
        copy = survey.best_copy(group) or next(iter(survey.copies(group)), None)
        if copy is None:
            continue
        around = _row_around(view, copy)
        if around is not None and around.group not in unchanged:
            copies.setdefault((around.table_id, around.index), []).append(copy)
        elif plan.has_lost_catalog:
            plan.forgotten.append(copy)
    for keyspace, found in copies.items():
        taken = ranges.setdefault(keyspace, [])
        starts = sorted({*(s for s, _ in taken), *(copy.held.partition.start for copy in found)})
        following = dict(pairwise(starts))
        for copy in _one_for_each_start(view, found):
            partition = copy.held.partition
            kept = Kept(copy, min(partition.end, following.get(partition.start, partition.end)))
            taken.append((partition.start, kept.end))
            if partition.group not in lost:
                plan.intact[partition.group] = kept
            elif copy.held.fault:
                plan.damaged.append(copy)
            else:
                plan.survivors[partition.group] = kept
    return ranges


def _row_around(view: CatalogView, copy: Copy) -> PartitionRow | None:
    """Return the row of a copy's group or, for a child that the catalog does not know, of its ancestor."""
    partition = copy.held.partition
    rows = view.partitions(partition.table_id, index_of_key(partition.start))
    return view.group(partition.group) or rows.find(partition.start)


def _one_for_each_start(view: CatalogView, copies: Iterable[Copy]) -> list[Copy]:
    """Keep one of the groups with the same first key: the catalog's, or else the latest."""

    def rank(copy: Copy) -> tuple[bool, int]:
        return view.group(copy.held.partition.group) is not None, copy.held.partition.group

    return list({copy.held.partition.start: copy for copy in sorted(copies, key=rank)}.values())


def _changed_rows(view: CatalogView, plan: Plan) -> Iterator[PartitionRow]:
    """Yield the rows of which a part may have no partition afterwards."""
    yield from plan.vanished
    for group, kept in sorted((plan.survivors | plan.intact).items()):
        row = view.group(group)
        if row is not None and kept.end < row.end:
            yield row


def _holes(row: PartitionRow, taken: Iterable[_Range]) -> Iterator[Hole]:
    """Yield the parts of a row's range that lie in none of the ranges `taken`."""
    at = row.start
    for start, end in sorted(each for each in taken if each[0] < row.end and each[1] > row.start):
        if start > at:
            yield Hole(row, at, start)
        at = max(at, end)
    if at < row.end:
        yield Hole(row, at, row.end)
