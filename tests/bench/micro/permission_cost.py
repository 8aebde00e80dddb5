"""CPU that a permitted GetItem spends on authorisation: `python -m tests.bench.micro.permission_cost`."""

import time
import timeit
from functools import partial

from datamodel.api.requests.items import GetItemInput
from router.access.permissions.gate import authorise_request, authorise_table
from router.call import Call
from router.context import RequestContext
from tests.local.permissions.harness import TABLES, allow, only, running, user

CALLS = 1000


def authorise(call, table):
    authorise_request(call)
    authorise_table(call, "orders", table)


def main():
    others = [allow("dynamodb:*", f"{TABLES}other-{n}") for n in range(9)]
    cases = {
        "no condition": allow("dynamodb:GetItem", TABLES + "orders"),
        "a condition on LeadingKeys": only("LeadingKeys", "${aws:username}*"),
    }
    with running() as world:
        world.create("orders")
        services = world.services
        call = Call(services, services.metrics.operation("GetItem"), RequestContext(b""), print)
        call.request = GetItemInput(TableName="orders", Key={"pk": {"S": "ann"}})
        once = partial(authorise, call, services.tables.get("orders").description)
        for name, statement in cases.items():
            call.context.principal = user(*others, statement)
            best_s = min(timeit.repeat(once, timer=time.process_time, number=CALLS, repeat=50))
            print(f"ten statements, {name}: {best_s / CALLS * 1e6:.1f} µs")


if __name__ == "__main__":
    main()
