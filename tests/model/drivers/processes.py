"""A cluster of real processes under `quorate up`."""

import re
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.cluster.harness import LocalCluster, http_get
from tests.model.drivers.cluster import WAIT_S, RunningCluster
from tests.model.drivers.setups import Setup
from tests.support import thresholds

_STALE_READS = re.compile(
    r"^quorate_router_(?:index_reads_stale|session_reads_waived)_total (\S+)", re.MULTILINE
)


class ProcessCluster(RunningCluster):
    """Three storage nodes, an admin and a router."""

    units_min = 300  # throttled requests wait in real time

    def __init__(self, stack: ExitStack, setup: Setup) -> None:
        super().__init__(stack)
        self._cluster = cluster = LocalCluster(
            Path(stack.enter_context(TemporaryDirectory())), *self.flags
        )
        cluster.environment = cluster.environment | thresholds.environment(setup.values)
        cluster.start()
        stack.callback(cluster.stop)
        self.connect(
            cluster.http.removeprefix("http://"),
            cluster.grpc,
            cluster.processes("admin")[0]["grpc"],
        )

    def back_off(self, attempt: int) -> None:
        time.sleep(min(0.02 * attempt, 0.2))

    def stale_reads(self) -> int:
        (router,) = self._cluster.processes("router")
        of_indexes, of_tables = _STALE_READS.findall(http_get(router["metrics"], WAIT_S)[1])
        return int(float(of_indexes) + float(of_tables))
