"""A storage node whose hello names no release takes part only if its row is that of the previous release."""

import pytest
from msgspec.structs import replace

from catalog.rows import NodeRow
from proto.wire import link
from storagenode.joining import joining
from tests.simulation.clusters.copies import create, put
from tests.simulation.scenes.calm import calm_cluster


def start_as(patch, node, *, is_previous):
    """Let the next processes of a node name no release, and write the row of 1.0.0rc1 or of 0.17.6."""

    def unnamed(hello, release):
        is_old = hello.name == node.name
        return replace(hello, batch=max(hello.batch, 0), release="" if is_old else release)

    patch.setattr(link, "replace", unnamed)
    patch.setattr(
        joining, "NodeRow", lambda *a, **kw: NodeRow(*a, **kw | {"can_repair": is_previous})
    )


@pytest.mark.parametrize("is_previous", [True, False], ids=["1.0.0rc1", "0.17.6"])
def test_a_node_from_before_the_previous_release_gets_no_entries(
    tmp_path, monkeypatch, caplog, is_previous
):
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        create(cluster, "songs")
        old, other, _ = cluster.nodes

        def has_all_after(**items):
            old.end(machine=False)
            old.restart()
            world.run(world.now + 10.0)
            put(cluster, "songs", **items)
            world.run(world.now + 3.0)
            ours, theirs = (
                {group: each.applied_index for group, each in node.replicas.items()}
                for node in (old, other)
            )
            return all(ours[group] >= index for group, index in theirs.items() if group)

        with monkeypatch.context() as patch:
            start_as(patch, old, is_previous=is_previous)
            assert has_all_after(one=1) is is_previous
        assert (f"refused the storage node {old.name}" in caplog.text) is not is_previous
        assert has_all_after(two=2)


def test_a_refused_node_that_returns_with_the_previous_release_completes_the_majority(
    tmp_path, monkeypatch, caplog
):
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        create(cluster, "songs")
        old, _, third = cluster.nodes
        start_as(monkeypatch, old, is_previous=False)
        old.end(machine=False)
        old.restart()
        world.run(world.now + 10.0)
        assert f"refused the storage node {old.name}" in caplog.text

        # Its row stays the old one until the catalog has a majority, for which it is needed.
        third.end(machine=False)
        old.end(machine=False)
        start_as(monkeypatch, old, is_previous=True)
        old.restart()
        world.run(world.now + 60.0)
        put(cluster, "songs", one=1)
