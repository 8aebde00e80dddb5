"""How a process asks a storage node with `features.CLUSTER_TIME` for the time (`runtime.clocks`)."""

import msgspec


class Clocks(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A process's wall clock, and the cluster's time if it knows that, both in Unix seconds."""

    own_s: float
    cluster_s: float | None


class AskTime(msgspec.Struct, array_like=True, tag=110, gc=False, frozen=True):
    """Asks for the time. `sent_at` is on the asker's monotonic clock, and `clocks` are the asker's."""

    sent_at: float
    clocks: Clocks


class Time(msgspec.Struct, array_like=True, tag=111, gc=False, frozen=True):
    """The answer to `AskTime`, whose `sent_at` it repeats."""

    sent_at: float
    clocks: Clocks
