"""A region gets a replica unless its processes may be older than the previous release."""

import pytest

from admin.control.upgrading import VersionReconciler
from catalog.cluster_version import OLDEST, SETTING
from catalog.rows import SettingRow
from router.regions import shared_tables
from runtime.cluster.catalog import update
from tests.simulation.parts import finish
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, play


@pytest.mark.parametrize(
    ("oldest", "error"),
    [(OLDEST, ""), (1, "ValidationException")],
    ids=["this release on older data", "the previous release amid its upgrade"],
)
def test_a_region_whose_catalog_has_an_older_version(monkeypatch, oldest, error):
    monkeypatch.setattr(shared_tables, "OLDEST", oldest)
    monkeypatch.setattr(VersionReconciler, "has_work", False)

    def script(scene):
        (admin,), seen = scene.b.admins, scene.b.routers[0].product.catalog
        row = admin.product.catalog.view.settings[SETTING]
        lower = SettingRow(SETTING, {"value": OLDEST - 1}, row.version + 1)
        finish(admin, admin.product.catalog.write([update(lower)]))
        scene.until(lambda: seen.view.cluster_version < OLDEST, "not-lowered")

        updates = [{"Create": {"RegionName": REGIONS["b"]}}]
        assert (
            scene.error_of(scene.a, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates) == error
        )
        if not error:
            scene.agree()

    play(script, 0, letters="ab", members="a")
