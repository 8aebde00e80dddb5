"""The questions of `quorate doctor` to a process, and their answers. Both travel as JSON.

Processes of two releases read each other's, so a field is only ever added, with a default.
"""

from typing import Final

from msgspec import Struct

MEASURE: Final = "measure"
"""The topic that takes a `Question` and gives `Measurements`."""
LIST_PROBES: Final = "list-probes"
"""The topic that takes a `Question` and gives a `StoreTrial`, with the objects that `MEASURE` has written."""
DELETE_PROBES: Final = "delete-probes"
"""The topic that takes a `Question`, deletes the process's object, and gives a `StoreTrial`."""


class Question(Struct, frozen=True):
    """What a process is to measure.

    Attributes:
        timeout_s: How long each probe may take. They run side by side.
        run: Unix seconds and a random text, which the objects of one run have in their keys.
        number: The process's number in that run.
        peers: Link addresses of the storage nodes to which it times round trips.
        marker: The key by which the cluster knows its backup store; empty if that is not known.
    """

    timeout_s: float
    run: str
    number: int = 0
    peers: tuple[str, ...] = ()
    marker: str = ""


class Disk(Struct, frozen=True):
    """The disk of a data directory.

    Attributes:
        file_system: Its type, such as `ext4`; empty where the system does not tell.
        size_bytes: Its size; 0 if that is not known.
        free_bytes: What this user may still write.
        syncs_s: How long each sync of the probe took.
        error: Why the probe could not write or sync.
        is_stuck: Whether the probe has not ended in time. Nothing else is known then.
    """

    file_system: str = ""
    size_bytes: int = 0
    free_bytes: int = 0
    syncs_s: tuple[float, ...] = ()
    error: str = ""
    is_stuck: bool = False


class Certificate(Struct, frozen=True):
    """A certificate that a process uses, for `cluster`, `endpoint` or `region`: its `own`, or its `authority`."""

    use: str
    which: str
    remaining_s: float
    lifetime_s: float


class RoundTrip(Struct, frozen=True):
    """The shortest round trip to the storage node at an address; None if that gave no answer."""

    address: str
    seconds: float | None


class StoreTrial(Struct, frozen=True):
    """One use of the backup store.

    Attributes:
        error: Why it failed, in the store's words; empty if it did not.
        numbers: The processes whose objects of this run were written, or were seen in a listing.
        is_other: Whether the store lacks the cluster's marker, so that it was not tried.
    """

    error: str = ""
    numbers: tuple[int, ...] = ()
    is_other: bool = False


class Measurements(Struct, frozen=True, kw_only=True):
    """What one process says about itself and its machine.

    Attributes:
        machine: The same for all processes under one running kernel; empty where the system does not tell.
        open_files: How many it has open; None where the system does not tell.
        open_files_max: Its limit; None if there is none.
        disk: None unless it has a data directory.
        round_trips: To the peers of the question.
        round_trip_ms: Its `--round-trip-ms`.
        certificates: Those that it uses now.
        unusable_certificates: The uses whose files have changed and cannot be loaded.
        plain_uses: The uses that have a certificate, but also accept connections without TLS.
        store: The writing and reading of its object; None if it has no backup store.
        auth_mode: Whether it checks callers; empty for a storage node.
        is_insecure: Whether it has `--insecure`.
        skips_syncs: Whether it has `--no-fsync`.
        runs_code_itself: Whether it runs the zip files of functions without a function runner.
    """

    machine: str = ""
    open_files: int | None = None
    open_files_max: int | None = None
    disk: Disk | None = None
    round_trips: tuple[RoundTrip, ...] = ()
    round_trip_ms: int = 0
    certificates: tuple[Certificate, ...] = ()
    unusable_certificates: tuple[str, ...] = ()
    plain_uses: tuple[str, ...] = ()
    store: StoreTrial | None = None
    auth_mode: str = ""
    is_insecure: bool = False
    skips_syncs: bool = False
    runs_code_itself: bool = False
