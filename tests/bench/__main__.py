"""Runs the benchmarks.

    python -m tests.bench NAME [FLAG ...]     one benchmark; its module says what it measures, and how
    python -m tests.bench standard [SIZE]     the main ones in turn, as `make bench` does
    python -m tests.bench large [SIZE]        those of much data and many nodes, as `make bench-sizes` does

SIZE is small, normal (the default) or full. Flags without a name go to `compare`.
"""

import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from tests.support.programs import Program, listing, run_in_turn

_SUMMARIES = {
    "capacity": "latency against offered load with TLS and items of 1 KB, beside etcd and PostgreSQL",
    "latency": "gets and puts beside each job, the longest turns of the loops, and how long the jobs take",
    "features": "CPU for an item in each feature, beside a peer or floor and an earlier commit",
    "compare": "the main operations beside other systems",
    "access": "what signatures, a policy and TLS add to a get",
    "encryption": "what encryption at rest adds to a request",
    "consumers": "the cost and the delay of global indexes and streams",
    "triggers": "the delay, the rate and the cost of triggers",
    "hot_item": "the rate of one item's changes to Kafka, Kinesis and a function, beside different items",
    "vectors": "recall and CPU of vector search",
    "vectors.cluster": "a large vector index in a cluster, and searches in a rolling restart",
    "regions": "the cost and the delay of replicas in other regions",
    "stretch": "the latency of a strong table from each region, in round trips",
    "backups": "archives, backups, restores, exports and imports",
    "moving": "the rate, the lag and the memory of `copy --follow`, and `quorate compare`",
    "removal": "what removing much data does to another table",
    "erasure": "what an erasure costs as its table, a neighbour or the number of erasures grows",
    "dead_records": "what a queue's poll costs after many deletions or updates, also behind stuck messages",
    "watching": "what metrics, Contributor Insights and traces cost",
    "overload": "what a cluster serves past its capacity, and how soon it is well again",
    "failover": "how long writes stand still when a node is lost",
    "healing": "what a node's return, a rebuild under faults and a backfill cost",
    "scaling": "a write in one partition and in many",
    "local": "`quorate local` beside other local DynamoDBs",
    "sizes": "a storage node as it fills",
    "sizes.cold_reads": "a node with more data than memory",
    "sizes.bulk_reads": "gets and puts beside Scans, large Queries and vector searches",
    "sizes.loads": "imports and restores of growing size",
    "sizes.nodes": "one cluster of many nodes against separate clusters of three",
    "sizes.large_cluster": "routers, admins and the catalog of a large cluster",
    "sizes.soak": "memory, disk and latency under a long mixed load",
    "micro.raft_cost": "replication with one group and with many",
    "resources.alarm_delay": "how long an alarm takes to begin and to end",
    "resources.cloudwatch_queries": "CloudWatch's largest requests",
    "resources.footprint": "what a cluster needs of a machine",
    "resources.greedy": "memory and waits while some clients take all they can",
    "resources.idle": "partitions that nobody uses",
}
BENCHMARKS = {name: Program(f"tests.bench.{name}", text) for name, text in _SUMMARIES.items()}
"""The one list of benchmarks. A test holds the table in docs/testing/benchmarks.md to it."""

SIZES = ("small", "normal", "full")


class Part(NamedTuple):
    """One run of a benchmark in a suite.

    Attributes:
        variable: The environment variable whose flags are added. `make` passes its own variables on as such.
        small, normal, full: Its flags at each size of the suite. None leaves it out at that size.
    """

    name: str
    variable: str
    small: str | None = ""
    normal: str | None = ""
    full: str | None = ""


SUITES = {
    "standard": (
        Part(
            "capacity",
            "CAPACITY_ARGS",
            small="--rounds 1 --seconds 0.2 --items 400 --in-flight 16 --shares 0.3 1.2",
        ),
        Part(
            "compare",
            "BENCH_ARGS",
            small="--rounds 1 --seconds 1 --keys 500 --concurrency 16 --systems quorate,fixed-reply",
            normal="--operations get_strong,put,update,query,batch_write,batch_get,ycsb_a,transact_2"
            " --systems quorate,fixed-reply,dynalite-memory,etcd-grpc",
        ),
        Part("micro.raft_cost", "RAFT_ARGS", small="--seconds 0.3", normal="--seconds 2"),
        Part(
            "access",
            "ACCESS_ARGS",
            small="--rounds 1 --seconds 1 --concurrency 16",
            normal="--seconds 1 --concurrency 16",
        ),
        Part("encryption", "ENCRYPTION_ARGS", small="--rounds 3"),
        Part(
            "consumers",
            "CONSUMERS_ARGS",
            small="--rounds 1 --seconds 1 --items 500",
            normal="--seconds 2",
        ),
        Part("triggers", "TRIGGERS_ARGS", small="--items 2000 --rounds 3"),
        Part("hot_item", "HOT_ITEM_ARGS", small="--changes 100 --rounds 1"),
        Part(
            "vectors",
            "VECTORS_ARGS",
            small="--vectors 22000 --items 200 --seconds 1",
            normal="--vectors 200000 --items 25000 --seconds 8",
        ),
        Part(
            "regions",
            "REGIONS_ARGS",
            small="--storage-nodes 1 --regions 2 --count 20 --rounds 1 --seconds 1 --items 500 --away 2",
            normal="--count 200 --seconds 2 --items 10000 --away 10",
        ),
        Part("stretch", "STRETCH_ARGS", small="--count 3", full="--count 100"),
        Part(
            "backups",
            "BACKUPS_ARGS",
            small="--rounds 1 --seconds 1 --items 2000",
            normal="--rounds 2 --seconds 4 --items 50000",
        ),
        Part("moving", "MOVING_ARGS", small="--items 5000 --rate 1000 --seconds 2"),
        Part(
            "removal", "REMOVAL_ARGS", small="--items 2000 --quick", normal="--items 50000 --quick"
        ),
        Part("erasure", "ERASURE_ARGS", small="--items 200 --erasures 20 --rounds 1"),
        Part("dead_records", "DEAD_RECORDS_ARGS", small="--changes 1000", normal="--changes 20000"),
        Part(
            "overload",
            "OVERLOAD_ARGS",
            small="--workloads batches --clients hasty --steps 2,down --seconds 2",
            normal="--workloads queries,batches,parallel_scan",
        ),
        Part(
            "watching",
            "WATCHING_ARGS",
            small="--rounds 1 --seconds 1 --turns 2 --only 'on, 1 % traced'",
            normal="--rounds 2 --seconds 5 --turns 40 --only on",
        ),
        Part(
            "failover",
            "FAILOVER_ARGS",
            small="--measure kill --times 1 --partitions 4",
            normal="--measure kill,hang --times 3",
            full="--times 20",
        ),
        Part("resources.footprint", "FOOTPRINT_ARGS", small="--puts 200"),
        # The last two, since they end the suite in a clone that lacks the previous release.
        Part("latency", "LATENCY_ARGS", small="--rounds 1 --seconds 0.5 --items 1000"),
        Part("features", "FEATURES_ARGS", small="--scale 0.01 --turns 0.05", full="--rounds 3"),
    ),
    "large": (
        Part("sizes", "SIZES_ARGS", small="--gb 0.05 --get-seconds 1 --space-seconds 5"),
        Part("sizes", "SIZES_ARGS", small=None, normal=None, full="--item-bytes 1024"),
        Part("sizes", "SIZES_ARGS", small=None, normal=None, full="--storage-nodes 3 --gb 11"),
        Part("sizes.cold_reads", "COLD_ARGS", small="--gb 0.05 --seconds 1"),
        Part("sizes.bulk_reads", "BULK_ARGS", small="--rounds 1 --seconds 0.5 --vectors 500"),
        Part("sizes.loads", "LOADS_ARGS", small="--items 2000 20000"),
        Part(
            "healing",
            "HEALING_ARGS",
            small="--gb 0.05 --missed-gb 0.02 --capacity-seconds 1 --load 0.05 --rounds 1"
            " --cpu-items 5000 --backfill-items 5000",
            normal="--gb 1 --missed-gb 0.4",
        ),
        Part("sizes.nodes", "NODES_ARGS", small="--nodes 6 --cases new --rounds 1 --seconds 1"),
        Part(
            "vectors.cluster", "VECTOR_CLUSTER_ARGS", small="--thousands 2", normal="--index-only"
        ),
        Part("sizes.large_cluster", "LARGE_CLUSTER_ARGS", small="--sizes 6:400,12:4000"),
        Part(
            "scaling", "SCALING_ARGS", small="requests --quick", normal="requests", full="requests"
        ),
        Part(
            "scaling",
            "SCALING_LOAD_ARGS",
            small="load --items 2000",
            normal="load --items 200000",
            full="load",
        ),
        Part("resources.idle", "IDLE_ARGS", small="--measure scrape --replicas 100", full="--full"),
        Part(
            "resources.greedy",
            "GREEDY_ARGS",
            small="--clients 2 --seconds 1 --before 0.5 --after 0.5",
        ),
        Part(
            "sizes.soak",
            "SOAK_ARGS",
            small="--gb 0.01 --minutes 0.5 --lines 3 --ttl-seconds 2 --retention-seconds 10",
            normal="--gb 1 --minutes 10",
        ),
    ),
}


def commands_of(suite: str, size: str, environment: Mapping[str, str]) -> Iterator[list[str]]:
    """Yield the command lines that a suite runs."""
    for part in SUITES[suite]:
        if (flags := getattr(part, size)) is not None:
            added = environment.get(part.variable, "")
            yield BENCHMARKS[part.name].command(*shlex.split(f"{flags} {added}"))


def main(arguments: list[str]) -> int:
    """Run what the arguments name, or list the benchmarks. Return the exit code."""
    name, *flags = arguments or ["--help"]
    if name in ("-h", "--help"):
        print(f"{__doc__}\n{listing(BENCHMARKS)}")
        return 0
    if name in SUITES:
        size = " ".join(flags) or "normal"
        if size not in SIZES:
            print(f"SIZE must be small, normal or full, not {size}", file=sys.stderr)
            return 2
        return run_in_turn(commands_of(name, size, os.environ))
    if name.startswith("-"):
        name, flags = "compare", arguments
    if name in BENCHMARKS:
        os.execv(sys.executable, BENCHMARKS[name].command(*flags))
    print(f"There is no benchmark {name}. These exist:\n{listing(BENCHMARKS)}", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
