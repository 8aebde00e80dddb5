"""A few seeds of the simulator `strong-set-backs`, its planted bugs, and directed scenes with its clients."""

import json
from contextlib import contextmanager

import pytest

from router.tables import own_settings
from tests.simulation.options import Violation
from tests.simulation.patching import mutated
from tests.simulation.planted import find_bug
from tests.simulation.running import passing
from tests.simulation.strong.installation import A, B, three_regions
from tests.simulation.strong.set_backs.client import NAME, enabled
from tests.simulation.strong.set_backs.mutations import MUTATIONS
from tests.simulation.strong.set_backs.play import PASSED_ON_S, STRETCH, Run, Scene

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize("seed", [0, 1])
def test_no_set_back_takes_a_change_or_a_setting(seed):
    stats = passing("strong-set-backs", seed).stats
    assert stats["writes sought in streams"]
    assert stats["writes sought in destinations"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("strong-set-backs", bug)


@contextmanager
def staged(*, has_stream=True):
    with mutated(Run.bounds_of(0)), three_regions(is_tracing=True) as regions:
        regions.world.after_turn = lambda _: None  # its checks assume that no disk goes back
        scene = Scene(regions)
        scene.create(has_stream=has_stream)
        yield scene, scene.clients


def bring_back(scene, region, copy):
    scene.start_from(region, copy, away_s=5.0)
    scene.let_adopt(region)
    scene.clients.check_settings(region)


def statuses(scene, region):
    """Return the status of each stream that a region lists, by ARN."""
    must = scene.regions.must
    arns = (each["StreamArn"] for each in must(region, "ListStreams", TableName=NAME)["Streams"])
    found = {arn: must(region, "DescribeStream", StreamArn=arn) for arn in arns}
    return {arn: each["StreamDescription"]["StreamStatus"] for arn, each in found.items()}


def logged(scene, text):
    return sum(text in line for line in scene.world.trace)


def test_a_region_from_before_the_conversion_keeps_the_successor_with_its_outage():
    with staged() as (scene, clients):
        regional, _ = clients.shown_stream(A)
        copy = scene.copy(A)
        scene.make_strong()
        [successor] = clients.wishes[A].streams
        bring_back(scene, A, copy)
        clients.check_all()
        assert statuses(scene, A) == {regional: "DISABLED", successor.arn: "ENABLED"}
        assert scene.world.stats["writes sought in streams"] > 15


def test_a_stream_that_has_ended_stays_ended_and_the_later_one_goes_on():
    with staged() as (scene, clients):
        scene.make_strong()
        clients.switch_stream(B)
        scene.regions.run(2.0)
        copy = scene.copy(B)
        for _ in range(4):
            clients.switch_stream(B)
            scene.regions.run(2.0)
        bring_back(scene, B, copy)
        clients.check_all()
        arns = [each.arn for each in clients.wishes[B].streams]
        assert statuses(scene, B) == dict(
            zip(arns, ("DISABLED", "DISABLED", "ENABLED"), strict=True)
        )
        assert logged(scene, "it adopts a strong table's streams") == 1


def test_a_stream_cannot_be_changed_before_the_region_has_adopted_it():
    with staged(has_stream=False) as (scene, clients):
        scene.make_strong()
        scene.regions.run(2.0)
        copy = scene.copy(B)
        clients.switch_stream(B)
        scene.start_from(B, copy, has_new_identity=False)
        assert not clients.shown_stream(B)
        asked = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        status, body = scene.regions.call(
            B, "UpdateTable", TableName=NAME, StreamSpecification=asked
        )
        assert (status, "has adopted" in str(body)) == (503, True)
        scene.let_adopt(B, takes_over=False)
        clients.check_all()


def change_before_adoption():
    """The region is a copy from before the conversion, so only its clock can order the changes."""
    with staged(has_stream=False) as (scene, clients):
        copy = scene.copy(A)
        scene.make_strong()
        for days in (7, 20, 0):
            clients.set_recovery(A, days)
            clients.set_protection(A, is_on=days > 0)
        scene.start_from(A, copy)
        clients.set_recovery(A, 35)
        clients.set_protection(A, is_on=True)
        scene.let_adopt(A)
        clients.check_all()


def test_a_change_before_the_adoption_is_the_newest():
    change_before_adoption()
    counted = own_settings, "next_version", lambda own, _known, _now_ms: own + 1
    with mutated([counted]), pytest.raises(Violation, match="wish-lost"):
        change_before_adoption()


def test_a_stream_with_a_hole_ends_when_the_stretch_cluster_has_gone_back_unnoticed():
    with staged(has_stream=False) as (scene, clients):
        scene.make_strong()
        scene.regions.run(2.0)
        copy = scene.copy(STRETCH)
        clients.switch_stream(B)
        scene.start_from(STRETCH, copy, has_new_identity=False)
        forgotten = clients.wishes[B].streams.pop()
        scene.regions.wait(
            lambda: "same" * (clients.shown_stream(B)[0] == forgotten.arn), "goes-on"
        )
        clients.follow_stream(B)
        clients.check_all()
        [successor] = clients.wishes[B].streams
        assert statuses(scene, B) == {forgotten.arn: "DISABLED", successor.arn: "ENABLED"}


def test_a_region_that_is_founded_anew_adopts_its_feeds_and_a_restore_adds_their_policy():
    with staged(has_stream=False) as (scene, clients):
        scene.make_strong()
        clients.switch_stream(B)
        clients.switch_destination(B)
        clients.switch_protection(B)
        must, region = scene.regions.must, scene.clusters[B]
        arn = enabled(clients.wishes[B].streams).arn
        denial = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:TagResource"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [denial | {"Resource": arn}]})
        must(B, "PutResourcePolicy", ResourceArn=arn, Policy=policy)
        assert not region.quorate("backup", "one", patience_s=100).code
        scene.regions.run(PASSED_ON_S)
        region.lose_all_disks()
        clients.check_settings(B)
        result = region.quorate("restore", "one", patience_s=100)
        assert not result.code, result
        clients.check_all()
        assert json.loads(must(B, "GetResourcePolicy", ResourceArn=arn)["Policy"]) == json.loads(
            policy
        )
        listed = must(B, "DescribeKinesisStreamingDestination", TableName=NAME)
        assert len(listed["KinesisDataStreamDestinations"]) == 1
