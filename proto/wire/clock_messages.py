"""How a process asks a storage node for the time (`runtime.clocks`)."""

import msgspec


class Clocks(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A process's wall clock, and the cluster's time if it knows that, both in Unix seconds."""

    own_s: float
    cluster_s: float | None


class Pause(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """For how many more seconds a storage node pauses deletions, by reason (`runtime.clocks.deletion_pause`)."""

    untrusted_s: float
    held_s: float


class AskTime(msgspec.Struct, array_like=True, tag=110, gc=False, frozen=True):
    """Asks for the time. `sent_at` is on the asker's monotonic clock, and `clocks` are the asker's.

    With `holds_deletions`, the node also begins a hold on deletions.
    """

    sent_at: float
    clocks: Clocks
    holds_deletions: bool = False


class Time(msgspec.Struct, array_like=True, tag=111, gc=False, frozen=True):
    """The answer to `AskTime`, whose `sent_at` it repeats."""

    sent_at: float
    clocks: Clocks
    pause: Pause | None = None
