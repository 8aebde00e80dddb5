"""Measures the machine that `quorate doctor --machine` runs on, with the probes of a running storage node."""

from pathlib import Path

from admin.control.diagnosis.examination import Examination, Report
from runtime import system
from runtime.inspection.asking import Process
from runtime.inspection.checkup.disks import DiskProbe
from runtime.inspection.checkup.measurements import Measurements, Question
from runtime.inspection.checkup.stores import delete_probe, list_probes, new_run, write_probe
from runtime.objects.store import ObjectStore
from runtime.process.platform import Platform
from runtime.settings.setting import STORAGE


async def examine_machine(
    platform: Platform, folder: Path, store: ObjectStore | None, timeout_s: float
) -> Examination:
    """Return an examination whose one storage node is this machine, with `folder` as its data directory."""
    report, written = Report(process=Process(STORAGE, "")), None
    if store is not None:
        question = Question(timeout_s, new_run(platform.wall_clock(), platform.random_bytes(8)))
        written = await write_probe(store, question)
        report.listing = await list_probes(store, question)
        report.deletion = await delete_probe(store, question)
    report.measurements = Measurements(
        # The hard limit, because a process raises its own soft one.
        open_files_max=system.open_files_limits()[1],
        disk=await DiskProbe(folder, platform.now).measure(timeout_s),
        store=written,
    )
    return Examination(reports=[report])
