"""Runs the real `quorate` command against a simulated cluster.

The command blocks and sleeps. Here each of its calls and sleeps lets the world's time pass instead, so its output
and its exit code are those that an operator would see.
"""

import asyncio
import io
import json
from contextlib import nullcontext, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from functools import cache, partial
from unittest import mock

import grpc

from cli import main as cli
from cli.connecting import connection, flags
from cli.operating import wholeness
from runtime.process.channels import LONG_CALLS
from tests.simulation.clusters.network import SimChannel
from tests.simulation.clusters.processes import grpc_address
from tests.simulation.clusters.world import Process

CALL_S = 30.0
"""The longest that one call may take. The commands' own limits are minutes."""


@dataclass(frozen=True)
class Result:
    """How a command has ended. `shown` is its JSON output, None if it has printed none.

    A command `is_refused` if the admin has answered that it does nothing.
    """

    code: int
    shown: object
    errors: str
    is_refused: bool = False

    def __str__(self):
        return f"exit code {self.code}: {json.dumps(self.shown)} {self.errors}"


class _FailedCall(grpc.RpcError):
    """The error of a blocking call, which is a `grpc.Call` too."""

    def __init__(self, error):
        super().__init__(error.details())
        self.code, self.details = error.code, error.details


grpc.Call.register(_FailedCall)
_parser = cache(cli.build_parser)


class Terminal(Process):
    """The operator's machine."""

    def __init__(self, cluster):
        admin = cluster.admins[0]
        super().__init__(cluster.world, cluster.network, f"{admin.name}.terminal")
        self._address = grpc_address(admin.name)
        self._interrupt_at = 0.0
        self._is_refused = False
        self.start()

    async def begin(self):
        pass

    def quorate(self, *arguments, patience_s=20.0, is_logged=True):
        """Run a command with `--json`, and press Ctrl-C if it still waits after `patience_s`."""
        self._interrupt_at = self.world.now + patience_s
        self._is_refused = False
        out, errors = io.StringIO(), io.StringIO()
        wait = partial(wholeness.wait_until_whole, sleep=self._sleep, now=self.now)
        with (
            mock.patch.object(wholeness, "wait_until_whole", wait),
            mock.patch.object(cli, "build_parser", _parser),
            mock.patch.object(connection, "_open_channel", return_value=nullcontext(self)),
            mock.patch.object(flags, "find_key", return_value=(None, "")),
            mock.patch("time.sleep", self._sleep),
            redirect_stdout(out),
            redirect_stderr(errors),
        ):
            code = cli.main([*arguments, "--json", "--admin", self._address])
        shown = json.loads(out.getvalue() or "null")
        if isinstance(shown, dict) and shown.keys() == {"failure"}:
            shown = None  # it has no result, and `errors` has the reason too
        result = Result(code, shown, errors.getvalue(), self._is_refused)
        if is_logged:
            self.world.log(f"{self.name}$ quorate", *arguments, "->", result)
        return result

    def _sleep(self, seconds):
        if self.world.now >= self._interrupt_at:
            raise KeyboardInterrupt
        self.world.run(self.world.now + seconds)

    # what a stub needs of a blocking channel

    def unary_unary(self, path, **codecs):
        call = SimChannel(self.network, self, self._address).unary_unary(path, **codecs)
        return lambda request, **_: self._finish(partial(call, request, CALL_S))

    def unary_stream(self, path, **codecs):
        stream = SimChannel(self.network, self, self._address, LONG_CALLS).unary_stream(
            path, **codecs
        )

        async def answers(request):
            async with asyncio.timeout(CALL_S):
                return [each async for each in stream(request, CALL_S)]

        return lambda request, **_: iter(self._finish(partial(answers, request)))

    def _finish(self, work):
        tasks = []
        self.post(lambda: tasks.append(self.loop.create_task(work())))
        self.world.run(self.world.now + 2 * CALL_S, lambda: bool(tasks) and tasks[0].done())
        try:
            return tasks[0].result()
        except grpc.aio.AioRpcError as error:
            self._is_refused = error.code() == grpc.StatusCode.FAILED_PRECONDITION
            raise _FailedCall(error) from None
