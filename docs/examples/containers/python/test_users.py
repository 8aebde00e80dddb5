"""Quorate in Testcontainers: `pip install -r requirements.txt && pytest`."""

import os
from pathlib import Path
from urllib.request import Request, urlopen

import boto3
import pytest
from testcontainers.core.config import ConnectionMode
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HttpWaitStrategy

SEED = Path(__file__).resolve().parents[1] / "seed"


@pytest.fixture(scope="session")
def endpoint():
    container = (
        DockerContainer(os.environ.get("QUORATE_IMAGE", "quorate"))
        .with_command("local --seed /seed")
        .with_volume_mapping(SEED, "/seed")
        .with_exposed_ports(8000)
        .waiting_for(HttpWaitStrategy(8000, "/healthz"))
    )
    # Nothing authenticates requests, and Testcontainers would publish the port on all addresses.
    engine = container.get_docker_client()
    if (engine.get_connection_mode(), engine.host()) == (ConnectionMode.docker_host, "localhost"):
        container.ports["8000"] = ("127.0.0.1", None)
    with container:
        yield f"http://{container.get_container_host_ip()}:{container.get_exposed_port(8000)}"


@pytest.fixture
def users(endpoint):
    urlopen(Request(f"{endpoint}/_quorate/reset", method="POST")).close()
    session = boto3.Session("test", "test", region_name="us-east-1")
    return session.resource("dynamodb", endpoint_url=endpoint).Table("users")


def test_a_user_is_added(users):
    users.put_item(Item={"id": "grace"})
    assert users.scan()["Count"] == 3


def test_each_test_begins_with_the_seed(users):
    assert users.scan()["Count"] == 2
