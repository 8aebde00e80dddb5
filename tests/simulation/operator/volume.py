"""A backup store on a volume that can be unmounted."""

from runtime.objects.store import StoreRefused
from tests.simulation.archives.store import SimStore
from tests.simulation.campaigns.effects import took_effect

UNMOUNTED = ("away", "empty", "empty and read-only")
"""How a store looks without its volume: calls fail, or they reach the folder on which the volume was mounted."""
IN_FLIGHT_S = 0.1
"""A write whose look for the marker ended just before the volume went may reach the mount point. It then fails."""


class Volume(SimStore):
    """`state` is empty while the volume is mounted, and else one of `UNMOUNTED`."""

    def __init__(self, world):
        super().__init__(world)
        self.state = ""
        self.mounted_at = 0.0
        self._unmounted_at = 0.0
        self._volume = self.content

    def unmount(self, state):
        self._world.log("STORE", state)
        self.state, self._unmounted_at = state, self._world.now
        if state == "away":
            self.is_faulty, self._away_until = True, float("inf")
        else:
            self.content = {}

    def mount(self):
        """What was written to the mount point meanwhile is hidden from now on."""
        if self.state:
            self._world.log("STORE mounted")
            self.state, self.is_faulty, self.content = "", False, self._volume
            self.mounted_at = self._world.now

    def is_mounted_since(self, time):
        return not self.state and self.mounted_at <= time

    async def objects(self, prefix, after=""):
        if self.state.startswith("empty"):
            took_effect("a process looked into an empty mount point")
        async for listed in super().objects(prefix, after):
            yield listed

    async def put(self, key, data):
        if self.state.startswith("empty") and self._world.now > self._unmounted_at + IN_FLIGHT_S:
            self._world.note("written-to-mount-point", key)
        if self.state == "empty and read-only":
            raise StoreRefused("permission denied")
        await super().put(key, data)
