"""Nothing is called a backup, and no master key is changed, while `--backup-hold-file` has a text."""

import pytest
from botocore.exceptions import ClientError

from cli.main import main as command
from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request

STEP = "save the master key first"
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}


def test_every_way_to_a_backup_is_refused_until_the_hold_ends(tmp_path, monkeypatch, capsys):
    hold, data = tmp_path / "hold", tmp_path / "data"
    hold.write_text(f"{STEP}\n")
    monkeypatch.setenv("QUORATE_BACKUP_HOLD_FILE", str(hold))

    def quorate(*words):
        return command([*words, "--data-dir", str(data)]), capsys.readouterr().err

    with running_cluster(data) as cluster:
        db = cluster.client()
        db.create_table(**create_request("orders", "S"))
        db.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
        assert command(["auth", "new-master-key", str(data / "master.key")]) == 0
        commands = [("backup", "first"), ("auth", "rotate-master-key", "--timeout", "0.1")]
        calls = [
            lambda: db.create_backup(TableName="orders", BackupName="first"),
            lambda: db.update_continuous_backups(TableName="orders", **RECOVERY),
        ]

        def check_refused(reason):
            for words in commands:
                status, said = quorate(*words)
                assert (status, reason in said) == (1, True), said
            for call in calls:
                with pytest.raises(ClientError, match=f"ContinuousBackupsUnavailable.*{reason}"):
                    call()

        check_refused(STEP)
        hold.unlink()
        check_refused("cannot be read")
        assert db.list_backups(BackupType="ALL")["BackupSummaries"] == []

        hold.touch()
        for call in calls:
            call()
        assert quorate(*commands[0])[0] == 0
        assert "the rotation goes on" in quorate(*commands[1])[1]
