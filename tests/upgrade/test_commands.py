"""A job, a copy and a rewind that an earlier release's commands have left unfinished are resumed by today's."""

from contextlib import closing

from tests.cluster.backups.mistakes import now
from tests.cluster.harness import running_cluster, wait_until
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.support.keyed_tables import keep_history
from tests.support.triggers import create_table, put
from tests.upgrade.releases import check_out, python_of

RELEASE = "7246abae"
ITEMS = 100


def test_unfinished_work_is_resumed(tmp_path):
    check_out(RELEASE, tmp_path / "old")
    state = {"XDG_STATE_HOME": str(tmp_path / "state")}

    def numbers(table="orders"):
        items = client.scan(TableName=table, ConsistentRead=True)["Items"]
        return [each["n"]["N"] for each in items]

    def resumed(words, done):
        """Kill the old command when it has done some items, and start today's."""
        program = python_of(tmp_path / "old"), "-P", "-m", "admin"
        with closing(Command([*words, "--rate=5", "--parallel=1"], program, **state)):
            wait_until(done, PATIENCE_S, "the old command has begun", 0.05)
        assert done() < ITEMS
        return closing(Command(words, **state))

    def has_window():
        shown = client.describe_continuous_backups(TableName="orders")[
            "ContinuousBackupsDescription"
        ]
        times = shown["PointInTimeRecoveryDescription"]
        latest = times.get("LatestRestorableDateTime")
        return latest and latest > times["EarliestRestorableDateTime"]

    with (
        running_cluster(
            tmp_path / "data", "--storage-nodes=1", "--archive-interval=0.1"
        ) as cluster,
        closing(cluster.client()) as client,
    ):
        for name in ("orders", "copy"):
            create_table(client, name)
        keep_history(client, "orders")
        put(client, map(str, range(ITEMS)), n={"N": "0"})
        wait_until(has_window, PATIENCE_S, "the archive has begun")
        before, local = now(), ["orders", "--yes", f"--data-dir={cluster.data_dir}"]

        add = [
            "--update-expression=ADD n :one",
            '--expression-attribute-values={":one": {"N": "1"}}',
        ]
        with resumed(
            ["items", "update", *local, *add, "--all-items"], lambda: numbers().count("1")
        ) as command:
            command.await_text("resuming the job")
            assert (command.exit_code(), numbers()) == (0, ["1"] * ITEMS)

        copy = [
            "copy",
            "--follow",
            "--lease=2",
            f"--from={cluster.http}",
            f"--to={cluster.http}",
            "orders=copy",
        ]
        with resumed(copy, lambda: len(numbers("copy"))) as command:
            command.await_text("resumes the load")
            command.await_text("ready for the switch")
            assert numbers("copy") == ["1"] * ITEMS

        with resumed(["rewind", *local, f"--to={before}"], lambda: numbers().count("0")) as command:
            command.await_text("goes on with the rewind")
            assert (command.exit_code(), numbers()) == (0, ["0"] * ITEMS)
