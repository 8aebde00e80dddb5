"""A cluster runs with a wrong date, once or twice, and is corrected.

Every time before that gives exactly its items, and so does every time before the first write with a wrong stamp,
up to the correction. Any other time gives exactly its items too, or is refused for the clock.
"""

import gzip
import json
from contextlib import contextmanager
from dataclasses import dataclass
from unittest import mock

from admin.control.splits.split_jobs import leave_split
from catalog.backups.rows import ArchiveRow, row_name
from catalog.backups.times import SPOILED
from runtime.objects.buckets import MemoryBuckets
from runtime.settings.general import CLOCK_JUMP_MAX, DELETION_PAUSE
from tests.simulation.clusters import processes
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.parts import finish
from tests.simulation.scenes.clocks.site import TABLE, shop

HOUR_S = 3600
SHORT_ERROR_S = 100
"""A run can outlast this error, after which its first wrong stamps no longer lie in the future."""


@dataclass(frozen=True)
class Fault:
    """One run with a wrong clock. One that `is_cold` begins and ends with a start of all machines."""

    error_s: int
    is_cold: bool = True
    writes: bool = False
    splits: bool = False
    restarts: bool = False
    run_s: float = 0.0


class Past:
    """A shop, and what its table held at some times, by a right clock."""

    def __init__(self, site):
        self.site = site
        self.states = []
        self.is_demanded = True
        self.exported = site.world.buckets.make("exports").content
        site.call("CreateBackup", TableName=TABLE, BackupName="kept")
        self.note(3)
        self.earliest_s = self.recovery()["EarliestRestorableDateTime"]
        self.note(3)
        # Segments show nothing of an idle time.
        site.wait(3.0)
        self.note(0)

    def note(self, writes):
        self.states.append((self.site.write(writes), set(self.site.written), self.is_demanded))

    def recovery(self):
        described = self.site.call("DescribeContinuousBackups", TableName=TABLE)
        return described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def row(self):
        view = self.site.router.product.catalog.view
        return view.rows(ArchiveRow)[row_name(self.site.id_of(TABLE))]

    def set_clocks(self, error_s, is_cold):
        site = self.site
        for each in site.cluster.processes if is_cold else ():
            site.keep_down(each)
        site.wait(2.0 * is_cold)
        for each in site.cluster.processes:
            each.wall_error_s = error_s
        for each in site.cluster.processes if is_cold else ():
            site.bring_up(each)
        site.wait(3.0)
        site.until(lambda: not site.admin.product.lease.is_held, "no-admin")
        site.wait(3.0)
        believed_s = site.admin.product.clock.read() - site.admin.wall_s()
        assert abs(believed_s - error_s) < 2, "the cluster goes by that clock"

    def suffer(self, fault):
        site, was_demanded = self.site, self.is_demanded
        self.set_clocks(fault.error_s, fault.is_cold)
        site.admin.post(lambda: site.admin.loop.create_task(site.admin.product.reconcile_now()))
        self.is_demanded &= not fault.writes
        self.note(2 * fault.writes)
        if fault.splits:
            self.split()
        if fault.restarts:
            self.set_clocks(fault.error_s, is_cold=True)
        site.wait(fault.run_s)
        self.note(2 * fault.writes)
        self.set_clocks(0, fault.is_cold)
        # After a clock that was ahead, the stamps stay wrong.
        self.is_demanded = was_demanded and fault.error_s < 0
        self.note(0)

    def split(self):
        site = self.site
        catalog, table_id = site.admin.product.catalog, site.id_of(TABLE)
        partitions = list(catalog.view.partitions(table_id))
        assert finish(site.admin, leave_split(catalog, partitions[0], 0, reason="test"), 10.0)
        site.until(lambda: len(catalog.view.partitions(table_id)) == len(partitions), "no-split")

    def export(self, at_s):
        """Return the keys in an export of a time, or the message of the refusal."""
        site = self.site
        arn = site.tables()[TABLE]["TableArn"]
        status, answer = site.attempt(
            "ExportTableToPointInTime", TableArn=arn, S3Bucket="exports", ExportTime=at_s
        )
        if status != 200:
            return str(answer)
        arn = answer["ExportDescription"]["ExportArn"]
        site.until(
            lambda: "COMPLETED" not in str(site.call("DescribeExport", ExportArn=arn)), "no-export"
        )
        folder = f"{arn.rpartition('/')[2]}/data/"
        files = [data for key, data in self.exported.items() if folder in key]
        lines = (line for data in files for line in gzip.decompress(data).splitlines())
        return {json.loads(line)["Item"]["pk"]["S"] for line in lines}

    def check(self):
        site = self.site
        self.note(2)
        for at_s, keys, is_demanded in self.states:
            for read in site.restore, self.export:
                found = read(at_s)
                if found == keys:
                    site.world.stats["times read"] += 1
                elif not isinstance(found, str):
                    site.world.violate("wrong-past", (at_s, keys, found))
                elif is_demanded or SPOILED not in found:
                    site.world.violate("past-refused", (at_s, found))
        shown = self.recovery()
        assert shown["EarliestRestorableDateTime"] == self.earliest_s
        last_s = max(at_s for at_s, _, is_demanded in self.states if is_demanded)
        assert shown["LatestRestorableDateTime"] >= last_s
        assert site.restore() == site.written
        (backup,) = site.call("ListBackups", TableName=TABLE)["BackupSummaries"]
        assert backup["BackupStatus"] == "AVAILABLE"


@contextmanager
def past_of_shop(seed=2, is_tracing=False):
    """Yield a `Past`. Deletions pause as they do by default."""
    with (
        mock.patch.multiple(
            processes,
            DELETION_PAUSE_S=DELETION_PAUSE.default,
            CLOCK_JUMP_S_MAX=CLOCK_JUMP_MAX.default,
        ),
        shop(partitions=2, seed=seed, is_tracing=is_tracing, buckets=MemoryBuckets()) as site,
    ):
        yield Past(site)


def simulate(seed, *, is_tracing=False):
    """Run a seed, and return its world."""
    with past_of_shop(seed, is_tracing) as past:
        rng = past.site.world.rng
        for _ in range(rng.choice((1, 2))):
            error_s = rng.choice((YEAR_S, HOUR_S, -YEAR_S, -HOUR_S))
            writes, splits, restarts = (rng.random() < 0.5 for _ in range(3))
            # A running cluster would refuse a year ahead, and the way back from a year behind.
            is_cold = abs(error_s) == YEAR_S or rng.random() < 0.5
            past.site.world.log("WRONG DATE", error_s, is_cold, writes, splits, restarts)
            past.suffer(Fault(error_s, is_cold, writes, splits, restarts))
        past.check()
    return past.site.world
