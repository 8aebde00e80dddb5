"""A global table's secret: new replicas get it, joining tables take it, and plain keys follow another region's."""

import json
from collections import Counter
from dataclasses import replace
from functools import partial
from unittest import mock

import pytest

from admin.control.conversions import copier, handover
from catalog.global_tables.disassociation import is_protected_from_disassociation
from catalog.global_tables.shared_settings import with_settings
from catalog.job_kinds import CONVERT_KEYS
from catalog.jobs import sharing_job
from runtime.cluster.catalog import insert, update
from storagenode.engines.engine import tombstone_range
from tests.simulation.clusters.copies import call, contents, put
from tests.simulation.parts import finish
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, play
from tests.support.plain_keys import plain_keys

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
SECRET = bytes(range(32))


@pytest.fixture(autouse=True)
def _short_rounds(monkeypatch):
    monkeypatch.setattr(copier, "ROUND_PAGES_MAX", 1)
    monkeypatch.setattr("admin.control.conversions.sides.PAGE_ITEMS", 3)


def play_plain(script, seed=0, **options):
    def with_equal_clocks(scene):
        """The later of two writes in different regions is then the one that wins."""
        processes = [each for cluster in scene.clusters for each in cluster.processes]
        latest_s = max(each.wall_s() for each in processes)
        for process in processes:
            process.wall_offset_s += latest_s - process.wall_s()
        script(scene)

    with plain_keys():
        return play(with_equal_clocks, seed, **{"letters": "ab"} | options)


def view_of(cluster, process=None):
    """The catalog as a process has it, by default the region's router; None while that is down."""
    process = process or cluster.routers[0]
    return process.product.catalog.view if process.is_running and process.product else None


def row_in(cluster, name=TABLE):
    return (view := view_of(cluster)) and view.tables.get(name)


def secret_in(cluster, name=TABLE):
    return (row := row_in(cluster, name)) and row.key_schema.secret


def step_in(cluster, process=None):
    view = view_of(cluster, process)
    found = (job for job in view.jobs.values() if CONVERT_KEYS.matches(job)) if view else ()
    return next((str(job.step) for job in found), "")


def share(cluster, name):
    """Give `SECRET` to a shared setting in a region, as an admin of 1.0.0rc2 does."""
    admin = cluster.admins[0]
    catalog, now_ms = admin.product.catalog, int(admin.wall_s() * 1000)

    async def plan():
        table = await catalog.fetch_table(TABLE)
        changed = with_settings(table, {name: json.dumps(SECRET.hex())}, now_ms)
        changed = replace(changed, version=table.version + 1)
        return [update(changed), insert(sharing_job(changed, now_ms))], None

    finish(admin, catalog.change(plan, 10))


def convert(cluster):
    """Tell a region, and so all, that one has converted the table."""
    share(cluster, "secret")


def await_converted(scene, *clusters):
    clusters = clusters or scene.clusters
    scene.until(
        lambda: all(secret_in(each) and not step_in(each) for each in clusters),
        "not-converted",
        lambda: [view_of(each).jobs for each in clusters],
    )
    assert len({secret_in(each) for each in clusters}) == 1


def no_fence():
    return mock.patch.object(handover, "why_fence_must_wait", return_value="a scene")


def await_copy(scene, cluster):
    """Wait, under `no_fence`, until a region's copy is close behind."""
    scene.until(
        lambda: "a scene" in str(view_of(cluster).jobs), "no-copy", lambda: view_of(cluster).jobs
    )


def held_back(scene, cluster):
    """The region does not begin its conversion meanwhile."""
    (reconciler,) = (
        each for each in cluster.admins[0].product._reconcilers if each.name == "replica_keys"
    )
    return mock.patch.object(reconciler, "reconcile", mock.AsyncMock())


def test_new_and_lost_replicas_get_the_secret():
    def script(scene):
        secret = secret_in(scene.a)
        assert len(secret) == 32
        assert secret_in(scene.b) == secret
        scene.bring_back(None)
        scene.until(lambda: secret_in(scene.b) == secret, "other-secret")
        scene.agree()

    play(script, 0, letters="ab")


def test_no_scan_of_several_pages_begins_while_a_table_joins():
    def script(scene):
        for cluster in (scene.a, scene.b):
            scene.create(cluster, "linked", StreamSpecification=STREAM)
        group = [{"RegionName": REGIONS[each]} for each in "ab"]
        tables = scene.b.routers[0].product.catalog.view.tables
        with mock.patch("admin.control.key_conversion.jobs.COPYING_MAX", 0):
            call(scene.a, "CreateGlobalTable", GlobalTableName="linked", ReplicationGroup=group)
            scene.until(lambda: tables["linked"].replication, "not-joined")
            put(scene.b, "linked", one=1, two=2)
            assert not scene.error_of(scene.b, "Scan", TableName="linked")
            for members in ({"Limit": 1}, {"Segment": 0, "TotalSegments": 2}):
                error = scene.error_of(scene.b, "Scan", TableName="linked", **members)
                assert error.startswith("ServiceUnavailable")

    play(script, 0, letters="ab")


@pytest.mark.parametrize("plain", ["", "a", "b"])
def test_a_table_that_joins_takes_the_keys_of_the_global_table(plain):
    def script(scene):
        for letter in "ab":
            with plain_keys() if letter in plain else mock.MagicMock():
                scene.create(getattr(scene, letter), "linked", StreamSpecification=STREAM)
        founders = secret_in(scene.a, "linked")
        assert founders != secret_in(scene.b, "linked")
        group = [{"RegionName": REGIONS[each]} for each in "ab"]
        call(scene.a, "CreateGlobalTable", GlobalTableName="linked", ReplicationGroup=group)
        items = {}
        for number in range(12):  # both serve all along
            put(scene.a, "linked", **{f"a{number}": 1})
            put(scene.b, "linked", **{f"b{number}": 1, "gone": number})
            call(scene.b, "DeleteItem", TableName="linked", Key={"pk": {"S": "gone"}})
            items |= {f"a{number}": 1, f"b{number}": 1}
            scene.wait(0.1)
        scene.agree("linked", items)
        assert secret_in(scene.a, "linked") == secret_in(scene.b, "linked") == founders
        assert not scene.error_of(scene.b, "Scan", TableName="linked", Segment=0, TotalSegments=2)
        scene.until(
            lambda: (
                "'GlobalTableStatus': 'ACTIVE'"
                in str(call(scene.a, "DescribeGlobalTable", GlobalTableName="linked"))
            ),
            "no-replicas",
        )

    play(script, 0, letters="ab")


def conflict(scene, suffix):
    """Each region wins once with a put, and once with a deletion. Nothing of that reaches the other one."""
    for number, (first, second) in enumerate(((scene.a, scene.b), (scene.b, scene.a))):
        kept, deleted = f"kept{number}{suffix}", f"deleted{number}{suffix}"
        scene.write(first, **{kept: 1, deleted: 1})
        scene.wait(0.3)
        scene.write(second, **{kept: 2, deleted: 2})
        scene.delete(second, deleted)


def test_unsent_writes_and_deletions_keep_their_order():
    def script(scene):
        assert not secret_in(scene.b)
        call(scene.b, "UpdateTable", TableName=TABLE, DisassociationProtectionEnabled=False)
        scene.network.without_items = "ab"
        conflict(scene, "scanned")
        with held_back(scene, scene.b), no_fence():
            convert(scene.a)
            await_copy(scene, scene.a)
            conflict(scene, "followed")
            scene.wait(12.0)  # unneeded tombstones would be forgotten
            assert not secret_in(scene.a)
            assert (
                scene.error_of(scene.a, "DeleteTable", TableName=TABLE) == "ResourceInUseException"
            )
            create = [{"Create": {"RegionName": REGIONS["c"]}}]
            refusal = scene.error_of(scene.b, "UpdateTable", TableName=TABLE, ReplicaUpdates=create)
            assert refusal == "ResourceInUseException"
        await_converted(scene)
        assert contents(scene.a, TABLE) != contents(scene.b, TABLE)
        assert [is_protected_from_disassociation(row_in(e)) for e in scene.clusters] == [
            True,
            False,
        ]
        scene.mend()
        scene.agree()
        scene.await_verdict(scene.a, "ab")
        scene.forget_deletions()
        scene.agree()

    play_plain(script)


def versions_in(cluster):
    """The version of each tombstone of the table in a region."""
    table_id = row_in(cluster).table_id
    start = table_id.to_bytes(8)
    engine = cluster.nodes[0].machine.engine
    return sorted(record[:10] for _, record in engine.raw(*tombstone_range(start, start + b"\xff")))


def test_a_version_that_changes_no_item_is_copied_too():
    def script(scene):
        with held_back(scene, scene.b), no_fence():
            convert(scene.a)
            await_copy(scene, scene.a)
            scene.network.without_items = "a"
            scene.write(scene.b, never_seen=1)
            scene.wait(
                1.0
            )  # the sender is stuck at this batch, and its next one has only the deletion
            scene.write(scene.b, unseen=1)
            scene.delete(scene.b, "unseen")
            scene.mend()
            scene.wait(5.0)
            before = versions_in(scene.a)
            assert len(before) == 1
            scene.network.without_items = "ab"
        await_converted(scene)
        assert versions_in(scene.a) == before

    play_plain(script)


def test_between_the_commits_changes_flow_to_the_converted_region_and_wait_in_it():
    def script(scene):
        scene.network.lost_calls = {("a", "Pull"), ("b", "Pull")}
        scene.network.lost_calls.add(("a", "Exchange"))  # b does not hear that a has converted
        convert(scene.a)
        await_converted(scene, scene.a)
        scene.write(scene.b, towards=2)
        scene.delete(scene.b, "forgotten")
        scene.agree(among="ab")
        earlier = dict(scene.items)
        scene.write(scene.a, waits=3)
        scene.wait(5.0)
        assert (secret_in(scene.b), contents(scene.b, TABLE)) == (b"", earlier)
        scene.network.lost_calls.remove(("a", "Exchange"))
        await_converted(scene)
        scene.agree()  # still without a repair

    play_plain(script)


def test_a_proposal_of_1_0_0rc2_changes_nothing():
    def script(scene):
        before = [row_in(each).table_id for each in scene.clusters]
        share(scene.a, "proposed-secret")
        scene.until(lambda: row_in(scene.b).replication.setting("proposed-secret"), "not-shared")
        scene.wait(10.0)
        assert [(row_in(e).table_id, row_in(e).converts_to) for e in scene.clusters] == [
            (each, 0) for each in before
        ]
        scene.order(scene.a, "Delete", "b")
        scene.until(lambda: not scene.has_table(scene.b), "replica-stays")
        scene.agree(among="a")

    play_plain(script)


def test_a_copy_that_has_lost_track_is_made_anew():
    def script(scene):
        with held_back(scene, scene.b), no_fence():
            convert(scene.a)
            await_copy(scene, scene.a)
            first = row_in(scene.a).converts_to
            with mock.patch.object(copier, "followed", return_value=None):
                scene.until(lambda: row_in(scene.a).converts_to != first, "same-copy", every_s=0.05)
            scene.delete(scene.a, "forgotten")
        await_converted(scene)
        scene.agree()

    play_plain(script)


def test_a_region_that_is_restored_from_before_converts_again():
    def script(scene):
        images = scene.go_on()
        convert(scene.a)
        await_converted(scene)
        scene.write(scene.a, converted=1)
        scene.delete(scene.b, "stays")
        scene.agree()
        scene.cut("a", "b")
        scene.bring_back(images)
        scene.write(scene.b, since=3)
        assert secret_in(scene.b) == b""
        scene.mend()
        await_converted(scene)
        scene.agree()
        scene.await_verdict(scene.b, "ab")

    play_plain(script)


def test_a_table_that_is_older_than_its_horizon_stays_fresh():
    def script(scene):
        scene.delete(scene.a, "forgotten")
        scene.forget_deletions(among="ab")
        convert(scene.a)
        await_converted(scene)
        scene.write(scene.b, afterwards=1)
        scene.await_verdict(scene.a, "ab")
        scene.agree()

    play_plain(script)


def test_a_replica_that_is_dropped_meanwhile_hands_its_writes_over():
    def script(scene):
        scene.network.without_items = "ab"
        with no_fence():
            convert(scene.b)
            await_copy(scene, scene.b)
            scene.write(scene.b, last=1)
            scene.order(scene.a, "Delete", "b")
            scene.wait(5.0)
            assert row_in(scene.b).status != "DELETING"
        await_converted(scene, scene.a)
        scene.mend()
        scene.until(lambda: not scene.has_table(scene.b), "replica-stays")
        scene.agree(among="a")

    play_plain(script)


def test_a_conversion_does_not_make_a_stale_region_fresh():
    def script(scene):
        images = scene.go_on()
        convert(scene.a)
        await_converted(scene)
        scene.forget_deletions(among="ab")
        # It would be found stale before it has converted.
        with mock.patch("admin.control.tables.region_jobs.needs_own_proof", return_value=False):
            scene.bring_back(images)
            scene.until(lambda: secret_in(scene.b), "not-converted")
        scene.until(lambda: scene.is_closed(scene.b), "old-copy-serves")
        assert contents(scene.a, TABLE) == scene.items

    play_plain(script)


class Writer:
    """Puts and deletes items of its own in a region, one request at a time.

    Attributes:
        allowed: What each item may be: as its last acknowledged write has left it, or a later one without an
            answer. None stands for no item.
    """

    def __init__(self, scene, cluster, prefix):
        self._world, self._cluster, self._prefix = scene.world, cluster, prefix
        self.is_on = True
        self.allowed = {}
        self.acknowledged = self._number = 0
        self._next()

    def _next(self):
        if not self.is_on:
            return
        rng, self._number = self._world.rng, self._number + 1
        # A write without an answer may arrive late, so its item is left alone. Most others are not hidden either.
        idle = [name for name, values in self.allowed.items() if len(values) == 1]
        name = rng.choice(idle) if idle and rng.random() < 0.5 else f"{self._prefix}{self._number}"
        value = None if name in self.allowed and rng.random() < 0.6 else self._number
        self.allowed.setdefault(name, {None}).add(value)
        key, answers = {"pk": {"S": name}}, []

        def end(status, _body):
            answers.append(status)
            if len(answers) == 1:
                if status == 200:
                    self.allowed[name] = {value}
                    self.acknowledged += 1
                self._world.after(0.15 * rng.random(), self._next)

        send = partial(self._cluster.routers[0].call, then=end)
        if value is None:
            send("DeleteItem", {"TableName": TABLE, "Key": key})
        else:
            send("PutItem", {"TableName": TABLE, "Item": key | {"v": {"N": str(value)}}})
        self._world.after(8.0, end, 0, {})


@pytest.mark.parametrize("seed", range(4))
def test_under_writes_and_kills_at_every_step_and_a_cut_link(seed):
    def script(scene):
        world, rng = scene.world, scene.world.rng
        writers = [Writer(scene, getattr(scene, letter), letter) for letter in "ab"]
        scene.wait(2.0)
        convert(rng.choice(scene.clusters))
        killed_at = Counter()

        def is_done():
            for letter in "ab":
                cluster = getattr(scene, letter)
                # A router may hear of a short step only together with the next one.
                if (step := step_in(cluster, cluster.admins[0])) and not killed_at[letter, step]:
                    killed_at[letter, step] += 1
                    for process in (*cluster.admins, rng.choice(cluster.nodes)):
                        if process.is_running:
                            process.end(machine=rng.random() < 0.5)
                            world.after(rng.random(), process.restart)
                    if rng.random() < 0.5:
                        scene.cut("a", "b")
                        world.after(4.0 * rng.random(), scene.mend)
            return all(secret_in(each) and not step_in(each) for each in scene.clusters)

        assert world.run(world.now + 180.0, is_done), [view_of(e).jobs for e in scene.clusters]
        assert set(killed_at) == {(r, s) for r in "ab" for s in ("begin", "copy", "fence", "close")}
        scene.wait(2.0)
        for writer in writers:
            writer.is_on = False
        scene.wait(10.0)
        scene.await_verdict(scene.a, "ab")
        allowed = {name: {value} for name, value in scene.items.items()}
        for writer in writers:
            assert writer.acknowledged > 50
            allowed |= writer.allowed
        found = contents(scene.a, TABLE)
        assert found == contents(scene.b, TABLE)
        assert found.keys() <= allowed.keys()
        assert not {name for name, values in allowed.items() if found.get(name) not in values}

    play_plain(script, seed)
