"""A leader keeps out the versions that an exact erasure hides, and takes no later write with them."""

from dataclasses import replace

import pytest

from datamodel.items.erased_keys import NO_CUT, ErasureRule, erased_keys
from storagenode.replicas.leading.erased_versions import REMEMBERED_US, ErasedVersions, must_wait
from storagenode.replicas.versions import RETRACTED

OWN, KNOWN, AWAY = 0, 1, 2
RULE = ErasureRule(
    erased_keys("S", bytes(16), [{"S": "a"}], ()),
    asked_us=100,
    cuts=((OWN, 110), (KNOWN, 120), (AWAY, NO_CUT)),
    is_exact=True,
)


@pytest.mark.parametrize(
    ("version", "drops", "waits"),
    [
        ((120, KNOWN), True, True),
        ((121, KNOWN), False, False),
        ((100, AWAY), True, True),
        ((101, AWAY), False, True),
    ],
)
def test_an_arriving_version_is_dropped_only_if_it_is_known_to_be_erased(version, drops, waits):
    assert ErasedVersions().drops(b"key", version, [RULE]) == drops
    assert must_wait(version, [RULE]) == waits


def test_a_late_copy_of_a_dropped_version_stays_out_after_the_erasure_has_ended():
    versions = ErasedVersions()
    versions.drops(b"key", (120, KNOWN), [RULE])
    versions.now_us = REMEMBERED_US - 1
    assert versions.drops(b"key", (120, KNOWN), [])
    assert not versions.drops(b"key", (121, KNOWN), [])
    assert not versions.drops(b"other", (120, KNOWN), [])


@pytest.mark.parametrize(
    ("stored", "tombstone", "stays_out"),
    [
        ((100, KNOWN), None, False),
        ((115, KNOWN), (100, RETRACTED), True),
        ((115, AWAY), (100, RETRACTED), False),
        ((105, OWN), (100, RETRACTED), False),
    ],
)
def test_a_retraction_lets_back_what_may_be_a_later_write(stored, tombstone, stays_out):
    versions = ErasedVersions()
    assert versions.retraction(b"key", stored, [RULE]) == tombstone
    assert versions.drops(b"key", stored, []) == stays_out


def test_an_own_version_that_other_regions_may_have_gets_a_deletion_that_reaches_them():
    rules = [replace(RULE, escaped_us=104)]
    assert ErasedVersions().retraction(b"key", (104, OWN), rules) == (100, RETRACTED)
    assert ErasedVersions().retraction(b"key", (105, OWN), rules) is None
