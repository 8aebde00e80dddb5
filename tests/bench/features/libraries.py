"""Client libraries as ways to a router, for GetItem. Their rows count the library's CPU too."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack, closing

import boto3
from boto3.dynamodb.types import TypeDeserializer

from quorate.client import AsyncClient, Client
from tests.bench.features.items import typed
from tests.bench.features.transports import Members
from tests.cluster.harness import CREDENTIALS


class Boto3:
    """boto3's client, which converts no values, with one request in flight."""

    def __init__(self, stack: ExitStack, url: str) -> None:
        client = boto3.client("dynamodb", endpoint_url=url, **CREDENTIALS)
        self._client = stack.enter_context(closing(client))

    def encode(self, operation: str, members: Members) -> Members:
        assert operation == "GetItem", operation
        return members

    def ask(self, requests: Sequence[Members], in_flight: int) -> list[Members]:
        return [self._client.get_item(**each)["Item"] for each in requests]

    def decode(self, answer: Members) -> Members:
        return {"Item": answer}


class Blocking(Boto3):
    """Quorate's `Client`, which takes and returns Python's values, with one request in flight."""

    _KIND: type = Client

    def __init__(self, stack: ExitStack, address: str) -> None:
        self._client = stack.enter_context(closing(self._KIND(address)))

    def encode(self, operation: str, members: Members) -> Members:
        key = TypeDeserializer().deserialize({"M": members["Key"]})
        return super().encode(operation, members | {"Key": key})

    def decode(self, answer: Members) -> Members:
        return {"Item": typed(answer)["M"]}


class Awaiting(Blocking):
    """Quorate's `AsyncClient`, with a task for each request in flight."""

    _KIND = AsyncClient

    def __init__(self, stack: ExitStack, address: str) -> None:
        self._loop = stack.enter_context(closing(asyncio.new_event_loop()))
        super().__init__(stack, address)

    def ask(self, requests: Sequence[Members], in_flight: int) -> list[Members]:
        unsent, answers = enumerate(requests), [{}] * len(requests)

        async def get() -> None:
            for at, each in unsent:
                answers[at] = (await self._client.get_item(**each))["Item"]

        async def get_all() -> None:
            await asyncio.gather(*(get() for _ in range(in_flight)))

        self._loop.run_until_complete(get_all())
        return answers
