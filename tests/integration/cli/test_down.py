"""`quorate down` with a real process as the supervisor."""

import subprocess
import sys

from cli import main as cli


def test_down_waits_until_the_supervisor_is_gone(tmp_path, capsys):
    supervisor = subprocess.Popen(
        [
            sys.executable,
            "-c",
            "import signal, sys, pathlib, time\nfrom cli.up.cluster_file import DataDirLock\n"
            "def stop(*_):\n    time.sleep(0.3)\n    sys.exit()\n"
            "signal.signal(signal.SIGTERM, stop)\n"
            "DataDirLock(pathlib.Path(sys.argv[1])).acquire(); print('held', flush=True)\n"
            "while True:\n    time.sleep(0.02)",  # (`pause` can miss a signal that comes just before it)
            str(tmp_path),
        ],
        stdout=subprocess.PIPE,
    )
    with supervisor:
        assert supervisor.stdout is not None
        assert supervisor.stdout.readline() == b"held\n"
        assert cli.main(["down", "--data-dir", str(tmp_path)]) == 0
        assert supervisor.wait(5) == 0
    assert capsys.readouterr().out == "quorate: stopped\n"
