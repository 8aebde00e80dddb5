"""One link between two regions is cut, again and again, and writes in all three pause only briefly."""

from itertools import combinations, product

from runtime.cluster.routing.forwarding import AGAIN_S
from tests.simulation.clusters.clients import definition
from tests.simulation.strong.installation import REGIONS, A, three_regions

TABLE = "things"
WRITERS = 3
"""In each region. With several, answers still arrive after a request that the cut will swallow was sent."""
PAUSE_S = 2.0
"""At round trips of up to 150 ms. Most pauses take half of it."""
PAUSES_S = {"silent": PAUSE_S, "one way": PAUSE_S + AGAIN_S, "with resets": PAUSE_S}
"""Behind a cut in one direction, the leader still answers an earlier long poll. The router then tries twice."""


class Writer:
    """Adds to a counter of its own, one request after the other.

    Attributes:
        done: When each acknowledged addition was sent, and how long the writer had then been without a success.
        failures: The requests that failed, or were done twice.
    """

    def __init__(self, regions, region, number):
        self._world, self._router = regions.world, regions.clusters[region].routers[0]
        name = {"S": f"{region} {number}"}
        self._members = {
            "TableName": TABLE,
            "Key": {"pk": name, "sk": name},
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW",
        }
        self.done, self.failures = [], []
        self._since = self._world.now
        self._add()

    def _add(self):
        world, sent = self._world, self._world.now

        def answered(status, body):
            rest_s = 0.15 * world.rng.random()
            if status == 200:
                self.done.append((sent, world.now - self._since))
                self._since = world.now + rest_s
            if status != 200 or int(body["Attributes"]["n"]["N"]) != len(self.done):
                self.failures.append(body)
            world.after(rest_s, self._add)

        self._router.call("UpdateItem", self._members, answered)


def cut_and_mend(regions, writers, pair, kind):
    """Return the longest pause of a writer, and whether a router went through the third region."""
    world, network = regions.world, regions.network
    routers = [regions.clusters[region].routers[0].product for region in REGIONS]

    def has_detour():
        return any(router.stretch.client.forwardings.in_use for router in routers)

    regions.run(0.5 + 0.5 * world.rng.random())
    counts, cut_at = [len(each.done) for each in writers], world.now
    network.cut(*world.rng.sample(pair, 2), both_ways=kind != "one way")
    if kind == "with resets":
        for ends in product(*map(regions.processes_in, pair)):
            network.reset(*ends)
    had_detour = False

    def do_all_write():
        # Behind a cut in one direction, a late answer ends the detour for a moment. So one look can miss it.
        nonlocal had_detour
        had_detour |= has_detour()
        return all(each.done[-1][0] > cut_at + 1.0 for each in writers)

    regions.until(do_all_write)
    network.mend()
    regions.until(lambda: not has_detour())
    later = (each.done[count:] for each, count in zip(writers, counts, strict=True))
    return max(pause_s for done in later for _, pause_s in done), had_detour


def cuts(seed, rounds):
    """Cut each link in each way so many times. Return the result of each cut, and the writers' failures."""
    with three_regions(seed) as regions:
        regions.network.has_hiccups = False
        regions.create(A, definition(TABLE, 3, has_indexes=False))
        regions.make_strong(TABLE, A)
        writers = [Writer(regions, *each) for each in product(REGIONS, range(WRITERS))]
        regions.until(lambda: all(each.done for each in writers))
        plan = product(range(rounds), PAUSES_S, combinations(REGIONS, 2))
        results = {
            (n, kind, pair): cut_and_mend(regions, writers, pair, kind) for n, kind, pair in plan
        }
    return results, [failure for each in writers for failure in each.failures]


def test_writes_soon_go_through_the_third_region_and_none_fails():
    results, failures = cuts(seed=0, rounds=1)
    assert {
        cut: pause_s for cut, (pause_s, _) in results.items() if pause_s > PAUSES_S[cut[1]]
    } == {}
    assert not failures
    # A leader has two links, so two cuts in three must have been in a router's way.
    assert 3 * sum(had_detour for _, had_detour in results.values()) >= 2 * len(results)
