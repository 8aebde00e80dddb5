"""What other users of the machine, git and logs get of real processes."""

import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.harness import ROOT, LocalCluster, running_cluster
from tests.support.waiting import wait_until

PASSWORD = "hunter2-of-a-webhook"


class InProject(LocalCluster):
    """A cluster whose data directory has nothing of the test's."""

    def __init__(self, data_dir, *flags):
        super().__init__(data_dir, *flags)
        self.log_path = data_dir.parent.parent / "up.log"


def staged(project):
    """Return what `git add --all` takes."""
    for command in (["init", "--quiet"], ["add", "--all"]):
        subprocess.run(["git", *command], cwd=project, check=True, capture_output=True)
    return subprocess.check_output(["git", "ls-files"], cwd=project, text=True).split()


@pytest.mark.parametrize("is_shared", [False, True])
def test_up_leaves_nothing_to_other_users_or_to_git(tmp_path, monkeypatch, is_shared):
    project = tmp_path / "project"
    folder = project / ".quorate"
    folder.mkdir(parents=True)
    folder.chmod(0o755)
    own = (folder if is_shared else project) / "app.py"
    own.touch()
    monkeypatch.setenv("QUORATE_ALARM_TOPICS", f"ops=http://ada:{PASSWORD}@127.0.0.1:1/hook")
    monkeypatch.setenv("QUORATE_STREAM_RETENTION", "4321")
    with running_cluster(folder, "--storage-nodes=1", kind=InProject) as cluster:
        for process in cluster.processes():
            state = Path("/proc", str(process["pid"]))
            command = (state / "cmdline").read_text()
            assert PASSWORD not in command
            assert "--stream-retention" not in command
            assert "Umask:\t0077" in (state / "status").read_text()
            limits = (state / "limits").read_text().partition("Max core file size")[2]
            assert limits.split()[:2] == ["0", "0"]
        admin = cluster.process("admin-0")
        assert PASSWORD in Path(f"/proc/{admin['pid']}/environ").read_text()
        assert float(admin["env"]["QUORATE_STREAM_RETENTION"]) == 4321
        assert PASSWORD not in cluster.cluster_file.read_text() + cluster.log()
        expected = [".quorate/.gitignore"] * is_shared + [str(own.relative_to(project))]
        assert staged(project) == expected
        assert folder.stat().st_mode & 0o777 == (0o755 if is_shared else 0o700)
        ours = [each for each in folder.iterdir() if each != own]
        assert [each for each in ours if each.stat().st_mode & 0o077] == []


@contextmanager
def admin_by_hand(cluster, output, *flags):
    """Run an admin in place of the cluster's own, without a terminal."""
    own = cluster.process("admin-0")["argv"]
    command = [sys.executable, "-m", "admin", "admin", "--auth=enforce", "--insecure", *flags]
    command += ["--grpc-listen=127.0.0.1:0", "--metrics-listen=127.0.0.1:0"]
    for flag in ("--catalog", "--master-key-file"):
        command += [flag, own[own.index(flag) + 1]]
    with (
        output.open("ab") as log,
        subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log) as process,
    ):
        try:
            yield command[4:]
        finally:
            process.terminate()


def test_an_admin_without_a_terminal_demands_a_file_for_the_root_key(tmp_path):
    output, key = tmp_path / "admin.log", tmp_path / "root.key"
    with running_cluster(tmp_path / "data", "--storage-nodes=1", "--no-restart") as cluster:
        cluster.terminate("admin-0")
        with admin_by_hand(cluster, output):
            wait_until(lambda: "--root-key-output FILE" in output.read_text(), 30, "the demand")
        with admin_by_hand(cluster, output, f"--root-key-output={key}") as flags:
            wait_until(key.exists, 30, "the key")
            secret = key.read_text().split()[-1]
            flags.remove(f"--root-key-output={key}")
            done = subprocess.run(
                [sys.executable, "-m", "admin", "auth", "reset-root-key", "--", *flags],
                cwd=ROOT, capture_output=True, text=True, check=False,
            )  # fmt: skip
            assert (done.returncode, done.stdout) == (1, ""), done.stderr
            assert "--root-key-output FILE" in done.stderr
    assert secret not in output.read_text()
