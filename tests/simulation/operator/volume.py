"""A backup store on a volume that can be unmounted."""

from runtime.objects.store import StoreRefused
from tests.simulation.archives.store import SimStore
from tests.simulation.campaigns.effects import took_effect

UNMOUNTED = ("away", "empty", "empty and read-only")
"""How a store looks without its volume: calls fail, or they reach the folder on which the volume was mounted."""


class Volume(SimStore):
    """`state` is empty while the volume is mounted, and else one of `UNMOUNTED`."""

    def __init__(self, world):
        super().__init__(world)
        self.state = ""
        self.mounted_at = 0.0
        self.has_hidden_writes = False
        self._volume = self.content

    def unmount(self, state):
        self._world.log("STORE", state)
        self.state = state
        if state == "away":
            self.is_faulty, self._away_until = True, float("inf")
        else:
            self.content = {}

    def mount(self):
        """What was written to the mount point meanwhile is hidden from now on."""
        if self.state:
            self._world.log("STORE mounted")
            if self.state == "empty" and self.content:
                took_effect("a volume hid what was written to its mount point")
            self.has_hidden_writes |= self.state == "empty"
            self.state, self.is_faulty, self.content = "", False, self._volume
            self.mounted_at = self._world.now

    def is_mounted_since(self, time):
        return not self.state and self.mounted_at <= time

    async def put(self, key, data):
        if self.state == "empty and read-only":
            took_effect("a read-only mount point refused a write")
            raise StoreRefused("permission denied")
        await super().put(key, data)
