"""Whether a run held its rate, and if not, whether the endpoint or the generator was the limit. Pure."""

import math
from typing import Final, NamedTuple

from cli.benchmarking.tally import Tally
from cli.benchmarking.workloads import Plan

HELD: Final = "held"
ENDPOINT: Final = "endpoint"
GENERATOR: Final = "generator"

BUSY_MAX: Final = 0.9
"""The part of its time that a process may be busy. Beyond it, requests and answers queue inside the generator."""
OWN_DELAY_S_MAX: Final = 0.01
"""A p99 of the generator's own delay that any shared machine causes. More counts if it is half of the latency."""
OVERRUN_S_MAX: Final = 0.5
"""How long after the end a request may finish. It outlasts an election, so more shows a queue that has grown."""
OVERRUN_SHARE_MAX: Final = 0.01
"""The same as a part of the duration, which counts for long runs."""
WAITED_SHARE_MAX: Final = 0.01
"""The part of the requests that may wait for a connection before that shows in the p99."""


class Verdict(NamedTuple):
    """The judgement of a run: `HELD`, or what was the limit; and the reason as a sentence or two."""

    kind: str
    reason: str


def judge(plan: Plan, tally: Tally, lone_s: float) -> Verdict:
    """Return the verdict on a run in which requests were due. `lone_s` is the time of a request on its own."""
    total = tally.total()
    if limit := _limit_of_generator(plan, tally, lone_s):
        reason = f"The generator was the limit, not the endpoint: {limit}."
        if errors := total.throttled + total.failed:
            reason += (
                f" Beside that, {errors:,} of {total.due:,} requests failed or were throttled."
            )
        return Verdict(GENERATOR, reason)
    counts = (
        (total.throttled, "were throttled"),
        (total.failed, "failed"),
        (total.never_sent, "were never sent"),
    )
    signs = [f"{count:,} of {total.due:,} requests {what}" for count, what in counts if count]
    if tally.overrun_s > max(OVERRUN_S_MAX, OVERRUN_SHARE_MAX * tally.measured_s):
        signs.append(f"it was {tally.overrun_s:.1f} s behind at the end")
    waits = ""
    if tally.waited > WAITED_SHARE_MAX * total.due:
        waits = (
            f" {tally.waited:,} requests waited for a free connection;"
            f" --connections allows {plan.connections:,}."
        )
    rate = f"{plan.rate:,} requests a second"
    if signs:
        return Verdict(ENDPOINT, f"The endpoint did not hold {rate}: {'; '.join(signs)}.{waits}")
    return Verdict(HELD, f"The endpoint held {rate}.{waits}")


def _limit_of_generator(plan: Plan, tally: Tally, lone_s: float) -> str:
    """Return why the times say more about the generator than about the endpoint; empty if they do not."""
    total = tally.total()
    if tally.busy > BUSY_MAX:
        return (
            f"a process was busy, or without a core, for {tally.busy * 100:.0f} % of the time."
            " Give it more --processes, on cores that nothing else needs"
        )
    own_s, latency_s = tally.own_delay.percentile(99), total.latency.percentile(99, total.due)
    if own_s and latency_s and own_s > max(OWN_DELAY_S_MAX, latency_s / 2):
        return (
            f"it sent one request in a hundred {own_s * 1000:,.0f} ms late or more, although a connection was"
            " free. Run it on cores that nothing else needs"
        )
    # By Little's law, the requests in flight are the rate times their duration. Only a duration without a queue
    # may count, or every overloaded endpoint would seem to lack connections.
    fastest_s = min(total.service.percentile(0) or 0.0, lone_s)
    if plan.rate * fastest_s > plan.connections:
        return (
            f"even at the fastest answer's {fastest_s * 1000:,.1f} ms, this rate needs"
            f" {math.ceil(plan.rate * fastest_s):,} connections. Give it more --connections"
        )
    return ""
