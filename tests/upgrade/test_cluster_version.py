"""`quorate doctor` follows an upgrade from the previous release, whose end closes the way back."""

import json
import subprocess
import sys

from proto.wire.releases import PREVIOUS_RELEASE, RELEASE, TOO_OLD
from runtime.time_bounds import STOP_S
from tests.cluster.harness import ROOT, wait_until
from tests.upgrade.regions import A, Region, linked
from tests.upgrade.releases import PREVIOUS, SECOND_CANDIDATE, check_out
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
            (node, f"the admin that was asked runs {PREVIOUS_RELEASE}"),
            (admin, f"router {router} runs {PREVIOUS_RELEASE}"),
            (router, "no older process may turn up for another"),
        ):
            cluster.replace(name)
            wait_until(lambda r=reason: r in str(version_check(cluster)), STEP_S, reason)
        wait_until(lambda: version_check(cluster)["state"] == "passed", STEP_S, "the end", 5)

        cluster.gone_back |= {router, node}
        cluster.terminate(router, STOP_S)
        cluster.restart(router)
        refusal = f"refused the router {router}: it runs {PREVIOUS_RELEASE}"
        wait_until(lambda: refusal in cluster.log_path.read_text(), STEP_S, refusal)

        cluster.terminate(node, STOP_S)
        cluster.restart(node)
        assert cluster.exit_status(node) == EXIT_CONFIGURATION
        assert f"Start Quorate {RELEASE} or a newer one" in cluster.log_path.read_text()
    finally:
        cluster.stop()


def test_a_disk_of_1_0_0rc2_on_which_this_release_was_killed_needs_the_previous_one(tmp_path):
    check_out(SECOND_CANDIDATE, second := tmp_path / "second")
    check_out(PREVIOUS, previous := tmp_path / "previous")
    with linked(Region(tmp_path, A, second)) as (cluster,):
        cluster.create("orders", {"before": 1})
        (node,) = (each["name"] for each in cluster.processes("storagenode"))
        cluster.terminate(node, STOP_S)
        cluster.restart(node)
        wait_until(lambda: TOO_OLD in cluster.log_path.read_text(), STEP_S, "the node listens")
        cluster.kill(node)  # no admin of this release has acted

        cluster.gone_back |= {node}
        cluster.restart(node)
        assert cluster.exit_status(node) == EXIT_CONFIGURATION
        assert f"Start Quorate {PREVIOUS_RELEASE} or a newer one" in cluster.log_path.read_text()

        for source in (previous, ROOT):
            cluster.upgrade_at_once(source)
            assert cluster.items("orders") == {"before": 1}
