"""What CloudWatch's largest requests cost, and for how long each holds up a router's loop at a time.

    python -m tests.bench.resources.cloudwatch_queries

The figures are CPU time of `quorate local`'s one thread, so they include the storage node's work, and hold on a
busy machine too.
"""

import argparse
import asyncio
import json
import time
from urllib.parse import urlencode

from datamodel.protocols.steps import StepCounter, at_once
from datamodel.protocols.writing import Cbor, write
from services.cloudwatch.api.shapes import SHAPES
from services.cloudwatch.names import CBOR, JSON, PROTOCOLS
from tests.local.cloudwatch.calls import Context, ok, query
from tests.local.database import HERE, on_loop, started

DAY_S = 86_400


def fields(value, path=""):
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields(inner, f"{path}.{name}".lstrip("."))
    elif isinstance(value, list):
        for number, inner in enumerate(value, 1):
            yield from fields(inner, f"{path}.member.{number}")
    else:
        yield path, value


def encoded(codec, operation, request):
    if codec is CBOR:
        return at_once(write(Cbor(), SHAPES, SHAPES[f"{operation}Input"], request, StepCounter()))
    return (json.dumps(request) if codec is JSON else urlencode([*fields(request)])).encode()


async def measure(db, title, operation, request, codec=JSON):
    class InProtocol(Context):
        def answer_type(self):
            return codec.content_type

    body = request if isinstance(request, bytes) else encoded(codec, operation, request)
    replies, longest_s = [], 0.0
    began = last = time.thread_time()
    db.dispatch(HERE, f"CloudWatch.{operation}", body, InProtocol(), lambda *r: replies.append(r))
    while not replies:
        await asyncio.sleep(0)
        now = time.thread_time()
        longest_s, last = max(longest_s, now - last), now
    status, answer = replies[0]
    print(
        f"{title:<46} {type(codec).__name__:<5} {status} {len(body):>8} B in {len(answer):>8} B out "
        f"{last - began:6.2f} s, longest turn {longest_s * 1000:4.0f} ms",
        flush=True,
    )


@on_loop
async def main():
    now_s = int(time.time())
    async with started() as db:
        data = [{"MetricName": f"m{n}", "Values": [*range(1, 81)]} for n in range(1000)]
        for codec in PROTOCOLS:
            request = {"Namespace": "N", "MetricData": data}
            await measure(db, "put 1,000 metrics of 80 values", "PutMetricData", request, codec)
        for first in range(0, 14_000, 1000):
            data = [
                {"MetricName": "long", "Value": n, "Timestamp": now_s - 60 * n}
                for n in range(first, first + 1000)
            ]
            await ok(db, "PutMetricData", Namespace="N", MetricData=data)
        span = {"StartTime": now_s - 10 * DAY_S, "EndTime": now_s}

        async def get(title, *queries, codec=JSON):
            request = {"MetricDataQueries": list(queries), **span}
            await measure(db, title, "GetMetricData", request, codec)

        for codec in PROTOCOLS:
            copies = [query("long", f"m{n}") for n in range(7)]
            await get("get 98,000 points", *copies, codec=codec)
        await get("search 500 metrics", {"Id": "e", "Expression": "SEARCH('{N} m', 'p99', 60)"})
        endless = {"Id": "e", "Expression": "+".join(["FILL(m1, 0)"] * 100)}
        await get("math past the limit", query("long"), endless)
        await measure(db, "list 500 of 1,000 metrics", "ListMetrics", {})
        await measure(db, "59,000 empty lists", "ListMetrics", b"[%b0]" % (b"[]," * 59_000))
        await measure(db, "5 MB of empty lists", "ListMetrics", b"\x9f" + b"\x80" * 5_000_000, CBOR)


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    main()
