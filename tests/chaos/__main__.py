"""Break a real cluster under load, then give a verdict.

Without a FAULT: a mix of all that this machine allows, for --minutes. With one or more: each --rounds times. A
cluster of its own is started, unless --cluster names the data directory of one that `quorate up` runs.

Each round loads the cluster, does one fault and undoes it, waits until every partition takes writes again, and
reads everything back. Then the history of each item must be linearizable, global indexes what their table makes
them, a reader of the stream told of every change once and in order, and items gone whose time is over, no others.
Transactions must be serialisable, a bank's accounts always have the same sum, and nothing may be left prepared.
On a cluster of its own, functions on a stream must get every change, in order for each item. With
--all-features, DAX, a vector search and a restore must agree in the end with one more table, whose keys change.
With --storage-nodes, nodes join and leave between the faults, and the partitions must end on their copysets.
Clients do not retry. Exit status: 0 when all of that holds, 1 when it does not, 2 when nothing could be played, 3
when some histories could not be decided, 4 when a kind of fault was not seen to take effect in any of its rounds.
"""

import argparse
import atexit
import contextlib
import os
import random
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from runtime.settings.flags import whole_number
from tests import restore_shell
from tests.chaos import sick_machines, turnover
from tests.chaos.all_features import all_features
from tests.chaos.blob_files import ALWAYS, blobs_from, dress_large
from tests.chaos.clusters import AttachedCluster
from tests.chaos.containers import ContainerCluster, find_engine
from tests.chaos.disks import small_disk, why_not_mount
from tests.chaos.faults import FAULTS, Fault, Scene, undo_everything
from tests.chaos.feeds import FeedChecks
from tests.chaos.followers import BriefItems, IndexLag
from tests.chaos.gaps import Gap, Probe
from tests.chaos.network import find_firewall
from tests.chaos.sick_machines import soak
from tests.chaos.tables import INDEXES, ChaosTable, dress
from tests.chaos.timeline import availability, buckets, strip
from tests.chaos.transactions import TransactionThreads, left_open, open_accounts
from tests.chaos.triggers import counters_with_functions
from tests.cluster.harness import LocalCluster, running_cluster
from tests.cluster.linearizability import find_violation
from tests.cluster.operators import second_admin
from tests.cluster.workload import Dress, Workload
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

CLIENTS = 4
KEYS = 24
BEFORE_S = 1.0
AFTER_S = 0.75
RECOVER_S = 300.0
SMALL_DISK_NODE = "storage-az3-0"
SMALL_DISK_MB = 384
LARGE_ITEMS_DISK_MB = 2048
"""The stream keeps two images of every write for five minutes."""
# Of a cluster of our own: shards of streams end, and their records go, while it is looked at.
FEED_FLAGS = ("--stream-shard-age", "20", "--stream-retention", "300")


@dataclass
class Round:
    """What one fault did.

    Attributes:
        fault: Its name.
        did: What was done.
        gap: What writers saw.
        index_lag_s: The longest that an acknowledged write took to be in the indexes.
        held_s: Of transactions that a router left prepared when it died: until their items were writable.
        transactions: How many were done, by kind.
        operations: By clients, without the ones that only look at indexes and streams.
        errors: Failures by kind.
        violations: Of any kind.
        undecided: Histories that took too long to judge.
        counts: Acknowledged writes over time.
        effects: As `Scene.effects`.
    """

    fault: str
    did: str
    gap: Gap
    index_lag_s: float
    held_s: list[float]
    transactions: Counter[str]
    operations: int
    errors: dict[str, int]
    violations: list[str]
    undecided: list[str]
    counts: list[int]
    effects: dict[str, bool]


def play(
    table: ChaosTable,
    feeds: FeedChecks,
    fault: Fault,
    scene: Scene,
    number: int,
    seed: int,
    dress: Dress,
) -> Round:
    """One fault under load, and the check of what clients saw."""
    cluster = scene.cluster
    keys = table.key_by_group()
    began = time.monotonic()
    with ExitStack() as stack:
        # One writer per partition, whose gaps are measured, beside the load whose histories are checked.
        probes = [
            stack.enter_context(Probe(lambda: cluster.http, table.name, key, clients=1))
            for key in keys.values()
        ]
        load = Workload(
            lambda: cluster.http, table.name, clients=CLIENTS, keys=KEYS,
            seed=seed + number, prefix=f"r{number}-", dress=dress,
        )  # fmt: skip
        feeds.ledger.watch(load.histories)
        brief = BriefItems(lambda: cluster.http, table.name, f"r{number}-brief-", seed + number)
        lag = IndexLag(lambda: cluster.http, table.name, INDEXES, table.markers)
        tables = (table.name, table.plain_name)
        bank = TransactionThreads(lambda: cluster.http, tables, f"r{number}-", seed + number)
        scene.call_crowd = bank.call_crowd
        for clients in (load, brief, lag, bank):
            stack.enter_context(clients)
        time.sleep(BEFORE_S)
        did = fault.strike(scene)
        table.wait_writable(RECOVER_S)
        # One fault at a time: the next one finds everybody back.
        wait_until(cluster.is_ready, RECOVER_S, "every process ready", 0.2)
        time.sleep(AFTER_S)
    ended = time.monotonic()
    load.read_back()
    gaps = [probe.gap_since(scene.struck_at) for probe in probes]
    worst = max(gaps, key=lambda gap: gap.gap_s)
    errors = Counter(load.errors) + bank.failures()
    for probe in probes:
        errors += Counter(probe.failure_counts())
    errors.pop("ConditionalCheckFailedException", None)  # an answer like another
    # Each history ends with a strong read, which the search below holds to the writes.
    last_read = {key: history[-1].result for key, history in load.histories.items()}
    found = brief.violations + feeds.settle(load.histories, last_read | brief.renewed)
    found += scene.violations + left_open(cluster)
    found += bank.judge()
    undecided: list[str] = []
    for key, history in load.histories.items():
        try:
            violation = find_violation(history)
        except RuntimeError as error:
            undecided.append(f"{key}: {error}")
            continue
        if violation is not None:
            found.append(f"{key}: {violation}")
    written = [moment for probe in probes for moment in probe.acknowledged_at]
    return Round(
        fault.name,
        did,
        Gap(worst.gap_s, worst.first_write_s, sum(errors.values())),
        lag.longest_since(scene.struck_at),
        bank.held_s(),
        bank.done(),
        sum(map(len, load.histories.values())) + len(written) + bank.done().total(),
        dict(errors),
        found,
        undecided,
        buckets([*load.acknowledged_at, *written], began, ended),
        scene.effects,
    )


def without_effect(rounds: list[Round]) -> list[str]:
    """Name the kinds of faults that had all their effects in none of their rounds, with what was not seen."""
    proven = {one.fault for one in rounds if one.effects and all(one.effects.values())}
    unseen = {
        one.fault: [effect for effect, was_seen in one.effects.items() if not was_seen]
        for one in rounds
        if one.fault not in proven
    }
    return [
        f"{name}: not seen that {' or that '.join(unseen[name]) or 'it did anything'}"
        for name in unseen
    ]


def report(rounds: list[Round], left: list[str], feeds: FeedChecks, seconds: float) -> int:
    """Print the verdict, `left` being what was wrong at the very end; returns the exit status."""
    by_fault: dict[str, list[Round]] = defaultdict(list)
    for played in rounds:
        by_fault[played.fault].append(played)
    head = (
        f"{'fault':16} {'rounds':>6} {'write gap':>11} {'longest':>9} {'index lag':>11} {'longest':>9}"
        f" {'held':>8} {'longest':>9} {'operations':>11} {'failed':>7}"
    )
    print(f"\n{head}")
    for name, played in sorted(by_fault.items()):
        widths = [one.gap.gap_s for one in played]
        lags = [one.index_lag_s for one in played]
        held = [seconds for one in played for seconds in one.held_s]
        until = f"{median(held):6.2f} s {max(held):7.2f} s" if held else f"{'-':>8} {'-':>9}"
        print(
            f"{name:16} {len(played):6} {median(widths):9.2f} s {max(widths):7.2f} s"
            f" {median(lags):9.2f} s {max(lags):7.2f} s {until}"
            f" {sum(one.operations for one in played):11} {sum(one.gap.failed for one in played):7}"
        )
    print("held: how long items were not writable that a killed router had left prepared")
    operations = sum(one.operations for one in rounds)
    counts = [count for one in rounds for count in one.counts]
    broken = [violation for one in rounds for violation in one.violations] + left
    print(
        f"\n{len(rounds)} faults in {seconds / 60:.1f} minutes, {operations} operations without retries,"
        f" {sum(one.gap.failed for one in rounds)} failed; some write was acknowledged in"
        f" {availability(counts) * 100:.1f} % of all quarter seconds"
    )
    print(
        f"{feeds.ledger.records} records of the stream read, {feeds.ledger.expired} of them of expired items;"
        f" {feeds.compared.entries} entries of indexes compared"
    )
    done = sum((one.transactions for one in rounds), Counter())
    kinds = ", ".join(f"{count} {kind}" for kind, count in sorted(done.items()))
    print(f"transactions: {kinds}; {sum(len(one.held_s) for one in rounds)} were left prepared")
    undecided = [text for one in rounds for text in one.undecided]
    verdict = "linearizable, nothing lost; transactions serialisable; indexes and streams exact"
    if broken:
        verdict = "VIOLATIONS"
    elif undecided:
        verdict = (
            f"no violation found, {len(undecided)} histories too tangled to decide;"
            " transactions serialisable; indexes and streams exact"
        )
    print(f"verdict: {verdict}")
    for violation in broken:
        print(f"  {violation}")
    for text in undecided:
        print(f"  not decided: {text}")
    idle = without_effect(rounds)
    for text in idle:
        print(f"  without effect: {text}")
    return 1 if broken else 3 if undecided else 4 if idle else 0


def choose(options: argparse.Namespace, cluster: LocalCluster) -> list[Fault]:
    """The faults to play from; says which are left out, and why."""
    wanted = options.faults or (soak.FAULTS if options.soak else list(FAULTS))
    able = []
    for name in wanted:
        fault = FAULTS[name]
        reason = fault.why_not(cluster)
        if options.target and not reason:
            reason = fault.why_not_target(cluster, options.target)
        if fault.harms_data and options.cluster and not options.faults:
            reason = reason or "it harms data; name it to have it on a cluster of yours"
        if reason:
            print(f"skipped {name}: {reason}")
        else:
            able.append(fault)
    return able


def attach(options: argparse.Namespace) -> LocalCluster:
    """The user's cluster, not looked at yet."""
    if options.cluster:
        return AttachedCluster(Path(options.cluster).resolve())
    engine = find_engine()
    if isinstance(engine, str):
        sys.exit(f"no container engine: {engine}")
    return ContainerCluster(engine, options.compose)


@contextmanager
def some_cluster(options: argparse.Namespace) -> Iterator[LocalCluster]:
    """The user's, or one of our own with two routers and, when root, a small disk for one storage node."""
    if options.cluster or options.compose:
        attached = attach(options)
        attached.start()
        try:
            yield attached
        finally:
            attached.stop()
        return
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-chaos-")))
        data = directory / "data"
        stack.enter_context(sick_machines.hooked(directory / "machines"))
        if options.large_items:
            stack.enter_context(blobs_from(ALWAYS))
        size_mb = LARGE_ITEMS_DISK_MB if options.large_items or options.soak else SMALL_DISK_MB
        wants_disk = not options.faults or "full-disk" in options.faults
        if wants_disk and not why_not_mount():
            with contextlib.suppress(OSError):
                stack.enter_context(small_disk(data / SMALL_DISK_NODE, size_mb))
        dax = [f"--dax-ports={free_ports(1)[0]}"] if options.all_features else []
        flags = ["--routers", "2", "--no-restart", *FEED_FLAGS, *dax]
        kind = LocalCluster
        if options.storage_nodes:
            flags += ["--storage-nodes", str(options.storage_nodes)]
            kind = turnover.ScalingCluster
        if options.soak:
            flags += stack.enter_context(soak.production_flags(directory / "certs"))
        cluster = stack.enter_context(running_cluster(data, *flags, kind=kind))
        if options.soak:
            stack.enter_context(soak.signed_in(cluster))
        yield cluster


@contextmanager
def undone(cluster: LocalCluster) -> Iterator[None]:
    """However the block is left, no fault is on behind it."""
    try:
        yield
    except BaseException:
        undo_everything(cluster)
        raise


def end_once() -> None:
    """The first Ctrl-C or SIGTERM ends the run, on whose way out the fault is undone; later ones change nothing."""

    def again(*_: object) -> None:
        os.write(2, b"ending: the fault is undone first\n")

    def first(number: int, _: object) -> None:
        for each in (signal.SIGINT, signal.SIGTERM):
            signal.signal(each, again)
        # (The interpreter takes its handlers away before it ends.)
        for each in (signal.SIGINT, signal.SIGTERM):
            atexit.register(signal.signal, each, signal.SIG_IGN)
        again()
        sys.exit(128 + number)

    for each in (signal.SIGINT, signal.SIGTERM):
        signal.signal(each, first)


def parse(argv: list[str]) -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.chaos",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="faults:\n"
        + "\n".join(f"  {fault.name:16} {fault.text}" for fault in FAULTS.values()),
    )
    parser.add_argument("faults", nargs="*", metavar="FAULT", help="only these (see below)")
    parser.add_argument(
        "--cluster", default="", metavar="DIR", help="data directory of a running cluster"
    )
    parser.add_argument(
        "--compose",
        default="",
        metavar="PROJECT",
        help="compose project of a cluster in containers",
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="length of a mixed run (10)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each named fault (3)")
    parser.add_argument("--target", default="", metavar="NAME", help="victim: a process, or a zone")
    parser.add_argument(
        "--seed", type=int, default=0, help="chooses faults and victims; 0 picks one"
    )
    parser.add_argument(
        "--large-items",
        action="store_true",
        help="write items of 1 to 4 KB; a cluster of our own keeps them in blob files from the start",
    )
    parser.add_argument(
        "--all-features",
        action="store_true",
        help="also use vectors, DAX, a trigger and recovery on one table, and rotate keys; after .ci/install-tools",
    )
    parser.add_argument(
        "--storage-nodes",
        type=whole_number(turnover.NODES_MIN, 30),
        metavar="N",
        help="start so many storage nodes, and let nodes join and leave all along",
    )
    parser.add_argument(
        "--soak",
        action="store_true",
        help="sick machines in a cluster with TLS, signatures and scheduled backups; looks for leaks",
    )
    options = parser.parse_args(argv)
    others = options.cluster, options.compose, options.all_features, options.storage_nodes
    if options.soak and (any(others) or set(options.faults) - set(soak.FAULTS)):
        parser.error(f"--soak sets up its own cluster, and has the faults {', '.join(soak.FAULTS)}")
    if options.storage_nodes and (options.cluster or options.compose):
        parser.error("--storage-nodes deletes nodes, so it runs only on a cluster of its own")
    if options.all_features and (options.cluster or options.compose):
        parser.error("--all-features destroys master keys, so it runs only on a cluster of its own")
    unknown = [name for name in options.faults if name not in FAULTS]
    if unknown:
        parser.error(f"no such fault: {', '.join(unknown)}")
    return options


def order(options: argparse.Namespace, able: list[Fault], chance: random.Random) -> Iterator[Fault]:
    """The faults to play, one after the other, until it is enough."""
    if options.faults:
        for fault in able:
            for _ in range(options.rounds):
                yield fault
        return
    end = time.monotonic() + options.minutes * 60
    first = list(able)
    chance.shuffle(first)  # each once, then as it comes
    while time.monotonic() < end:
        if options.soak and not first:  # its thirds are compared, so they get the same mix
            first = chance.sample(able, len(able))
        yield first.pop() if first else chance.choices(able, [fault.weight for fault in able])[0]


def main(argv: list[str]) -> int:
    """Run; returns the exit status."""
    options = parse(argv)
    if options.cluster or options.compose:
        restore_shell()
    seed = options.seed or random.SystemRandom().randrange(1, 1 << 30)
    chance = random.Random(seed)
    end_once()
    firewall = find_firewall()
    if not isinstance(firewall, str):
        firewall.clear_stale()
    rounds: list[Round] = []
    began = time.monotonic()
    with (
        some_cluster(options) as cluster,
        ChaosTable(cluster, f"chaos-{seed}-{os.getpid()}") as table,
        undone(cluster),
        FeedChecks(cluster, table, seed) as feeds,
        contextlib.nullcontext()
        if options.cluster or options.compose or options.soak
        else counters_with_functions(cluster, "counters") as counters,
        all_features(cluster) if options.all_features else contextlib.nullcontext() as features,
        second_admin(cluster) if options.soak else contextlib.nullcontext() as admin,
    ):
        print(f"seed {seed}, {cluster.http}, {len(cluster.processes())} processes")
        open_accounts(cluster.http, (table.name, table.plain_name))
        able = choose(options, cluster)
        if not able:
            return 2
        # Its chance is its own, so that a seed gives the same faults however quickly nodes leave.
        nodes = turnover.Turnover(cluster, random.Random(seed)) if options.storage_nodes else None
        soaking = soak.Soak(cluster, table, admin, feeds) if options.soak else None
        for number, fault in enumerate(order(options, able, chance)):
            if soaking:
                soaking.before_round(number)
            if nodes and (change := nodes.change()):
                print(f"{time.monotonic() - began:5.0f} s  {change}", flush=True)
            groups = list(table.key_by_group())
            tables = (table.name, table.plain_name)
            scene = Scene(cluster, chance, groups, tables, target=options.target)
            attributes = dress_large if options.large_items else dress
            with features.rotating(chance) if features else contextlib.nullcontext():
                played = play(table, feeds, fault, scene, number, seed, attributes)
            rounds.append(played)
            verdict = "linearizable, transactions serialisable, indexes and streams exact"
            if played.violations:
                verdict = f"VIOLATION {played.violations[0]}"
            elif played.undecided:
                verdict = f"{len(played.undecided)} histories not decided"
            kinds = f" {played.errors}" if played.errors else ""
            held = ""
            if played.held_s:
                held = (
                    f" items left prepared by {len(played.held_s)} transactions writable after"
                    f" {max(played.held_s):.2f} s,"
                )
            print(
                f"{time.monotonic() - began:5.0f} s  {played.did}\n"
                f"         |{strip(played.counts)}|\n"
                f"         longest write gap of a partition {played.gap.gap_s:.2f} s, index lag"
                f" {played.index_lag_s:.2f} s,{held}"
                f" {played.operations} operations, {played.gap.failed} failed{kinds}, {verdict}",
                flush=True,
            )
            for text in without_effect([played]):
                print(f"         {text}", flush=True)
        if missed := {fault.name for fault in able} - {one.fault for one in rounds}:
            print(f"no time for {', '.join(sorted(missed))}")
        left = []
        if nodes:  # first, so that the other checks see what the last moves have left
            left += nodes.violations()
            print(nodes)
        left += feeds.settle({}, {}, overdue_s=0.0)
        for checked in filter(None, (counters, features, soaking)):
            left += checked.violations()
            print(checked)
    return report(rounds, left, feeds, time.monotonic() - began)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
