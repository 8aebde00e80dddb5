"""One of the four clusters as its operator has it: encrypted under master keys of its own, with a terminal."""

from dataclasses import replace

from runtime.access.secret_cipher import MasterKey
from tests.simulation.groups.recovery.operator import Operator as RecoverCommand
from tests.simulation.operator.terminal import Terminal
from tests.simulation.strong.installation import A


class Operated:
    """A cluster of `regions`, before time first passes.

    Attributes:
        key_file: The master keys that its processes read.
        down: The storage node that is switched off, and since when; None if all run.
        lost_at: When it has last lost disks.
        plan_text: What its last `quorate recover` has printed.
    """

    def __init__(self, regions, cluster, name):
        self.regions, self.world, self.cluster, self.name = regions, regions.world, cluster, name
        self.down, self.lost_at, self._keys_made = None, 0.0, 0
        self.key_file, self.plan_text = [self._new_master_key()], ""
        for node in cluster.nodes:
            node.encrypts, node.master_keys = True, self.key_file.copy
            node.send_at_once()
        for process in (*cluster.routers, *cluster.admins):
            access = replace(process.options.access, master_keys=self.key_file.copy)
            process.options = replace(process.options, access=access)
        for admin in cluster.admins:
            admin.options = replace(admin.options, on_demand_partitions=2)
        terminal = Terminal(cluster)
        regions.network.place([terminal], regions.network.regions[cluster.admins[0].name])
        self.quorate = terminal.quorate

    def await_admin(self):
        self.regions.wait(lambda: self.quorate("backups", is_logged=False).errors, "no-admin")

    # --- keys ---

    def _new_master_key(self):
        self._keys_made += 1
        return MasterKey.from_text(f"master key {self._keys_made} of {self.name}")

    def rotate_master_key(self):
        self.key_file.append(self._new_master_key())
        self.quorate("auth", "rotate-master-key", patience_s=self.world.rng.choice((0, 4, 8)))

    def destroy_what_can_go(self):
        """Destroy every master key that `quorate encryption` says can be removed."""
        if len(self.key_file) > 1:
            shown = self.quorate("encryption", is_logged=False).shown or {}
            removable = {key["id"] for key in shown.get("keys", ()) if key["can_be_removed"]}
            for key in [each for each in self.key_file if each.key_id in removable]:
                self.world.log("DESTROYED master key", key.key_id, "of", self.name)
                self.world.stats["master keys destroyed"] += 1
                self.key_file.remove(key)

    def unfinished(self):
        """Return what `quorate encryption` still waits for."""
        shown = self.quorate("encryption", is_logged=False).shown
        if shown is None:
            return "the admin does not answer"
        return str(shown["work"] or shown["troubles"] or "")

    # --- disks ---

    def restart_all(self):
        for process in self.cluster.processes:
            process.end(machine=False)
            process.restart()

    def lose_all_disks(self):
        """Start all processes on empty disks, which makes a new cluster with the old addresses and keys."""
        for process in self.cluster.processes:
            process.end(machine=True)
        for node in self.cluster.nodes:
            node.machine.wipe()
        self.lost_at = self.world.now
        self.regions.run(1.0)
        self.restart_all()
        self.await_admin()
        self.regions.wait(lambda: not self.cluster.view.nodes, "no-node")

    def await_all_copies(self):
        result = self.quorate("wait", "--timeout", "90", patience_s=200)
        if result.code:
            self.world.violate("not-repaired", str(result))

    def switch_a_node_off(self):
        """Keep a node down until `recover`, so that it misses all that happens meanwhile."""
        self.await_all_copies()
        self.down = self.world.rng.choice(self.cluster.nodes), self.world.now
        self._keep_down(self.down[0])

    def recover(self, *, without_regions=(), losses=None):
        """Lose all disks but that of the node that is switched off, run `quorate recover`, and return its plans."""
        (survivor, _), self.down = self.down, None
        lost = [node for node in self.cluster.nodes if node is not survivor]
        command = RecoverCommand(self.cluster)
        self.regions.network.place([command], A)
        command.without_regions = without_regions
        # The view has the disks that were replaced earlier, but is empty while its process is down.
        command.lost = {*self.cluster.view.nodes, *(node.node_id for node in lost)} - {
            survivor.node_id
        }
        for node in lost:
            self._keep_down(node)
            node.machine.wipe()
        self.lost_at = self.world.now
        self._bring_up(survivor)
        self.regions.run(1.0)
        if losses is not None:
            losses.read_disks([survivor])
        command.recover()
        self.plan_text = "\n".join(command.lines)
        for node in lost:
            self._bring_up(node)
        self.await_all_copies()
        return command.shown

    @staticmethod
    def _keep_down(node):
        node.is_removed = True
        node.end(machine=True)

    @staticmethod
    def _bring_up(node):
        node.is_removed = False
        node.restart()
