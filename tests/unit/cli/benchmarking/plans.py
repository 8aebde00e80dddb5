"""A plan for the tests of `quorate bench`."""

from cli.benchmarking.workloads import WORKLOADS, Plan


def plan_of(workload: str = "a", **changes) -> Plan:
    """The plan that the default flags make at 1,000 requests a second, with some changes."""
    plan = Plan(
        workload=workload,
        rate=1000,
        duration_s=30,
        warm_up_s=5,
        items=10_000,
        item_bytes=1000,
        distribution=WORKLOADS[workload].distribution,
        reads="strong",
        processes=1,
        connections=128,
        timeout_s=10,
        seed=0,
    )
    return plan._replace(**changes)
