"""Real clusters with keys in Vault and in moto: refusals, outages, and starts in the middle of them."""

import random
import shutil
import time

import pytest

from tests.cluster.encryption.operating import encryption_of, quorate
from tests.cluster.harness import (
    data_directory,
    http_get,
    is_whole,
    node_id,
    running_cluster,
    scrub,
)
from tests.cluster.linearizability import find_violation
from tests.cluster.workload import Workload
from tests.support.keyed_tables import (
    INACCESSIBLE,
    ITEM,
    back_up,
    create,
    item_of,
    key_of,
    refused,
    settled,
    under,
)
from tests.support.servers.key_servers import MotoKms, Vault, silent
from tests.support.servers.s3_servers import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("vault", "moto_server")

QUICK = "--key-check-interval=0.5", "--no-restart"
NO_RETRIES = {"retries": {"total_max_attempts": 1}}


@pytest.fixture
def vault(tmp_path):
    with running(Vault(tmp_path / "vault")) as server:
        yield server


def wait_for_trouble(cluster, text):
    wait_until(lambda: text in str(encryption_of(cluster)["troubles"]), 60, text, 0.3)


def wait_for_locked(cluster, count):
    def has_count(node):
        return f"quorate_storagenode_tables_locked {count}.0" in http_get(node["metrics"])[1]

    wait_until(
        lambda: all(map(has_count, cluster.processes("storagenode"))), 60, f"{count} tables locked"
    )


def test_a_table_and_its_backup_move_from_moto_to_vault_and_to_a_new_version_there(tmp_path, vault):
    with running(MotoKms(tmp_path / "moto")) as moto:
        flags = *vault.flags, *moto.flags, *QUICK, "--storage-nodes=1"
        with running_cluster(tmp_path / "data", *flags) as cluster:
            client, first, second = cluster.client(), moto.new_key(), vault.new_key(derived=True)
            for missing in ("vault/none", "vault/../../sys/seal", "alias/none"):
                with refused("ValidationException", "NotFoundException"):
                    create(client, "orders", under(missing))
            create(client, "orders", under(first))
            backup = back_up(client, "orders")
            assert key_of(client, "orders") == first
            client.update_table(TableName="orders", SSESpecification=under("vault/orders"))
            assert key_of(client, "orders") == second
            vault.call("transit/keys/orders/rotate")
            quorate(cluster, "encryption", "rotate")
            vault.call("transit/keys/orders/config", min_decryption_version=2)
    with running_cluster(tmp_path / "data", *flags) as cluster:
        client = cluster.client()
        assert item_of(client, "orders") == ITEM
        client.delete_table(TableName="orders")
        client.restore_table_from_backup(
            TargetTableName="copy", BackupArn=backup, SSESpecificationOverride=under(second)
        )
        assert (key_of(client, "copy"), item_of(client, "copy")) == (second, ITEM)
    assert vault.token not in cluster.log_path.read_text()


@pytest.mark.damages
def test_a_denied_table_is_repaired_on_every_disk_without_its_key(tmp_path, vault):
    with running_cluster(tmp_path / "data", *vault.flags, *QUICK) as cluster:
        client = cluster.client()
        create(client, "orders", under(vault.new_key()))
        vault.allow("other")
        settled(client, "orders", INACCESSIBLE)
        with refused("ValidationException", "KMS key access denied error"):
            item_of(client, "orders")
        for name in [node["name"] for node in cluster.processes("storagenode")]:
            lost = {node_id(cluster, name)}
            cluster.kill(name)
            shutil.rmtree(data_directory(cluster, name))
            cluster.restart(name)
            wait_until(lambda lost=lost: is_whole(cluster, lost), 120, "the disk is replaced", 0.5)
        wait_for_locked(cluster, 1)
        vault.allow("*")
        settled(client, "orders")
        assert item_of(client, "orders") == ITEM
        assert scrub(cluster)[0] == 0


def test_an_expired_token_stops_nobody_even_if_every_process_restarts_in_turn(tmp_path, vault):
    with running_cluster(tmp_path / "data", *vault.flags, *QUICK) as cluster:
        client = cluster.client()
        create(client, "orders", under(vault.new_key()))
        vault.call("auth/token/revoke", token=vault.token)
        wait_for_trouble(cluster, "the token is not valid")
        for process in reversed(cluster.processes()):
            cluster.terminate(process["name"])
            cluster.restart(process["name"])
            cluster.wait_process_ready(process["name"])
            wait_for_locked(cluster, 0)
            assert item_of(client, "orders") == ITEM
        vault.renew_token()
        wait_until(lambda: not encryption_of(cluster)["troubles"], 60, "the new token is used", 0.3)


@pytest.mark.parametrize("seconds", [60])
def test_a_cold_start_while_the_key_service_is_away(tmp_path, vault, seconds):
    with running_cluster(tmp_path / "data", *vault.flags, "--no-restart") as cluster:
        create(cluster.client(), "orders", under(vault.new_key()))
        create(cluster.client(), "other", {})
        names = [process["name"] for process in cluster.processes()]
        with silent(vault):
            for step in (cluster.kill, cluster.restart):
                for name in names:
                    step(name)
            wait_until(cluster.is_ready, 60, "the cluster is ready")
            client, end = cluster.client(**NO_RETRIES), time.monotonic() + seconds
            while time.monotonic() < end:
                assert item_of(client, "other") == ITEM
                with refused("ServiceUnavailable", ""):
                    item_of(client, "orders")
            wait_for_trouble(cluster, "a key service does not answer")
        wait_for_locked(cluster, 0)
        assert item_of(client, "orders") == ITEM


@pytest.mark.parametrize("seconds", [10])
def test_load_does_not_notice_a_flapping_key_service(tmp_path, vault, seconds):
    chance, number = random.Random(39), 0
    with running_cluster(tmp_path / "data", *vault.flags, *QUICK) as cluster:
        create(cluster.client(), "orders", under(vault.new_key()))
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            number += 1
            with Workload(
                lambda: cluster.http,
                "orders",
                clients=2,
                keys=24,
                seed=number,
                prefix=f"r{number}-",
            ) as load:
                with silent(vault):
                    wait_for_trouble(cluster, "a key service does not answer")
                wait_until(
                    lambda: not encryption_of(cluster)["troubles"], 60, "it answers again", 0.3
                )
                if chance.random() < 0.3:
                    quorate(cluster, "encryption", "rotate")
            load.read_back()
            assert load.errors.keys() <= {"ConditionalCheckFailedException"}
            assert not any(map(find_violation, load.histories.values()))


@pytest.mark.timeout(1200)
def test_a_key_service_that_flaps_for_ten_minutes(tmp_path, vault):
    test_load_does_not_notice_a_flapping_key_service(tmp_path, vault, 600)
