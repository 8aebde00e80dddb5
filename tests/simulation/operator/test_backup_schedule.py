"""An encrypted cluster keeps its schedule of backups while its admin dies and its store goes away."""

from contextlib import ExitStack
from dataclasses import replace
from unittest import mock

from admin.control.cluster_backups.backup_schedule import scheduled_backups
from runtime.access.secret_cipher import MasterKey
from tests.conformance.tables import create_request
from tests.simulation.clusters.checks import check_log
from tests.simulation.clusters.cluster import Site
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import stage
from tests.simulation.operator.installation import SMALL, Installation
from tests.simulation.operator.volume import Volume

INTERVAL_S = 6.0


def play(site, store):
    admin, catalog = site.admin, site.router.product.catalog

    def restart_admin():
        admin.end(machine=True)
        admin.restart()

    def states():
        return [each.row.status for each in scheduled_backups(catalog.view)]

    def verified():
        return [each.row for each in scheduled_backups(catalog.view) if each.is_verified]

    def failing():
        return admin.product._platform.registry.get_sample_value(
            "quorate_admin_backup_schedule_failing"
        )

    def run_until(holds):
        assert site.world.run(site.world.now + 60, holds), scheduled_backups(catalog.view)

    site.call("CreateTable", **create_request("items", "S"))
    site.call("PutItem", TableName="items", Item={"pk": {"S": "a"}})
    admin.options = replace(
        admin.options,
        backup_interval_s=INTERVAL_S,
        backup_retention_days=1 / 86_400,
        backup_verify_interval_s=1.0,
    )
    restart_admin()
    for status in ("CREATING", "DELETING"):
        run_until(lambda status=status: status in states())
        restart_admin()
    run_until(lambda: states() == ["AVAILABLE"] and verified() and not failing())
    (last,) = verified()

    store.unmount("away")
    run_until(failing)
    site.wait(INTERVAL_S)
    assert last in [each.row for each in scheduled_backups(catalog.view)]
    store.mount()
    run_until(lambda: verified() and verified()[-1].sequence > last.sequence and not failing())
    restored = site.quorate("restore", "--backup", verified()[0].name, "--table=items", "--to=copy")
    assert (restored.code, site.keys_in("copy")) == (0, {"a"})


def test_the_schedule_outlasts_its_admin_and_an_outage_of_the_store():
    with stage(1) as (world, directory, error_log), ExitStack() as stack:
        for bound in SMALL:
            stack.enter_context(mock.patch.object(*bound))
        world.archive_store = Volume(world)
        world.after_turn = lambda _: check_log(world, error_log)
        where, keys = Site(REGION, "", {}, 3, 1), [MasterKey.from_text("of the cluster")]
        play(Installation(world, directory, Network(world), where, keys), world.archive_store)
