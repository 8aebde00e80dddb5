"""`quorate bench` on the command line."""

import argparse
import os
import sys
from typing import TYPE_CHECKING, Any

from cli.base.consent import add_consent
from cli.client.flags import add_endpoint
from cli.connecting.flags import add_asked
from datamodel.limits import ITEM_SIZE_BYTES_MAX
from runtime.settings.flags import address_list, seconds, seconds_or_none, whole_number, with_units

if TYPE_CHECKING:
    from cli.benchmarking.workloads import Plan

_ITEM_BYTES_MIN = 100
"""The keys, the names of the ten fields, and a byte in each."""
_CONNECTIONS_OF_A_PROCESS = 128
"""The default. It carries all that a process can send, as long as answers take under 10 ms."""


def add_bench(commands: Any) -> None:
    """Add `quorate bench` to the subcommands."""
    parser = commands.add_parser(
        "bench",
        help="run a YCSB workload at a fixed rate, and show latencies and the machines for it",
        description="Send one of YCSB's core workloads at a fixed rate to any DynamoDB endpoint, on a new table"
        " that is deleted afterwards. Latencies count from the time at which a request was due. Exit code 0: the"
        " endpoint held the rate; 1: it did not; 3: nothing was measured; 4: the generator was the limit; 5: the"
        " table is left.",
        epilog="The key is found as for the target of `quorate copy`, or is a local cluster's root key.",
    )
    parser.set_defaults(run=lambda flags: _bench(parser, flags))
    parser.add_argument(
        "workload",
        metavar="WORKLOAD",
        type=str.lower,
        choices=tuple("abcdef"),
        help="a: half updates; b: 5 %% updates; c: only reads; d: reads of the latest inserts; e: short ranges;"
        " f: half read-modify-writes",
    )
    _add_load(parser.add_argument_group("the load").add_argument)
    add_endpoint(parser, has_to=True)
    add_consent(parser, "--yes", "accept AWS's charges, instead of only showing them")
    _add_generator(parser.add_argument_group("the generator").add_argument)
    _add_sizing(parser.add_argument_group("the machines").add_argument)
    add_asked(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")


def _add_load(add: Any) -> None:
    add("--rate", type=whole_number(1, 10**7), required=True, metavar="N", help="requests a second")
    add(
        "--duration",
        type=seconds,
        default=30.0,
        metavar="SECONDS",
        help="how long to measure (default: 30)",
    )
    add(
        "--warm-up",
        type=seconds_or_none,
        default=5.0,
        metavar="SECONDS",
        help="how long to send before that (default: 5)",
    )
    add(
        "--items",
        type=whole_number(1, 10**11),
        default=10_000,
        metavar="N",
        help="the items that are loaded first (default: 10000)",
    )
    add(
        "--item-bytes",
        type=with_units("bytes", whole_number(_ITEM_BYTES_MIN, ITEM_SIZE_BYTES_MAX)),
        default=1000,
        metavar="N",
        help="the size of an item, with its keys and names (default: 1000)",
    )
    add(
        "--reads",
        choices=("strong", "eventual"),
        default="strong",
        help="the consistency of reads (default: strong)",
    )
    add(
        "--distribution",
        choices=("zipfian", "latest", "uniform"),
        help="how items are chosen (default: latest for d, else zipfian)",
    )
    add(
        "--seed",
        type=whole_number(0, 2**63),
        default=0,
        metavar="N",
        help="decides the keys, the values and the order of operations (default: 0)",
    )


def _add_generator(add: Any) -> None:
    add(
        "--processes",
        type=whole_number(1, 256),
        default=1,
        metavar="N",
        help="the processes that share the rate; each needs a core (default: 1)",
    )
    add(
        "--connections",
        type=whole_number(1, 65_536),
        metavar="N",
        help=f"the most requests in flight (default: {_CONNECTIONS_OF_A_PROCESS} for each process)",
    )
    add(
        "--timeout",
        type=seconds,
        default=10.0,
        metavar="SECONDS",
        help="how long a request may wait for its turn, and then for its answer (default: 10)",
    )


def _add_sizing(add: Any) -> None:
    add(
        "--size-for-rate",
        type=whole_number(1, 10**9),
        metavar="N",
        help="reckon the machines for this many requests a second (default: --rate)",
    )
    add(
        "--size-for-gb",
        type=with_units("GB", whole_number(1, 10**9)),
        metavar="N",
        help="reckon them for this much data (default: that of the items)",
    )
    add(
        "--cpu-from",
        type=address_list,
        metavar="HOST:PORT,...",
        help="measure the CPU at these addresses of /metrics: every router's and, unless --admin lists"
        " them, every storage node's (default: without --to, those of --data-dir)",
    )


def _plan_of(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> "Plan":
    from cli.benchmarking.workloads import WORKLOADS, Plan

    connections = flags.connections or _CONNECTIONS_OF_A_PROCESS * flags.processes
    if connections < flags.processes:
        parser.error("each of the --processes needs one of the --connections")
    if flags.rate * flags.duration < 1:
        parser.error("at this --rate, no request is due within the --duration")
    return Plan(
        workload=flags.workload,
        rate=flags.rate,
        duration_s=flags.duration,
        warm_up_s=flags.warm_up,
        items=flags.items,
        item_bytes=flags.item_bytes,
        distribution=flags.distribution or WORKLOADS[flags.workload].distribution,
        reads=flags.reads,
        processes=flags.processes,
        connections=connections,
        timeout_s=flags.timeout,
        seed=flags.seed,
    )


def _bench(parser: argparse.ArgumentParser, flags: argparse.Namespace) -> int:
    plan = _plan_of(parser, flags)
    from cli.benchmarking.running import (
        run_bench,
    )  # the other commands start faster without

    return run_bench(plan, flags, os.environ, sys.stdout, sys.stderr)
