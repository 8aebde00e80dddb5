"""A job, a copy and a rewind that an earlier release's commands have left unfinished are resumed by today's."""

from contextlib import closing

import pytest

from tests.cluster.harness import wait_until
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.support.keyed_tables import keep_history
from tests.support.triggers import create_table, put
from tests.upgrade.releases import python_of
from tests.upgrade.samples import ONE_OF_EACH, commits_of, now_s, opened, serving

pytestmark = pytest.mark.timeout(600)

FLAGS = (*ONE_OF_EACH, "--archive-interval=0.1", "--encryption=off")
ITEMS = 50
DONE = {"updated": "1", "copy": "0", "rewound": "0"}
"""By the table that a command writes, the number that it gives to each item."""


def command_for(table, cluster, rewind_to, *flags, **more):
    local = table, "--yes", f"--data-dir={cluster.data_dir}"
    add = "--update-expression=ADD n :one", '--expression-attribute-values={":one": {"N": "1"}}'
    ends = f"--from={cluster.http}", f"--to={cluster.http}"
    words = {
        "updated": ["items", "update", *local, *add, "--all-items"],
        "copy": ["copy", "--follow", "--lease=2", *ends, "original=copy"],
        "rewound": ["rewind", *local, f"--to={rewind_to:.3f}"],
    }
    state = str(cluster.data_dir / "state")
    return closing(Command([*words[table], *flags], **more, XDG_STATE_HOME=state))


def numbers(cluster, table):
    items = cluster.api("dynamodb").scan(TableName=table, ConsistentRead=True)["Items"]
    return [each["n"]["N"] for each in items]


def await_archive(client):
    """Return a time at which `rewound` was as it is now, and to which it can be restored."""

    def latest():
        shown = client.describe_continuous_backups(TableName="rewound")
        times = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
        return "LatestRestorableDateTime" in times and times["LatestRestorableDateTime"].timestamp()

    wait_until(latest, PATIENCE_S, "the archive has begun")
    time_s = now_s()
    wait_until(lambda: latest() > time_s + 0.01, PATIENCE_S, "the archive has that time")
    return time_s


def make(source, data):
    with serving(data, *FLAGS, source=source) as old:
        client, keys = old.api("dynamodb"), list(map(str, range(ITEMS)))
        for table in ("original", *DONE):
            create_table(client, table)
        keep_history(client, "rewound")
        for table in ("original", "updated", "rewound"):
            put(client, keys, table, n={"N": "0"})
        rewind_to = await_archive(client)
        put(client, keys, "rewound", n={"N": "1"})
        program = python_of(source), "-P", "-m", "admin"
        for table, number in DONE.items():
            with command_for(table, old, rewind_to, "--rate=5", "--parallel=1", program=program):
                wait_until(lambda t=table, n=number: n in numbers(old, t), PATIENCE_S, table)
    return {"rewind_to": rewind_to}


@pytest.mark.parametrize("commit", commits_of("commands"))
def test_unfinished_work_is_resumed(tmp_path, commit):
    with (
        opened("commands", commit, data := tmp_path / "data") as expected,
        serving(data, *FLAGS) as cluster,
    ):
        for table, number in DONE.items():
            assert 0 < numbers(cluster, table).count(number) < ITEMS, table
        with command_for("updated", cluster, expected["rewind_to"]) as command:
            command.await_text("resuming the job")
            assert command.exit_code() == 0
        with command_for("copy", cluster, expected["rewind_to"]) as command:
            command.await_text("resumes the load")
            command.await_text("ready for the switch")
        with command_for("rewound", cluster, expected["rewind_to"]) as command:
            command.await_text("goes on with the rewind")
            assert command.exit_code() == 0
        for table, number in DONE.items():
            assert numbers(cluster, table) == [number] * ITEMS, table
