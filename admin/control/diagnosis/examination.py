"""Gathers what every process measures for `quorate doctor`. An admin does that or, without one, the command."""

from collections.abc import Sequence
from typing import Final, TypeVar

from msgspec import DecodeError, Struct, json

from admin.control.diagnosis.catalog_facts import CatalogFacts
from runtime.inspection.asking import ClockReading, Inspection, NoAnswer, Process, read_clock
from runtime.inspection.checkup.disks import SYNCING_S
from runtime.inspection.checkup.measurements import (
    DELETE_PROBES,
    LIST_PROBES,
    MEASURE,
    Measurements,
    Question,
    StoreTrial,
)
from runtime.inspection.checkup.stores import new_run
from runtime.settings.setting import ROUTER, STORAGE

T = TypeVar("T")

PEERS_MAX: Final = 4
"""Maximum number of nodes to which one node times round trips. A large cluster has too many pairs for all."""
ANSWERING_S: Final = SYNCING_S + 1.0
"""How much longer than its probes a process may take, so that it can say which of them ran out of time."""


class Report(Struct, kw_only=True):
    """All that is known of one process.

    Attributes:
        process: The process.
        error: Why there are no `measurements`.
        clock: Its clock, as the asker has read it.
        measurements: What it has measured.
        listing: Its listing of the store's probes; None if it was not asked, or did not answer.
        deletion: Its deletion of its own probe; likewise.
    """

    process: Process
    error: str = ""
    clock: ClockReading | None = None
    measurements: Measurements | None = None
    listing: StoreTrial | None = None
    deletion: StoreTrial | None = None


class Examination(Struct, kw_only=True):
    """The facts that `quorate doctor` judges. An admin sends them as JSON, so fields are only ever added.

    Attributes:
        cluster_id: Empty if no node knows it.
        reports: Of each process. Its place in this list is its `Question.number`.
        catalog: None if no admin has gathered this, or if the catalog has not answered.
        is_catalog_silent: Whether an admin has asked the catalog in vain.
    """

    cluster_id: str = ""
    reports: list[Report]
    catalog: CatalogFacts | None = None
    is_catalog_silent: bool = False


async def examine_processes(inspection: Inspection, marker: str = "") -> Examination:
    """Ask every process, in steps. One that misses the first step is not waited for again.

    Each looks for `marker` in its backup store, and tries no store that lacks it.
    """
    platform, timeout_s = inspection.platform, inspection.timeout_s
    reports = {process: Report(process=process) for process in inspection.processes}
    numbers = {process: number for number, process in enumerate(reports)}
    run = new_run(platform.wall_clock(), platform.random_bytes(8))

    async def ask(process: Process, topic: str, kind: type[T], peers: Sequence[str] = ()) -> T:
        question = json.encode(Question(timeout_s, run, numbers[process], tuple(peers), marker))
        answer = await inspection.ask(process, topic, question, timeout_s + ANSWERING_S)
        try:
            return json.decode(answer, type=kind)
        except DecodeError:
            raise NoAnswer("its answer cannot be read") from None

    async def ask_clock(process: Process) -> None:
        reports[process].clock = await read_clock(lambda t: inspection.ask(process, t), platform)

    async def measure(process: Process) -> None:
        if reports[process].clock is not None:
            peers = [peer.address for peer in peers_to_time(process, answering)]
            reports[process].measurements = await ask(process, MEASURE, Measurements, peers)

    def writing_of(process: Process) -> StoreTrial | None:
        measurements = reports[process].measurements
        return None if measurements is None else measurements.store

    async def list_probes(process: Process) -> None:
        if (writing := writing_of(process)) is not None and not writing.error:
            reports[process].listing = await ask(process, LIST_PROBES, StoreTrial)

    async def delete_probe(process: Process) -> None:
        # Also after a write that failed: it may have taken effect.
        writing = writing_of(process)
        if writing is not None and not writing.is_other and process.role != ROUTER:
            reports[process].deletion = await ask(process, DELETE_PROBES, StoreTrial)

    # Clocks come first and alone, because the probes would lengthen their round trips.
    for step in (ask_clock, measure):
        answering = [p for p in reports if p.role == STORAGE and reports[p].clock is not None]
        for process, outcome in await inspection.for_each(step):
            if isinstance(outcome, NoAnswer):
                reports[process].error = str(outcome)
    await inspection.for_each(list_probes)
    await inspection.for_each(delete_probe)
    return Examination(cluster_id=inspection.cluster_id, reports=list(reports.values()))


def peers_to_time(process: Process, nodes: Sequence[Process]) -> list[Process]:
    """Choose the nodes to which a process times round trips: the next ones in a ring, of every zone first. Pure."""
    if process not in nodes:
        return []
    place = nodes.index(process)
    others = [*nodes[place + 1 :], *nodes[:place]]
    first_of_zones = {node.az: node for node in reversed(others) if node.az != process.az}
    return list(dict.fromkeys([*first_of_zones.values(), *others]))[:PEERS_MAX]
