"""An import and a bulk put from an S3 service that pages wrongly take all items, or fail."""

import pytest

from tests.local.backups import test_bulk_puts as bulk_puts
from tests.local.backups import test_imports as imports
from tests.local.database import on_loop, started
from tests.unit.runtime.objects.stand_in import refusal, stand_in, without_tokens
from tests.unit.runtime.objects.test_s3 import OWN

ITEMS = [imports.keyed(f"item-{number}") for number in range(7)]
SOURCE = {"S3Bucket": "data", "S3KeyPrefix": "in/"}
ERROR = refusal(200, "InternalError")


def errors_for_tokens(request):
    return ERROR if "continuation-token" in request.query else None


@pytest.fixture
def server(monkeypatch):
    with stand_in() as running:
        for name, text in (OWN | {"AWS_ENDPOINT_URL_S3": running.url}).items():
            monkeypatch.setenv(name, text)
        running.content |= {f"in/{at}": imports.lines(item) for at, item in enumerate(ITEMS)}
        yield running


@pytest.mark.parametrize("rule", [without_tokens, errors_for_tokens])
@on_loop
async def test_all_items_arrive(server, rule):
    server.rule = rule
    async with started("--buckets", "s3") as database:
        done = await imports.imported(database, "imported", S3BucketSource=SOURCE)
        assert imports.outcome(done) == ("COMPLETED", 7, 7, 0)
        assert await imports.scan(database, "imported") == ITEMS
        await database.create()
        named = await bulk_puts.start(database, SOURCE)
        assert bulk_puts.outcome(await bulk_puts.ended(database, named)) == ("COMPLETED", 7, 0)


@on_loop
async def test_an_import_fails_if_its_second_listing_shows_nothing(server):
    def errors_from_the_second_listing_on(request):
        starts = [each for each in server.seen if each.query.keys() == {"list-type", "prefix"}]
        return ERROR if len(starts) > 1 and "list-type" in request.query else None

    server.rule = errors_from_the_second_listing_on
    async with started("--buckets", "s3") as database:
        done = await imports.imported(database, S3BucketSource=SOURCE)
        assert (done["ImportStatus"], done["FailureCode"]) == (
            "FAILED",
            "ObjectModifiedInS3DuringImport",
        )


@on_loop
async def test_an_import_waits_while_every_listing_gets_an_error(server):
    def errors_until_the_second_check(request):
        checks = sum("X-Amz-Signature" in each.query for each in server.seen)
        return (
            ERROR if not request.key and (checks < 2 or request.query.get("X-Amz-Date")) else None
        )

    server.rule = errors_until_the_second_check
    async with started("--buckets", "s3") as database:
        done = await imports.imported(database, S3BucketSource=SOURCE)
        assert imports.outcome(done) == ("COMPLETED", 7, 7, 0)
