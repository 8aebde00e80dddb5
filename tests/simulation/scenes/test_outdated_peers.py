"""A storage node whose hello names no release takes part only if its row is that of the previous release."""

import pytest
from msgspec.structs import replace

from catalog.rows import NodeRow
from proto.wire import link
from storagenode.joining import joining
from tests.simulation.clusters.copies import create, put
from tests.simulation.scenes.calm import calm_cluster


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

        def unnamed(hello, release):
            is_old = hello.name == old.name
            return replace(hello, batch=max(hello.batch, 0), release="" if is_old else release)

        with monkeypatch.context() as patch:
            patch.setattr(link, "replace", unnamed)
            patch.setattr(
                joining, "NodeRow", lambda *a, **kw: NodeRow(*a, **kw | {"can_repair": is_previous})
            )
            assert has_all_after(one=1) is is_previous
        assert (f"refused the storage node {old.name}" in caplog.text) is not is_previous
        assert has_all_after(two=2)
