"""A client keeps to one cluster, whatever its list of routers leads to."""

from contextlib import closing

import pytest

from quorate import errors
from quorate.client import Client
from quorate.testing import local
from tests.conformance.tables import create_request
from tests.local.grpc_api.relays import Relay


@pytest.fixture(scope="module")
def clusters():
    """Two open clusters. Each has one table, whose name tells which it is."""
    with local() as production, local() as staging:
        production.create_table(**create_request("production", "S"))
        staging.create_table(**create_request("staging", "S"))
        yield production.grpc_endpoint, staging.grpc_endpoint


def test_routers_of_two_clusters_get_no_request(clusters, connect):
    with closing(Relay(clusters[0])) as one, closing(Relay(clusters[1])) as other:
        for _ in range(4):  # a client begins at a random router
            with connect([one.address, other.address]) as client:
                with pytest.raises(ValueError, match="give the routers of one cluster"):
                    client.list_tables()
                with pytest.raises(ValueError, match="one cluster"), client.watch("staging"):
                    pass
        assert {name for name, _ in one.calls + other.calls} == {"Hello"}


def test_another_cluster_that_answers_later_does_not_stand_in(clusters):
    with closing(Relay(clusters[0])) as ours, closing(Relay(clusters[1])) as other:
        other.answering.clear()
        with Client([ours.address, other.address], timeout=60) as client:
            assert client.list_tables()["TableNames"] == ["production"]
            other.answering.set()
            ours.close()
            with pytest.raises(errors.Error):
                client.with_timeout(3).list_tables()
            client.close()  # the next request starts a new transport
            with pytest.raises(errors.NotExecuted):
                client.with_timeout(3).delete_table(TableName="staging")
        assert {name for name, _ in other.calls} == {"Hello"}


def test_a_cluster_that_replaces_the_first_at_all_addresses_is_taken(clusters):
    with (
        closing(Relay(clusters[0])) as one,
        closing(Relay(clusters[0])) as other,
        Client([one.address, other.address]) as client,
    ):
        assert client.list_tables()["TableNames"] == ["production"]
        for each in (one, other):
            each.lead_to(clusters[1])
        assert client.list_tables()["TableNames"] == ["staging"]
