"""Times as people type them, and flags of `quorate restore` that do not go together."""

import pytest

from cli.base.times import read_time
from cli.main import main

NOW_MS = 1_798_135_200_000  # 2026-12-24T18:00:00Z


@pytest.mark.parametrize(
    ("text", "before_ms", "lacks_zone"),
    [
        ("2026-12-24T18:00:00Z", 0, False),
        ("2026-12-24t18:00:00z", 0, False),
        ("2026-12-24 18:00 UTC", 0, False),
        ("2026-12-24T19:00:00+01:00", 0, False),
        ("2026-12-24 12:30:00 -0530", 0, False),
        ("20261224T180000Z", 0, False),
        ("2026-12-24T17:59:59.999999999Z", 1, False),
        ("2026-12-24T17:59:59,250", 750, True),
        (" 2026-12-24 17:00 ", 3_600_000, True),
        ("1798135200", 0, False),
        ("1798135199.001", 999, False),
        ("10m ago", 600_000, False),
        ("10 minutes ago", 600_000, False),
        ("1h30m ago", 5_400_000, False),
        ("1.5 Hours ago", 5_400_000, False),
        ("2d", 172_800_000, False),
    ],
)
def test_read(text, before_ms, lacks_zone):
    assert read_time(text, NOW_MS) == (NOW_MS - before_ms, lacks_zone)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("2026-12-24", "whole day"),
        ("20261224", "whole day"),
        ("1798135200000", "ten digits"),
        ("24.12.2026", "ten digits"),
        ("600", "ten digits"),
        ("12/11/2026 18:00", "one meaning"),
        ("18:00", "one meaning"),
        ("yesterday", "one meaning"),
        ("", "one meaning"),
        ("2026-12-24 18:00 CST", "several things"),
        ("2026-12-24 06:00 pm", "several things"),
        ("2026-02-30T00:00Z", "no time"),
        ("2026-12-24T18:00+25:00", "no time"),
        ("1M ago", "units"),
        ("1 month ago", "units"),
        ("99999d ago", "before 1970"),
        ("1970-01-01T00:00:00Z", "before 1970"),
    ],
)
def test_refused(text, reason):
    with pytest.raises(ValueError, match=reason):
        read_time(text, NOW_MS)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("restore", "say what to restore"),
        ("restore --from abc", "say what to restore"),
        ("restore --latest", "say what to restore"),
        ("restore nightly --time 5m", "only one of"),
        ("restore nightly --to other", "--to needs --table"),
        ("restore --table orders --without-keys", "does not go with --table"),
        ("restore --table orders --time 18:00", "one meaning"),
        ("backups --delete nightly --from abc", "only its own"),
        ("backups --time 5m", "needs --verify"),
        ("backups verify --time 5m", "or verify TABLE"),
        ("backups verify --verify nightly", "only one of"),
        ("backups verify --delete nightly", "only its own"),
        ("backups nightly", "invalid choice"),
    ],
)
def test_wrong_usage(command, reason, capsys):
    with pytest.raises(SystemExit) as ended:
        main(command.split())
    assert ended.value.code == 2
    assert reason in capsys.readouterr().err
