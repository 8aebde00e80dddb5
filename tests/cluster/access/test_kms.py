"""KMS keys on real processes: several routers, a new master key, a restart."""

import boto3
import pytest

from cli.main import main as command
from tests.cluster.harness import CREDENTIALS, running_cluster


def clients(cluster):
    """Routers share a port and take turns by connection, so these reach both."""
    return [boto3.client("kms", endpoint_url=cluster.http, **CREDENTIALS) for _ in range(8)]


def test_a_kms_key_works_on_all_routers_and_survives_a_rotation_of_the_master_key(tmp_path):
    data = tmp_path / "data"
    master = data / "master.key"
    with running_cluster(data, "--routers", "2") as cluster:
        one, *others = clients(cluster)
        key = one.create_key()["KeyMetadata"]["Arn"]
        blob = one.encrypt(KeyId=key, Plaintext=b"secret")["CiphertextBlob"]
        for other in others:
            one.disable_key(KeyId=key)
            with pytest.raises(other.exceptions.DisabledException):
                other.decrypt(CiphertextBlob=blob)
            one.enable_key(KeyId=key)
            assert other.decrypt(CiphertextBlob=blob)["Plaintext"] == b"secret"
        assert command(["auth", "new-master-key", str(master)]) == 0
        assert command(["auth", "rotate-master-key", "--data-dir", str(data)]) == 0
    master.write_text(master.read_text().split()[-1])
    with running_cluster(data, "--routers", "2") as cluster:
        for client in clients(cluster):
            assert client.decrypt(CiphertextBlob=blob)["Plaintext"] == b"secret"
