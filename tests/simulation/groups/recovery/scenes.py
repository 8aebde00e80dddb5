"""What the directed scenes of recoveries share."""

from tests.simulation.parts import wait


def view_of(cluster):
    return cluster.routers[0].product.catalog.view


def await_whole(cluster):
    """Wait until no job is left, and each group has three replicas that serve."""

    def why_not():
        for group, homes in cluster.homes().items():
            replicas = (n.replicas.get(group) for n in cluster.nodes if n.node_id in homes)
            if sum(each is not None and each.status.serves for each in replicas) != 3:
                return f"group {group} is on {sorted(homes)}; jobs: {list(view_of(cluster).jobs)}"
        return list(view_of(cluster).jobs.values())

    wait(cluster.world, why_not, "not-whole", 120.0)
