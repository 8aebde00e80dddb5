"""A follower loses nothing when it crashes, and when its source throttles, expires its key or goes away."""

from dataclasses import replace

import pytest

from cli.connecting.credentials import Profiles
from tests.integration.moving.crashes import HOUR_S, run
from tests.support.awkward_source import Quirks
from tests.support.awkward_source.following import Move

SEEDS = (0, 1, 2, 3)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_move_with_crashes_ends_with_equal_tables(seed, tmp_path):
    assert run(seed, tmp_path)["changes"] > 0


@pytest.mark.parametrize("operation", ["Scan", "GetRecords"])
@pytest.mark.parametrize("trouble", ["throttles", "expires the key", "goes away"])
def test_an_hour_of_trouble_at_the_source_is_reported_and_loses_nothing(
    trouble, operation, tmp_path
):
    def sign_with(key_id):
        file.write_text(f"[default]\naws_access_key_id={key_id}\naws_secret_access_key=secret\n")

    def write(version):
        for number in range(200):
            key = {"pk": {"S": str(number)}}
            move.table.put(key | {"version": {"N": str(version)}})
            if number % 5 == version:
                move.table.delete(key)

    def before(_life, call):
        if call.operation == operation:
            seen.append(call)
            if len(seen) == 3:
                begin()

    def begin():
        if trouble == "throttles":
            move.source.quirks = replace(Quirks(), throttle_chance=1)
        elif trouble == "goes away":
            move.source.go_away()
        else:
            move.source.expired_keys.add("ASIAOLD")

    file, seen = tmp_path / "credentials", []
    sign_with("ASIAOLD")
    profiles = Profiles({"HOME": str(tmp_path), "AWS_SHARED_CREDENTIALS_FILE": str(file)})
    with Move(quirks=Quirks()) as move:
        move.source_key = profiles.of_side("from", None, move.source.region, is_aws=False)
        write(0)
        life = move.start(before, parallel=1)
        cause = {"throttles": "Exceeded", "expires the key": "Renew", "goes away": "no answer"}
        move.wait(lambda: any(cause[trouble] in line for line in life.said), "it says why it waits")
        write(1)
        move.table.stream.split()
        move.clock.advance(HOUR_S)
        write(2)
        assert not life.replicator.progress().is_ready
        move.source.quirks = Quirks()
        move.source.go_away(0)
        sign_with("ASIANEW")
        move.drain()
        move.assert_equal()


def test_an_idle_table_is_followed_while_shards_and_positions_age_out_of_the_stream():
    with Move(quirks=Quirks(shards=2)) as move:
        move.clock.advance(30 * HOUR_S)
        move.table.put({"pk": {"S": "first"}})
        move.start(empty_pages=4)
        move.drain()
        for step in range(5):
            if step % 2:
                move.stop()
                move.start()
            move.clock.advance(9 * HOUR_S)
            move.drain()
        move.table.delete({"pk": {"S": "first"}})
        move.drain()
        move.assert_equal()
        assert len(move.row().state.shards) < len(move.table.stream.shards) / 2
