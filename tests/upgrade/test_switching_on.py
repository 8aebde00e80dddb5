"""The cases of `make switch-on`: data of a release without authentication, rolling restarts, and regions."""

import pytest

from runtime.process.key_files import read_access_key
from tests.cluster.harness import LocalCluster, wait_until
from tests.cluster.regions import ONE_NODE, THERE, running_regions
from tests.cluster.switching_on import FLAGS, ITEM, STRANGER, TABLE, Operator
from tests.damage.old_data import unpack

LAST_OPEN_RELEASE = "b06e3d6"


@pytest.fixture(autouse=True)
def _no_metadata_service(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@pytest.mark.timeout(900)
def test_old_data_stays_open_until_rolling_restarts_close_it(tmp_path, monkeypatch, request):
    unpack(LAST_OPEN_RELEASE, tmp_path / "data")
    cluster = LocalCluster(tmp_path / "data", *FLAGS, "--no-restart")
    request.addfinalizer(cluster.stop)
    cluster.start(180)
    operator = Operator(cluster)
    operator.create_table()
    operator.check_open()
    operator.create_app()

    def restart_all(mode):
        with monkeypatch.context() as patch:
            if mode is not None:
                patch.setenv("QUORATE_AUTH", mode)
            for name in ("admin-0", "router-0", "router-1"):
                operator.allows_reset = name.startswith("router")
                cluster.terminate(name)
                cluster.restart(name, "--insecure")  # its links stay plain
                cluster.wait_process_ready(name, 120)
                operator.allows_reset = False
                operator.let_load_run()

    with operator.under_load():
        operator.switch_on(restart_all)
        operator.rotate_access_key()
        operator.rotate_master_key()
        restart_all(None)  # without the flag, and without the old master key
        operator.wait_for_mode("enforce")
    operator.run("auth", "rotate-master-key", "--end-sessions")
    wait_until(lambda: operator.refusal(operator.session), 30, "the session has ended")
    assert operator.refusal(operator.app) is None
    places = operator.stop_and_search()
    operator.check_audit_file()
    print(
        f"\n{operator.served.total()} signed requests, none failed; {len(operator.secrets)} secrets and "
        f"{len(operator.signatures)} signatures are in none of {len(places)} places"
    )


def test_regions_replicate_while_they_enforce(tmp_path):
    with running_regions(tmp_path, flags=(*ONE_NODE, "--auth=enforce")) as regions:
        here, there = (Operator(region, region.name) for region in regions)
        root = read_access_key(regions[0].data_dir.parent / "root.key")
        here.create_table(root)
        near, far = here.client("dynamodb", root), there.client("dynamodb", root)
        near.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}])

        def is_active():
            replicas = near.describe_table(TableName=TABLE)["Table"].get("Replicas", ())
            return {each["ReplicaStatus"] for each in replicas} == {"ACTIVE"}

        wait_until(is_active, 120, "the replica", 0.5)
        assert there.refusal(root) is None
        assert there.refusal(STRANGER) == "UnrecognizedClientException"
        far.delete_item(TableName=TABLE, Key=ITEM)
        wait_until(
            lambda: "Item" not in near.get_item(TableName=TABLE, Key=ITEM), 60, "the deletion", 0.2
        )
        assert THERE in here.run("regions", "compare", TABLE)
    assert root.secret not in (tmp_path / "log").read_text()
