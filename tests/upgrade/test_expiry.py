"""Items expire in a global table whose other region runs the previous release."""

import time

from tests.cluster.api.test_renewals_in_two_regions import (
    DAY_S,
    check_renewals_survive,
    sharing_sessions,
)
from tests.cluster.harness import wait_until
from tests.upgrade.releases import PREVIOUS, check_out


def test_regions_of_both_releases_end_alike(tmp_path):
    check_out(PREVIOUS, tmp_path / "old")
    with sharing_sessions(tmp_path, tmp_path / "old") as (old, new):

        def await_both(expected):
            # After a minute a region would delete the other's items itself, and hide an expiry that it refused.
            wait_until(lambda: new.expiries() == old.expiries() == expected, 50, "both alike", 0.5)

        # Each region also writes the keys again that the other has expired.
        for writer in (new, old, new):
            names, now = [f"session {n}" for n in range(25)], int(time.time())
            writer.write(names, now + DAY_S)
            await_both(dict.fromkeys(names, now + DAY_S))
            writer.write(names, int(time.time()) + 2)
            await_both({})
        check_renewals_survive(new, old, 500, life_s=8)
