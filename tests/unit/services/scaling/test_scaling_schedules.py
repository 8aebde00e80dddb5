"""Schedules of scheduled actions: when they have their times."""

from datetime import UTC, datetime

import pytest

from services.scaling.faults import InvalidRequest
from services.scaling.schedules import last_time, parse_schedule, parse_timezone

NOON = "2026-12-18 12:00"  # a Friday


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000)


@pytest.mark.parametrize(
    ("schedule", "zone", "expected"),
    [
        ("cron(0 3 * * ? *)", "UTC", "2026-12-18 03:00"),
        ("cron(0 3 * * ? *)", "Europe/Berlin", "2026-12-18 02:00"),
        ("cron(0/15 8-11 ? * MON-FRI *)", "UTC", "2026-12-18 11:45"),
        ("cron(30 9 ? * SAT-MON *)", "UTC", "2026-12-14 09:30"),
        ("cron(30 9 ? * 6 *)", "UTC", "2026-12-18 09:30"),
        ("cron(0 0 15,16 DEC ? 2026)", "UTC", "2026-12-16 00:00"),
        ("cron(0 0 ? * FRI#3 *)", "UTC", "2026-12-18 00:00"),
        ("cron(0 0 ? * FRI#2 *)", "UTC", None),
        ("cron(0 0 13W * ? *)", "UTC", "2026-12-14 00:00"),
        ("cron(0 0 1 1 ? *)", "UTC", None),
        ("cron(1 12 * * ? *)", "UTC", "2026-12-17 12:01"),
        ("rate(5 minutes)", "UTC", "2026-12-18 11:57"),
        ("rate(1day)", "UTC", "2026-12-18 00:02"),
        ("at(2026-12-18T11:59:59)", "UTC", "2026-12-18 11:59:59"),
        ("at(2026-12-18T20:00:00)", "Asia/Tokyo", "2026-12-18 11:00"),
        ("at(2026-12-18T12:00:01)", "UTC", None),
    ],
)
def test_the_last_time(schedule, zone, expected):
    found = last_time(
        parse_schedule(schedule),
        parse_timezone(zone),
        ms("2026-12-10 00:02"),
        ms("2026-12-01 00:00"),
        ms(NOON),
    )
    assert found == (None if expected is None else ms(expected))


def test_last_days_of_a_month():
    def last(schedule: str, until: str) -> int | None:
        return last_time(parse_schedule(schedule), UTC, 0, 0, ms(until))

    assert last("cron(0 0 L * ? *)", "2026-03-01 00:00") == ms("2026-02-28 00:00")
    assert last("cron(0 0 LW * ? *)", "2026-03-01 00:00") == ms("2026-02-27 00:00")
    assert last("cron(0 0 ? * 6L *)", "2026-03-01 00:00") == ms("2026-02-27 00:00")


def test_what_was_looked_at_before_is_not_found_again():
    schedule = parse_schedule("cron(0 3 * * ? *)")
    three = ms("2026-12-18 03:00")
    assert last_time(schedule, UTC, 0, three - 1, ms(NOON)) == three
    assert last_time(schedule, UTC, 0, three, ms(NOON)) is None
    assert last_time(parse_schedule("rate(1 hour)"), UTC, three, 0, three) is None


@pytest.mark.parametrize(
    "schedule",
    [
        "",
        "daily",
        "rate(0 minutes)",
        "rate(5 fortnights)",
        "at(2026-02-30T00:00:00)",
        "at(tomorrow)",
        "cron()",
        "cron(0 3 * * ?)",
        "cron(0 3 * * ? * *)",
        "cron(0 3 * * * *)",
        "cron(0 3 ? * ? *)",
        "cron(60 3 * * ? *)",
        "cron(0 3 * * ? 1969)",
        "cron(0 3 32W * ? *)",
        "cron(0 3 ? * MON#6 *)",
        "cron(0 3 ? * MON,#1 *)",
        "cron(*/0 3 * * ? *)",
        "cron(٣ 3 * * ? *)",
    ],
)
def test_what_is_no_schedule(schedule):
    with pytest.raises(InvalidRequest, match=r"^Invalid schedule expression"):
        parse_schedule(schedule)


@pytest.mark.parametrize("name", ["", "europe/london", "Europe", "../UTC", "/etc/passwd", "a\0b"])
def test_what_is_no_time_zone(name):
    with pytest.raises(InvalidRequest, match=r"^Invalid schedule timezone"):
        parse_timezone(name)
