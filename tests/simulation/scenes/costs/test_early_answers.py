"""A leader answers a committed write before it writes its engine. Nobody can tell, even if it dies in between."""

from storagenode.engines.engine import DATA
from tests.simulation.clusters.world import Exited
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, addition, place
from tests.support.partition import World, put


def test_a_write_is_answered_and_kept_although_its_leader_dies_at_the_engine(tmp_path):
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        counters = Counters(world, cluster)
        _, replica = counters.leader("a")
        engine, failed_at = replica._engine, []
        write = engine.write_behind

        def fail(mutations, **options):
            if DATA + counters.key("a") in dict(mutations):
                failed_at.append(world.now)
                raise Exited(9)
            write(mutations, **options)

        engine.write_behind = fail
        assert counters.call("UpdateItem", addition("a"))[0] == 200
        assert len(failed_at) == 1
        assert counters.leader("a") is None, "the answer came from the dead leader"
        for is_strong in (False, True):
            read = counters.call("GetItem", place("a") | {"ConsistentRead": is_strong})
            assert read[1]["Item"]["n"] == {"N": "2"}


def test_a_refusal_names_a_position_that_has_the_write_it_rests_on():
    world = World().lead()
    world.write(put("a"))
    world.write(put("a", "attribute_not_exists(pk)"))
    world.environment.turn()
    world.group.commit()
    written, refused = world.link.take()
    assert refused.code == "ConditionalCheckFailedException"
    assert refused.position == written.position
