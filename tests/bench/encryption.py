"""What encryption adds to the CPU time of a request, in the router and three storage nodes together.

A plain and an encrypted cluster take turns in short rounds, so a busy machine affects them alike. Items have 1 KB.
"""

import argparse
import statistics
import tempfile
from pathlib import Path

import uvloop

from tests.bench.request_cost import OPERATIONS, microseconds
from tests.cluster.harness import running_cluster
from tests.support.keyed_tables import settled
from tests.upgrade.load import create_table


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=31, help="of each operation (31)")
    count = parser.parse_args().rounds
    flags = "--throughput=report", "--split-read-units=0", "--split-write-units=0"
    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory, "plain"), "--encryption=off", *flags) as plain,
        running_cluster(Path(directory, "encrypted"), *flags) as encrypted,
    ):
        tables = {"plain": plain, "default": encrypted, "kms-key": encrypted}
        for table, cluster in tables.items():
            create_table(cluster.client(), table)
        encrypted.client().update_table(TableName="kms-key", SSESpecification={"Enabled": True})
        settled(encrypted.client(), "kms-key")
        for table, cluster in tables.items():
            uvloop.run(microseconds(cluster, table, "put"))
        for name in OPERATIONS:
            rounds = [
                {
                    table: uvloop.run(microseconds(each, table, name))
                    for table, each in tables.items()
                }
                for _ in range(count)
            ]
            for table in tables:
                cost = statistics.median(each[table] for each in rounds)
                low, middle, high = statistics.quantiles(
                    each[table] / each["plain"] for each in rounds
                )
                print(
                    f"{name:12} {table:8} {cost:5.0f} us  {middle:.2f} of plain (quartiles {low:.2f} to {high:.2f})"
                )


if __name__ == "__main__":
    main()
