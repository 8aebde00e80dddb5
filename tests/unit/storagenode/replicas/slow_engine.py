"""An engine whose records can be out of memory, and threads that end when a test says so."""

from proto.wire.messages import Query
from storagenode.engines.engine import DATA, WouldBlock
from tests.support.memory_engine import MemoryCursor, MemoryEngine
from tests.support.partition import World, get, put

READ_S = 0.002


class _Cursor(MemoryCursor):
    def __init__(self, items, touch):
        super().__init__(items)
        self._touch = touch

    def __next__(self):
        pair = super().__next__()
        self._touch(pair[0])
        return pair


class SlowEngine(MemoryEngine):
    """Both the engine and its `ReadThreads`.

    Attributes:
        cold: Keys whose next read waits for the disk.
        blobs: Keys of which the engine can tell that they are cold.
        prefetches: Whether it then asks the disk for them.
        loop_waits: How often the event loop has waited.
        jobs: The work that was given to threads, and has not begun.
    """

    def __init__(self):
        super().__init__()
        self.cold = set()
        self.blobs = set()
        self.prefetches = False
        self.timers = []
        self.loop_waits = 0
        self.jobs = []
        self.time = 0.0
        self._thread_waits = 0
        self._is_in_thread = False

    def _touch(self, key):
        if key in self.cold:
            self.cold.remove(key)
            self.time += READ_S
            self._thread_waits += self._is_in_thread
            self.loop_waits += not self._is_in_thread

    def get(self, key):
        self._touch(key)
        return super().get(key)

    def get_cached(self, key):
        if key in self.blobs and key in self.cold:
            raise WouldBlock((lambda: key not in self.cold) if self.prefetches else None)
        return self.get(key)

    def iterate(self, start, end, *, reverse=False):
        return _Cursor(list(super().iterate(start, end, reverse=reverse)), self._touch)

    def evict(self):
        self.cold = set(self._keys)

    def now(self):
        return self.time

    def blocks_read(self):
        return self._thread_waits if self._is_in_thread else self.loop_waits

    def run(self, lane, work, done):
        self.jobs.append((work, done))

    def call_later(self, delay_s, function):
        self.timers.append((delay_s, function))

    def tick(self):
        """Fire the one timer."""
        ((delay_s, function),), self.timers = self.timers, []
        self.time += delay_s
        function()

    def work(self, at=0):
        """Run one job in its thread; return what the loop does after it."""
        work, done = self.jobs.pop(at)
        self._is_in_thread = True
        work()
        self._is_in_thread = False
        return done

    def finish(self):
        """End all jobs, the newest first."""
        while self.jobs:
            self.work(-1)()


def cold_world(*names, **options):
    """A leader with these items on the disk only. Its first write, get and page have found that out."""
    engine = SlowEngine()
    world = World(engine=engine, read_threads=engine, **options).lead()
    for name in ("y", *names):
        world.written(put(name, n={"N": "0"}))
    engine.cold = {DATA + b"y"}
    world.written(put("y"))
    engine.evict()
    get(world, "y")
    engine.evict()
    world.replica.on_query(world.link, Query(1, 7, b"y", b"z", True))
    world.link.take()
    assert (engine.loop_waits, engine.jobs) == (3, [])
    engine.loop_waits = 0
    return world
