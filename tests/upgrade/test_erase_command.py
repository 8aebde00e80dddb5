"""No pair of a command and an admin, one of them of 1.0.0rc2, erases without a count."""

import pytest

from tests.support.erasing import erase_arguments
from tests.support.triggers import create_table, put
from tests.upgrade.releases import PREVIOUS, check_out, python_of
from tests.upgrade.rolling import STEP_S, UpgradedCluster
from tests.upgrade.samples import ONE_OF_EACH, serving
from tests.upgrade.test_all_features import keys_in, quorate

TABLE, KEYS = "orders", {"ada", "bob"}
OLD_ARGUMENTS = "erase", TABLE, "--partition-key=ada", "--yes"
ARGUMENTS = erase_arguments(TABLE, keys=["ada"])


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    check_out(PREVIOUS, source := tmp_path_factory.mktemp("release") / "old")
    return source


def fill(client):
    create_table(client, TABLE)
    put(client, sorted(KEYS), TABLE)


def assert_refused(reason, ended):
    code, answer = ended
    assert (code, reason in answer["failure"]) == (1, True), answer


def test_nothing_is_erased_during_an_upgrade(tmp_path, source):
    cluster = UpgradedCluster(tmp_path / "data", "--no-restart", *ONE_OF_EACH, source=source)
    cluster.start(STEP_S)
    try:
        fill(client := cluster.client())
        assert_refused("an admin of 1.0.0rc2 cannot count", quorate(cluster, *ARGUMENTS))
        for role in ("storagenode", "admin"):
            cluster.replace(cluster.processes(role)[0]["name"])
        assert_refused("finish the upgrade", quorate(cluster, *ARGUMENTS))
        assert_refused(
            "finish the upgrade", quorate(cluster, *OLD_ARGUMENTS, python=python_of(source))
        )
        assert_refused("has no erasure", quorate(cluster, "erase", TABLE, "--report"))
        assert keys_in(client, TABLE) == KEYS
    finally:
        cluster.stop()


def test_the_command_of_1_0_0rc2_only_reports(tmp_path, source):
    with serving(tmp_path / "data", *ONE_OF_EACH) as cluster:
        fill(client := cluster.api("dynamodb"))
        old = python_of(source)
        assert_refused(
            "must name its number of items", quorate(cluster, *OLD_ARGUMENTS, python=old)
        )
        assert keys_in(client, TABLE) == KEYS
        assert quorate(cluster, *ARGUMENTS)[0] == 0
        _, report = quorate(cluster, "erase", TABLE, "--report", python=old)
        assert [(each["deleted"], each["left"]) for each in report["erasures"]] == [(1, 0)]
