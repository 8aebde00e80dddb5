"""Keeps gRPC calls to storage nodes inside their cluster, as the first message of a link does for links.

An address can lead to another cluster: the catalog of a copy names the nodes of its original. So each call names
its cluster, and a node of another one refuses it. A call that names none, as of `quorate recover`, is served.

A node can also have been restored from a copy, which an admin may not have noticed yet. So its orders name the
node's run, the random id of its process. A node refuses an order for another run, and names its own. The admin
repeats the order only after the catalog has confirmed its copy (`runtime.cluster.continuity`).
"""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Final, Self

import grpc

CLUSTER_KEY: Final = "quorate-cluster"
RUN_KEY: Final = "quorate-run"
_OTHER_RUN: Final = "the node has started again, as run "
_STATUS_METHOD: Final = "/NodeStatus"
"""The one call that names no run. It changes nothing, and must work while the catalog does not answer."""


def naming_cluster(
    open_channel: Callable[..., Any], cluster_id: Callable[[], str]
) -> Callable[..., Any]:
    """Return `open_channel` for channels whose calls name the cluster, as it is known when each begins."""
    return lambda address, **options: _NamingChannel(open_channel(address, **options), cluster_id)


def naming_run(
    open_channel: Callable[..., Any],
    cluster_id: Callable[[], str],
    confirm: Callable[[], Awaitable[bool]],
) -> Callable[..., Any]:
    """Return `open_channel` for an admin, whose orders reach a new run of a node only after `confirm` agrees."""
    return lambda address, **options: _FencedChannel(
        open_channel(address, **options), cluster_id, confirm
    )


class _NamingChannel:
    """The part of `grpc.aio.Channel` that generated stubs use."""

    def __init__(self, channel: Any, cluster_id: Callable[[], str]) -> None:
        self._channel = channel
        self._cluster_id = cluster_id

    def unary_unary(self, *method: Any, **codecs: Any) -> Any:
        return self._naming(self._channel.unary_unary(*method, **codecs))

    def unary_stream(self, *method: Any, **codecs: Any) -> Any:
        return self._naming(self._channel.unary_stream(*method, **codecs))

    def _naming(self, call: Any) -> Any:
        return lambda request, **options: call(
            request, metadata=((CLUSTER_KEY, self._cluster_id()),), **options
        )

    async def close(self) -> None:
        await self._channel.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _FencedChannel(_NamingChannel):
    """A channel whose orders also name the run of the node."""

    def __init__(
        self, channel: Any, cluster_id: Callable[[], str], confirm: Callable[[], Awaitable[bool]]
    ) -> None:
        super().__init__(channel, cluster_id)
        self._confirm = confirm
        self._run = "unknown"

    def unary_unary(self, *method: Any, **codecs: Any) -> Any:
        if method[0].endswith(_STATUS_METHOD):
            return super().unary_unary(*method, **codecs)
        call = self._channel.unary_unary(*method, **codecs)

        async def order(request: Any, **options: Any) -> Any:
            try:
                return await call(request, metadata=self._metadata(), **options)
            except grpc.aio.AioRpcError as error:
                _, _, run = (error.details() or "").partition(_OTHER_RUN)
                if not run or not await self._confirm():
                    raise
            self._run = run
            return await call(request, metadata=self._metadata(), **options)

        return order

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        return (CLUSTER_KEY, self._cluster_id()), (RUN_KEY, self._run)


class OwnClusterOnly:
    """Wraps any servicer, and refuses calls from another cluster, or for another run.

    Such a call gets UNAVAILABLE, because the node that the caller meant is not there.
    """

    def __init__(self, servicer: object, cluster_id: Callable[[], str], run: str = "") -> None:
        """Create; `cluster_id` is empty while the node knows no cluster, and `run` if it records no runs."""
        self._run = run
        self._servicer = servicer
        self._cluster_id = cluster_id

    def __getattr__(self, name: str) -> Callable[[Any, Any], Any]:
        """The servicer's method, behind the check."""
        serve = getattr(self._servicer, name)

        async def answer(request: Any, context: Any) -> Any:
            await self._check(context)
            return await serve(request, context)

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            await self._check(context)
            async for message in serve(request, context):
                yield message

        return stream if inspect.isasyncgenfunction(serve) else answer

    async def _check(self, context: Any) -> None:
        ours = self._cluster_id()
        for key, theirs in context.invocation_metadata() or ():
            if key == CLUSTER_KEY and ours and theirs not in ("", ours):
                reason = f"the node at this address belongs to cluster {ours}"
                await context.abort(grpc.StatusCode.UNAVAILABLE, reason)
            if key == RUN_KEY and self._run not in ("", theirs):
                await context.abort(grpc.StatusCode.UNAVAILABLE, _OTHER_RUN + self._run)
