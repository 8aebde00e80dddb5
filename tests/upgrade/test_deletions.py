"""The way back to release 0.17.5 after a region has stored another one's deletion."""

import time

import pytest

from tests.cluster.api.test_renewals_in_two_regions import DAY_S, TABLE, Region, sharing_sessions
from tests.cluster.harness import wait_until
from tests.upgrade.releases import check_out


@pytest.mark.parametrize("data_format", [5, 6])
def test_the_older_release_reads_format_5_and_leaves_format_6_whole(
    data_format, tmp_path, monkeypatch
):
    check_out("128a0072", tmp_path / "old")
    monkeypatch.setenv("QUORATE_DATA_FORMAT_MAX", str(data_format))
    expiry = int(time.time()) + DAY_S
    with sharing_sessions(tmp_path) as (first, second):
        first.write(["deleted"], expiry)
        wait_until(second.expiries, 60, "the item")
        first.dynamodb().delete_item(TableName=TABLE, Key={"pk": {"S": "deleted"}})
        first.write(["kept"], expiry)
        wait_until(lambda: second.expiries() == {"kept": expiry}, 60, "the deletion")
    monkeypatch.delenv("QUORATE_DATA_FORMAT_MAX")
    region = Region(tmp_path, second.name, tmp_path / "old")
    if data_format == 6:
        with pytest.raises(AssertionError, match="version 2, this release reads 1"):
            region.start()
        region = second
    region.start()
    try:
        assert region.expiries() == {"kept": expiry}
    finally:
        region.stop()
