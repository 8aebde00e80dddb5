"""`quorate up --regions` with three regions: the stretch cluster beside them, under TLS and signatures."""

import json

import pytest

from tests.cluster.regions import ONE_NODE, quorate, running_stretched
from tests.support.strong_tables import HERE, REGIONS

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def secured(tmp_path_factory, _without_history):
    """The regions are under one CA, and the stretch cluster under another."""
    folder = tmp_path_factory.mktemp("secured")
    for name in ("regional", "stretched"):
        assert quorate("certs", "create", str(folder / name)).returncode == 0
    tls = f"--cluster-tls={folder}/regional", f"--stretch-tls={folder}/stretched"
    with running_stretched(folder, (*ONE_NODE, *tls, "--auth=enforce", "--no-restart")) as running:
        yield running


def test_it_has_a_node_and_an_admin_in_each_region_and_commands_reach_it(secured):
    stretch = secured.stretch
    for region in REGIONS:
        assert stretch.share_of(region) == [f"storage-{region}-0", f"admin-{region}"]
    assert len(stretch.processes()) == 6
    keys = {(each.data_dir / "master.key").read_text() for each in (stretch, secured.regions[HERE])}
    assert len(keys) == 2
    assert stretch.run("wait").returncode == 0
    status = json.loads(stretch.run("status", "--json").stdout)
    assert {node["az"] for node in status["nodes"]} == set(REGIONS)
    assert "has no routers" in stretch.run("console", "--no-browser").stderr
