"""The samples' tests pass also when storage nodes and admins are killed after each write of a migration."""

import pytest

from tests.cluster.harness import ROOT
from tests.cluster.regions import quorate
from tests.damage import test_old_data as old_data
from tests.damage.old_data import MASTER_KEY
from tests.upgrade import (
    test_all_features,
    test_commands,
    test_functions,
    test_killed_copies,
    test_oldest_data,
    test_stored_regions,
    test_streams,
)
from tests.upgrade.regions import A, B, Region, until
from tests.upgrade.samples import killing_migrations
from tests.upgrade.stored_regions import THREE_NODES

pytestmark = pytest.mark.timeout(1200)

FORMAT, CATALOG = "m2_data_format", "migrations"
NOTES, STAGING = "m4_copy_notes", "m5_staging_files"


class PatientRegion(Region):
    """A region whose admin may be starting again when it is given a command."""

    def regions(self, *arguments):
        where = "--data-dir", str(self.data_dir)
        until(lambda: quorate("regions", *arguments, *where).returncode == 0, "the admin answers")


@pytest.fixture
def kills(tmp_path):
    with killing_migrations(tmp_path / "kills") as count:
        yield count
        print(count())


@pytest.mark.parametrize("commit", old_data.commits_in(old_data.STORED))
def test_each_format(tmp_path, monkeypatch, kills, commit):
    old_data.unpack(commit, tmp_path, "storage-az1-0/node.json")
    is_raised = old_data.format_of(tmp_path) < 4
    old_data.test_data_of_an_earlier_commit_is_served_whole(tmp_path, monkeypatch, commit)
    assert (FORMAT in kills()) == is_raised
    assert (CATALOG in kills()) == (commit != "f4a6a62e")


def test_the_oldest_data(tmp_path, kills):
    test_oldest_data.test_items_index_and_tags_are_whole(tmp_path)
    assert kills()[FORMAT] == 3


def test_identities(tmp_path, monkeypatch, kills):
    old_data.test_identities_of_an_earlier_commit_still_count(tmp_path, monkeypatch, "83b1c52")
    assert FORMAT in kills()


@pytest.mark.parametrize(
    ("test", "commit"),
    [
        (test_all_features.test_data_and_backups_open_and_outlive_a_rotation, "c610d0bf"),
        (test_functions.test_a_mapping_delivers_its_backlog_and_keeps_its_filter, "c610d0bf"),
        (test_commands.test_unfinished_work_is_resumed, "7246abae"),
        (test_streams.test_positions_tokens_and_triggers_go_on, "7246abae"),
    ],
    ids=["all_features", "functions", "commands", "streams"],
)
def test_catalog_rows(tmp_path, kills, test, commit):
    test(tmp_path, commit)
    assert CATALOG in kills()


def test_a_half_installed_staging_file(tmp_path, kills):
    test_killed_copies.test_the_copy_is_finished(tmp_path, "732bc981")
    assert kills()[NOTES] == 1
    assert kills()[STAGING] > 4


@pytest.fixture
def regions(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_MASTER_KEY", MASTER_KEY)
    return PatientRegion(tmp_path, A, ROOT, *THREE_NODES), PatientRegion(tmp_path, B, ROOT)


def test_a_restored_region(tmp_path, regions, kills):
    test_stored_regions.test_a_restored_copy_from_0_x_brings_no_item_back(tmp_path, regions)
    assert CATALOG in kills()


def test_two_regions(tmp_path, regions, kills):
    test_stored_regions.test_both_regions_end_with_what_the_clients_wrote(
        tmp_path, regions, test_stored_regions.LAST_OF_0_X
    )
    assert STAGING in kills()
    assert kills()[CATALOG] > 8
