"""`quorate doctor` follows an upgrade from 1.0.0rc2, whose end closes the way back."""

import json
import subprocess
import sys

from runtime.time_bounds import STOP_S
from tests.cluster.harness import ROOT, wait_until
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import STEP_S, UpgradedCluster

EXIT_CONFIGURATION = 78


def version_check(cluster):
    doctor = ["-m", "admin", "doctor", "--json", f"--data-dir={cluster.data_dir}"]
    done = subprocess.run([sys.executable, *doctor], cwd=ROOT, capture_output=True, check=False)
    (check,) = (each for each in json.loads(done.stdout)["checks"] if each["check"] == "version")
    return check


def test_doctor_names_what_the_version_waits_for_and_then_the_way_back_is_closed(tmp_path):
    check_out(PREVIOUS, source := tmp_path / "old")
    flags = "--no-restart", "--storage-nodes=1", "--routers=1"
    cluster = UpgradedCluster(tmp_path / "data", *flags, source=source)
    cluster.start(STEP_S)
    try:
        node, admin, router = (
            cluster.processes(role)[0]["name"] for role in ("storagenode", "admin", "router")
        )
        for name, reason in (
            (node, "the admin that was asked runs 1.0.0rc2"),
            (admin, f"router {router} runs 1.0.0rc2"),
            (router, "no older process may turn up for another"),
        ):
            cluster.replace(name)
            wait_until(lambda r=reason: r in str(version_check(cluster)), STEP_S, reason)
        wait_until(lambda: version_check(cluster)["state"] == "passed", STEP_S, "the end", 5)

        cluster.gone_back |= {router, node}
        cluster.terminate(router, STOP_S)
        cluster.restart(router)
        refusal = f"refused the router {router}: it runs 1.0.0rc2"
        wait_until(lambda: refusal in cluster.log_path.read_text(), STEP_S, refusal)

        cluster.terminate(node, STOP_S)
        cluster.restart(node)
        assert cluster.exit_status(node) == EXIT_CONFIGURATION
        assert "Start Quorate 1.0.0rc3 or a newer one" in cluster.log_path.read_text()
    finally:
        cluster.stop()
