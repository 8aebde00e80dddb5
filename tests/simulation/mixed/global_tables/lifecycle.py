"""The rules by which a table may appear, open, leave its global table and vanish.

Each change of a table's row is held to the requests and commands that were sent. A table's items only advance
(`history.py`), and a replica hands them over before it goes. So no write is lost but by a restore or an order.
"""

import math
from typing import Any, NamedTuple

from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import epoch_of
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.mixed.global_tables.history import Table, name_of

CREATE_TABLE, DELETE_TABLE = "CreateTable", "DeleteTable"
CREATE, DROP, DISASSOCIATE = "Create", "Delete", "Disassociate"
ABANDON, REMOVE, ACCEPT_LOSS = "abandon-changes", "remove", "accept-loss"
RESTORE, RECOVER = "restore", "recover"
SETBACKS = (RESTORE, RECOVER)
DEPARTURES = (DELETE_TABLE, DROP, DISASSOCIATE, REMOVE, ACCEPT_LOSS)


class Order(NamedTuple):
    """A request or command that was sent to the region `by`, and concerns the region `target`."""

    kind: str
    by: Any
    target: Any
    at: float


def state_of(table):
    """Return the state that a table's row gives to the table itself; None for a regional one."""
    own = table.global_id and members_of(table.row.replication).get(table.region.name)
    return own.state if own else None


class Lifecycle:
    """Judges each new row.

    Attributes:
        orders: All that was not refused. An order to create is taken out when its table appears.
        calm_at: When the regions last agreed on everything.
        epochs: When each epoch first appeared in any region.
    """

    def __init__(self, installation, history, answers):
        self._answers = answers
        self._world, self._now, self._history = installation.world, installation.now, history
        self.orders, self.calm_at, self.epochs = [], 0.0, {}
        self._left_at = {}
        history.on_row = self._changed

    def note(self, kind, by, target=None):
        """Record an order before it is sent, and return it."""
        self.orders.append(order := Order(kind, by, target or by, self._now()))
        if kind not in (CREATE_TABLE, CREATE, RECOVER):
            self._answers.disturb()
        self._world.log("ORDER", kind, "in", by, "for", order.target)
        return order

    def refused(self, order):
        if order in self.orders:
            self.orders.remove(order)

    def sent(self, *kinds, since=0.0, by=None, target=None):
        """Return the orders of these kinds, the oldest first."""
        return [
            each
            for each in self.orders
            if each.kind in kinds and each.at >= since
            if by in (None, each.by) and target in (None, each.target)
        ]

    def against(self, table, *kinds):
        """Return the orders of these kinds that can mean this table, and not only an earlier one in its region."""
        return self.sent(*kinds, since=table.asked_at, target=table.region)

    def steady_peers(self, table):
        """Return the other replicas that serve, and that nothing has given a reason to leave or be unknown."""
        if self.sent(REMOVE, ABANDON, by=table.region, since=self.calm_at):
            return []
        return [
            each
            for each in self._history.replicas(table.global_id)
            if each is not table and each.serves and each.restored_at <= self.calm_at
            if not self.against(each, *DEPARTURES)
            if not self.sent(REMOVE, by=each.region, since=self.calm_at)
        ]

    def _changed(self, region, row):
        history, now = self._history, self._now()
        replication = row and row.replication
        self._log(region, row)
        table = history.tables.get(region) or self._appear(region, row)
        if (row is None or row.status == "DELETING") and table.closed_at > now:
            self._close(table)
        if table.global_id and table.global_id != (replication and replication.global_id):
            self._leave(table)
            table.memberships[table.global_id] = self._left_at[region, table.global_id] = now
        if row is None:
            history.end(region)
            return
        if row.status != "DELETING" and not (replication and replication.awaits_copy):
            self._open(table)
        was_stale, table.row = state_of(table) == State.STALE, row
        if replication:
            table.memberships[table.global_id] = math.inf
            self.epochs.setdefault(epoch_of(replication), now)
        if state_of(table) == State.STALE and not was_stale:
            if not self.sent(*SETBACKS, REMOVE, since=self.calm_at):
                self._world.violate("stale-without-cause", table)
            table.was_stale = True
            took_effect("a replica that was restored from too old a copy became stale")

    def _log(self, region, row):
        shown = [row.table_id, row.status] if row else ["gone"]
        if replication := row and row.replication:
            shown += [replication.global_id[:4], epoch_of(replication).hex()[:4]]
            shown += ["withheld"] * replication.awaits_copy
            shown += [
                f"{name}:{each.replica_id % 10**7}.{each.incarnation}:{each.state.name}"
                for name, each in members_of(replication).items()
            ]
        self._world.log("ROW", region, *shown)

    def _appear(self, region, row):
        asked = self.sent(CREATE if row.replication else CREATE_TABLE, target=region)
        if row.replication and self._may_have_lost(region, row.replication.global_id):
            if not asked:
                took_effect("a restored region made its lost replica again")
            asked_at = 0.0
        elif asked:
            asked_at = asked[0].at
            self.orders.remove(asked[0])
        else:
            self._world.violate("appeared-unasked", region)
        self._history.add(table := Table(region, row, asked_at, self._now()))
        return table

    def _may_have_lost(self, region, global_id):
        """Return whether a restore has taken a region's replica, or its memory of that replica's end."""
        own = self.sent(*SETBACKS, target=region)
        return (
            own
            and own[-1].at >= self._left_at.get((region, global_id), 0.0)
            and self.sent(*SETBACKS, since=self.calm_at)
        )

    def _open(self, table):
        """Judge a row by which clients may use the table."""
        is_new = table.opened_at == math.inf
        if not (is_new or table.is_withheld):
            return
        table.opened_at = self._now()
        if table.is_withheld and self.sent(ACCEPT_LOSS, target=table.region, since=table.made_at):
            took_effect("a replica served after the operator had accepted its loss")
        elif not is_new:
            self._world.violate("stale-serves", table)
        elif table.global_id:
            self._check_filled(table)

    def _check_filled(self, table):
        history = self._history
        sources = [
            each
            for each in history.replicas(table.global_id, table.made_at)
            if each.region is not table.region and each.opened_at < math.inf
        ]
        lacking = [
            name_of(key)
            for key in (sources[0].items if sources else ())
            if not any(
                history.has(table, key, each.held(key, max(table.made_at, each.opened_at)))
                for each in sources
            )
        ]
        if lacking or not sources:
            self._world.violate("opened-unfilled", (table, sources, lacking))
        self._world.stats["replicas filled"] += 1
        if self.sent(*SETBACKS, since=table.made_at):
            took_effect("a replica was filled although a region was restored meanwhile")

    def _close(self, table):
        """Judge the beginning of a deletion."""
        table.closed_at = self._now()
        is_dropped = table.global_id and self.against(table, DROP)
        if table.row.deletion_protection or not (is_dropped or self.against(table, DELETE_TABLE)):
            self._world.violate("vanished-unasked", table)

    def _leave(self, table):
        """Judge the end of a replica, whose table is gone or has become a regional one."""
        is_deleted, orders = table.closed_at < math.inf, self.against(table, *DEPARTURES)
        peers = self.steady_peers(table)
        if not orders:
            if peers:
                self._world.violate("left-unasked", (table, peers))
            return
        if table.is_withheld:
            return  # it has taken no write, or a restore has made it stale
        # A table that stays takes writes up to its last moment, and owes only those before the order.
        since = table.closed_at if is_deleted else orders[0].at
        heirs = [
            each
            for each in self._history.replicas(table.global_id, min(since, orders[0].at))
            if each.region is not table.region
        ]
        owed = {key: table.held(key, math.inf if is_deleted else since) for key in table.items}
        lost = [
            name_of(key)
            for key, held in owed.items()
            if not any(self._history.has(each, key, held) for each in heirs)
        ]
        self._note_departure(table, orders[-1].kind, is_deleted=is_deleted)
        if self.sent(ABANDON, since=orders[0].at):
            if lost and is_deleted:
                took_effect("abandon-changes gave up a write that no other region had")
        elif self.against(table, REMOVE) or table.restored_at > orders[0].at:
            pass  # the others have let it go, and take nothing from it
        elif lost and peers:
            self._world.violate("not-handed-over", (table, lost))
        elif is_deleted:
            self._check_not_last(table, heirs, lost)

    def _check_not_last(self, table, heirs, lost):
        """Check that drops alone have not taken the last table with an item."""
        present = self._history.tables.values()
        has_heir = any(each in present and not each.is_withheld for each in heirs)
        is_excused = self.sent(DELETE_TABLE, *SETBACKS, REMOVE, since=self.calm_at)
        if (lost or not has_heir) and not is_excused:
            self._world.violate("last-replica-dropped", (table, lost))

    def _note_departure(self, table, kind, *, is_deleted):
        self._world.stats[f"replicas that left: {kind}"] += 1
        if kind == DELETE_TABLE and is_deleted:
            took_effect("DeleteTable took a replica out of a global table")
        elif kind == DROP and is_deleted:
            took_effect("a dropped replica was deleted")
        elif kind == DROP and table.row.deletion_protection:
            took_effect("a dropped replica stayed for its deletion protection")
        elif kind == DROP and self.sent(DROP, by=table.region, since=self.calm_at):
            took_effect("a replica stayed after regions had dropped each other")
        elif kind == DISASSOCIATE:
            took_effect("a disassociated replica became a regional table")
        elif kind == REMOVE and not is_deleted:
            took_effect("a region that was removed by force kept its table")
