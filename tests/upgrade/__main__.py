"""Upgrade a real cluster of an earlier commit under load, process by process, as docs/run/upgrading.md says.

Exit code 0 means that nothing is lost and no request failed, apart from conflicts of TransactGetItems, which are
repeated and counted. After a failure, data and logs are kept.
"""

import argparse
import shutil
import tempfile
import threading
from pathlib import Path

from runtime.settings.flags import whole_number
from tests.cluster.harness import scrub
from tests.upgrade.load import Customer, check, create_table, create_tables, numbers
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import ORDER, STEP_S, UpgradedCluster, raise_failure, serve


def upgrade(cluster: UpgradedCluster, clients: int, rounds: int, *, goes_back: bool) -> None:
    """Replace the processes under load, or all but one and return to the old ones. Then check the data.

    Raises:
        AssertionError: A request failed, or something is lost.
    """
    client = cluster.client()
    names = [process["name"] for role in ORDER for process in cluster.processes(role)]
    if goes_back:
        names.pop()  # without an old process the cluster version would rise, which closes the way back
    steps = [(cluster.replace, name, "replaced") for name in names]
    if goes_back:
        steps += [(cluster.go_back, name, "back") for name in reversed(names)]
    key, tables = numbers(pk=1, sk=1), []
    stopping = threading.Event()
    customers = [Customer(cluster, number, stopping) for number in range(clients)]
    for customer in customers:
        customer.start()
    try:
        serve(customers, rounds, "all processes old")
        for exchange, name, state in steps:
            exchange(name)
            # The control plane must work in every mix of releases too.
            tables.append(table := f"{name}-{state}")
            create_table(client, table)
            client.put_item(TableName=table, Item=key)
            serve(customers, rounds, f"{name} {state}")
    finally:
        stopping.set()
        for customer in customers:
            customer.join()
    raise_failure(customers)
    for line in check(cluster, customers):
        print(line, flush=True)
    for table in tables:
        assert client.scan(TableName=table, ConsistentRead=True)["Items"] == [key], table
    status, output = scrub(cluster)
    assert status == 0, output
    print("scrub: all replicas agree")
    assert "Traceback" not in cluster.log_path.read_text(), "a process logged an exception"
    conflicts = sum(each.conflicts for each in customers)
    but = f" except {conflicts} TransactGetItems that met a conflict" if conflicts else ""
    print(f"upgrade: nothing is lost, and no request failed{but}")


def main() -> None:
    """Run one upgrade."""
    parser = argparse.ArgumentParser(prog="python -m tests.upgrade", description=__doc__)
    parser.add_argument("--commit", default=PREVIOUS, help="to upgrade from (%(default)s)")
    parser.add_argument(
        "--clients", type=whole_number(1, 64), default=4, help="that run at a time (%(default)s)"
    )
    parser.add_argument(
        "--rounds",
        type=whole_number(1, 10_000),
        default=25,
        help="of nine requests, for each client after each step (%(default)s)",
    )
    parser.add_argument(
        "--back", action="store_true", help="stop before the last router, and go back"
    )
    flags = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="quorate-upgrade-"))
    source = directory / "source"
    check_out(flags.commit, source)
    cluster = UpgradedCluster(directory / "data", "--no-restart", "--routers", "2", source=source)
    print(f"upgrading from {flags.commit}; the cluster logs to {cluster.log_path}", flush=True)
    cluster.start(STEP_S)
    try:
        create_tables(cluster.client())
        upgrade(cluster, flags.clients, flags.rounds, goes_back=flags.back)
    finally:
        cluster.stop()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
