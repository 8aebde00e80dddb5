"""A 503 asks SDKs for a pause, without which their defaults give up within 0.2 s."""

import asyncio
import time
from itertools import pairwise

import boto3

from datamodel.errors import ServiceUnavailableError, error_body
from runtime.time_bounds import RETRY_AFTER_S
from tests.cluster.harness import CREDENTIALS
from tests.unit.router.transports.http_harness import request, run

UNAVAILABLE = ServiceUnavailableError.http_status, error_body(ServiceUnavailableError())


def test_boto3_with_its_defaults_outlasts_an_outage_of_seconds():
    attempts = []

    def answer(_operation, _body):
        attempts.append(time.monotonic())
        is_over = attempts[-1] - attempts[0] > 2.5 * RETRY_AFTER_S
        return (200, b'{"TableNames":[]}') if is_over else UNAVAILABLE

    async def scenario(world):
        world.dispatcher.answer = answer
        url = f"http://127.0.0.1:{world.port}"
        client = boto3.client("dynamodb", endpoint_url=url, **CREDENTIALS)
        assert (await asyncio.to_thread(client.list_tables))["TableNames"] == []
        client.close()

    run(scenario)
    assert min(later - earlier for earlier, later in pairwise(attempts)) >= RETRY_AFTER_S


def test_only_a_503_asks_for_a_pause_and_a_script_in_a_browser_may_read_that():
    async def scenario(world):
        client = await world.connect()
        for status in (200, 400, 500, 503):
            world.dispatcher.answer = lambda *_, status=status: (status, b"{}")
            client.send(request(Origin="http://localhost:3000"))
            _, headers, _ = await client.reply()
            assert headers.get("x-amz-retry-after") == ("1000" if status == 503 else None)
        assert "x-amz-retry-after" in headers["access-control-expose-headers"]

    run(scenario)
