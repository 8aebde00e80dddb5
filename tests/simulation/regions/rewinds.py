"""Runs the real `quorate rewind` against a simulated region, whose table has point-in-time recovery."""

import json
import tempfile
import threading
from contextlib import closing
from unittest import mock

from cli.client.endpoints import Endpoint, Timing
from cli.rewinding import running
from datamodel.expressions.digests import DIGEST_HEADER
from router.request_context import RequestContext
from runtime.objects.s3_service import S3Key
from tests.simulation.clusters import processes
from tests.simulation.clusters.walks import TABLE
from tests.simulation.operator import terminal as terminals
from tests.simulation.parts import ANSWER_S

CALL_S = 90.0
"""Longer than an admin waits for other regions and for the archive, so that its own answer is seen."""
RETRY_S = 20.0


class _Router:
    """The command's transport to the region's first router."""

    def __init__(self, cluster):
        self._router, self._world = cluster.routers[0], cluster.world

    def post(self, headers, body):
        class Context(RequestContext):
            def item_digest(self):
                return headers.get(DIGEST_HEADER, "")

        answers, operation = [], headers["x-amz-target"].rpartition(".")[2]
        with mock.patch.object(processes, "RequestContext", Context):
            self._router.call(operation, json.loads(body), lambda *each: answers.append(each))
        self._world.run(self._world.now + ANSWER_S, answers.__len__)
        if not answers or not answers[0][0]:
            raise ConnectionError("no answer")
        return answers[0][0], json.dumps(answers[0][1]).encode()

    def close(self):
        pass


def now_ms(cluster):
    """Return the time of a region's admin, as `rewind` takes it."""
    return int(cluster.admins[0].wall_s() * 1000)


def rewind(cluster, terminal, to_ms, *flags, table=TABLE, is_dry_run=False):
    """Rewind a table, one write at a time, and return the command's `Result`. The world's time passes meanwhile."""
    world = cluster.world
    timing = Timing(
        cluster.admins[0].wall_s,
        lambda: world.now,
        lambda _stop, seconds: world.run(world.now + seconds) and False,
        world.rng.uniform,
    )
    region, key = cluster.admins[0].options.region, S3Key("any", "any")
    endpoint = Endpoint(
        "http://router", region, key, threading.Event(), timing=timing, transport=_Router(cluster)
    )
    with (
        tempfile.TemporaryDirectory() as state,
        mock.patch.dict("os.environ", XDG_STATE_HOME=state),
        mock.patch.object(terminals, "CALL_S", CALL_S),
        mock.patch.object(running, "RETRY_TIMEOUT_S", RETRY_S),
        mock.patch.object(running, "open_endpoint", return_value=closing(endpoint)),
        mock.patch.object(running, "in_parallel", lambda work, *_: work(0)),
        mock.patch.object(running.Past.__init__, "__defaults__", (terminal._sleep,)),
        # The order of the writes follows from this secret, and a seed must replay.
        mock.patch("cli.rewinding.plans.secrets", token_bytes=bytes),
    ):
        consent = () if is_dry_run else ("--yes",)
        return terminal.quorate("rewind", table, "--to", f"{to_ms / 1000:.3f}", *consent, *flags)
