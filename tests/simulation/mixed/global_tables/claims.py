"""Holds what the product says of a replica's completeness to what the tables have held."""

from runtime.cluster import proofs
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.world import Process
from tests.simulation.parts import Part

UP_TO_DATE = "up to date"
SERVING = (UP_TO_DATE, "behind", "repairing", "unproven")
BEHIND_S = 1.0
"""By the manual, a replica that is up to date lacks no older change."""
REMEMBERED_S = 600.0
"""No run forgets a younger deletion."""


class Claims(Part):
    """Judges every proof that a process reads, and what the operator's commands print."""

    def __init__(self, installation, history, lifecycle, answers):
        self._installation, self._world = installation, installation.world
        self._history, self._lifecycle, self._answers = history, lifecycle, answers

    def patches(self):
        proof_of = proofs.proof_of

        def judged(row, *rest):
            proof = proof_of(row, *rest)
            table = self._history.tables.get(self._installation.running())
            if table and table.row.table_id == row.table_id:
                self._check_proof(table, row.replication.global_id, proof)
            return proof

        yield proofs, "proof_of", judged

    def _check_proof(self, table, global_id, proof):
        if proof.is_stale:
            return
        is_misled = self._may_be_misled(table, global_id)
        forgotten_at = self._installation.now() - REMEMBERED_S if is_misled else 0.0
        for source in proof.sources:
            region = self._installation.named(source.region)
            times, whole_at = [source.complete_us / 1e6], proof.complete_us / 1e6
            # A stale replica gives none of its unsent writes, so the others become complete without them. It is
            # listed as a source again once it is dropped.
            replicas = self._history.replicas(global_id, whole_at)
            was_stale = any(each.region is region and each.was_stale for each in replicas)
            if not was_stale and (source.is_current or not is_misled):
                times.append(whole_at)
            if source.is_current:
                times.append(self._lifecycle.epochs[proof.epoch])
            for at in filter(None, times):
                self._world.stats["proofs checked"] += 1
                self.check_has("false-proof", table, region, at, global_id, forgotten_at)

    def _may_be_misled(self, table, global_id):
        """Return whether a table may count as complete by the word of copies that are older than a member.

        Such copies prove each other complete without that member, and fill new replicas. The member can have later
        writes, and may have forgotten the deletion of their items. "Up to date" is held to both all the same.
        """
        calm_at = self._lifecycle.calm_at
        replicas = self._history.replicas(global_id, calm_at)
        copies = [each for each in replicas if each.restored_at and each.restored_at >= calm_at]
        return any(
            member.region is not copy.region and member.made_at > copy.copied_at
            for copy in copies
            if table in copies or table.made_at > copy.restored_at
            for member in replicas
        )

    def check_has(self, kind, table, region, at, global_id="", forgotten_at=0.0):
        """Check that a table has all that a region's replica had at a time, unless a restore took it."""
        replicas = self._history.replicas(global_id or table.global_id, at)
        sources = [each for each in replicas if each.region is region]
        if lacking := self._history.lacks(table, sources, at, forgotten_at):
            ago_s = round(self._installation.now() - at, 3)
            self._world.violate(kind, f"{table} lacks {lacking}, which {region} had {ago_s} s ago")

    def read_verdicts(self, region):
        """Run `quorate regions`, and judge it. Return each member's verdict by its region."""
        installation, tables = self._installation, dict(self._history.tables)
        asked_at, sent_at = installation.now(), self._world.now
        shown = region.terminal.quorate("regions", "list", is_logged=False).shown or ()
        verdicts = {
            installation.named(each["region"]): each
            for state in shown
            for each in state["verdicts"]
        }
        for member, verdict in verdicts.items():
            if verdict["state"] != UP_TO_DATE:
                continue
            table = tables.get(member) or self._history.tables.get(member)
            if table is None or table.opened_at > installation.now():
                self._world.violate("not-up-to-date", f"{member} serves nothing")
            took_effect("a replica that was called up to date was held to that")
            at = asked_at - (0 if verdict["has_everything"] else BEHIND_S + installation.spread_s)
            for source in self._lifecycle.steady_peers(table):
                if source.region in verdicts:
                    self.check_has("not-up-to-date", table, source.region, at)
        lag_s = BEHIND_S / (1 - Process.DRIFT)
        times = {
            member: sent_at - (0 if each["has_everything"] else lag_s)
            for member, each in verdicts.items()
            if each["state"] == UP_TO_DATE
        }
        if times:
            self._answers.hold_to(
                times, [it for it in verdicts if verdicts[it]["state"] in SERVING]
            )
        return verdicts
