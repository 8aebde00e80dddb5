"""The token of a watch: its stored form, its limit, and the shards that it forgets."""

import pytest

from datamodel.errors import ValidationError
from router.streams.follow import ShardRecords
from router.streams.resume_tokens import CONTENT_BYTES_MAX, Progress

VERSION_1 = "1.eAGLVkosylPSqVYqzkgsSvFM0TXABIYwQXMlKyVDbECpNhYAliMQig=="


def shard(group, first):
    return f"shardId-{first:020d}-{group:08x}"


def test_version_1_is_read():
    progress = Progress("", VERSION_1)
    assert (progress.arn, progress.positions) == ("arn", {shard(7, 1): "1" * 21})


@pytest.mark.parametrize("token", ["2" + VERSION_1[1:], VERSION_1[2:], VERSION_1[:-4], "1.", "1.é"])
def test_a_damaged_or_newer_token_is_refused(token):
    with pytest.raises(ValidationError, match="damaged"):
        Progress("", token)


@pytest.mark.parametrize("name", ["orders", "stream"])
def test_a_table_only_checks_the_token(name):
    table = f"arn:aws:dynamodb:us-east-1:000000000000:table/{name}"
    token = Progress(arn := f"{table}/stream/2027", "").take_token()
    assert [Progress("", token, each).arn for each in ("", name, table)] == [arn] * 3
    for other in (name[:-1], f"{name}2", f"{table}2", table.replace("east", "west")):
        with pytest.raises(ValidationError, match="token is of another table"):
            Progress("", token, other)


def test_a_token_inflates_only_to_its_limit():
    arn = "a" * (CONTENT_BYTES_MAX - len('["",{}]'))
    assert Progress("", Progress(arn, "").take_token()).arn == arn
    with pytest.raises(ValidationError):
        Progress("", Progress(arn + "a", "").take_token())


@pytest.mark.parametrize(
    ("listed", "is_kept"),
    [([(7, 1), (7, 9)], True), ([(8, 9)], True), ([(7, 0)], True), ([(7, 9)], False)],
)
def test_a_shard_is_forgotten_only_when_a_listing_is_past_it(listed, is_kept):
    progress = Progress("arn", VERSION_1)
    progress.take(ShardRecords("", [], "", listed=frozenset(shard(*each) for each in listed)))
    assert bool(progress.positions) == is_kept
