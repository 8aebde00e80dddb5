"""A listing of S3 is whole or fails, however the service pages."""

import pytest

from runtime.objects import s3_listing
from runtime.objects.markers import GuardedStore, Sightings, WrongStore
from runtime.objects.s3 import Clients, S3Store
from runtime.objects.store import Bucket, StoreUnavailable
from tests.contracts.object_stores import keys
from tests.local.database import on_loop
from tests.unit.runtime.objects.stand_in import refusal, stand_in, without_tokens
from tests.unit.runtime.objects.test_s3 import OWN
from tests.unit.runtime.objects.test_s3_services import bucket_of

ERROR = refusal(200, "InternalError")
FLAT = [f"d/{name}" for name in "abcdefg"]
TREE = ["d/a/1", "d/a/2", "d/a/3", "d/a/4", "d/b", "d/c-1", "d/c/1", "d/e/f/1", "d/g/1", "d/h"]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(s3_listing, "PAGE_OBJECTS", 2)
    with stand_in() as started:
        yield started


@pytest.mark.parametrize("page_objects", [1, 2, 3])
@pytest.mark.parametrize(("every", "content"), [(FLAT, b"1"), (FLAT, b""), (TREE, b"1")])
@on_loop
async def test_pages_without_a_token_are_followed_by_key(server, every, content, page_objects):
    markers = {"d/": b"", "d/a-1/": b""} if page_objects > 2 else {}
    server.content |= dict.fromkeys(every, content) | markers | {"e": b"1"}
    server.rule, server.page_objects = without_tokens, page_objects
    store = bucket_of(server)
    assert await keys(store, "d/") == every
    assert await keys(store, "d/", every[1]) == every[2:]
    assert set(await store.folders("d/")) - {"a-1"} == set("aceg" if every is TREE else "")


@pytest.mark.parametrize("every", [FLAT, TREE])
@on_loop
async def test_one_error_with_status_200_never_shortens_a_listing(server, every):
    server.content |= dict.fromkeys(every, b"1")
    store = bucket_of(server)
    for ask in (lambda: keys(store, "d/"), lambda: store.folders("d/")):
        server.rule = lambda _: None
        server.seen.clear()
        whole = await ask()
        for number in range(1, len(server.seen) + 1):
            server.seen.clear()
            server.rule = lambda _, number=number: ERROR if len(server.seen) == number else None
            try:
                assert await ask() == whole, number
            except StoreUnavailable as error:
                assert "has cut a listing" in str(error)


@pytest.mark.parametrize("every", [FLAT, TREE])
@on_loop
async def test_errors_with_status_200_from_any_later_page_on_fail_the_listing(server, every):
    server.content |= dict.fromkeys(every, b"1")
    store = bucket_of(server)
    await keys(store, "d/")
    failures = 0
    for sound in range(1, len(server.seen)):
        server.seen.clear()
        server.rule = lambda each, n=sound: ERROR if len(server.seen) > n and each.query else None
        try:
            assert await keys(store, "d/") == every, sound
        except StoreUnavailable:
            failures += 1
    assert failures >= 3


@on_loop
async def test_a_service_that_always_lists_from_the_start_is_refused(server):
    def first_version(request):
        request.query.pop("start-after", None)
        return without_tokens(request)

    server.content |= dict.fromkeys(FLAT, b"1")
    server.rule, server.page_objects = first_version, 3
    with pytest.raises(StoreUnavailable, match="lacks ListObjectsV2"):
        await keys(bucket_of(server), "d/")


@on_loop
async def test_a_caller_may_delete_what_it_is_given(server):
    server.content |= dict.fromkeys(FLAT, b"1")
    store = bucket_of(server)
    async for each in store.objects("d/"):
        await store.delete([each.key])
    assert not server.content


@on_loop
async def test_a_sound_service_is_asked_once_more(server):
    server.content |= dict.fromkeys(FLAT, b"1")
    server.page_objects = 1000
    assert await keys(bucket_of(server), "d/") == FLAT
    assert [request.query.get("start-after") for request in server.seen] == [None, "d/f"]


@on_loop
async def test_a_bucket_whose_listings_all_get_errors_with_status_200_is_not_empty(server):
    server.content |= dict.fromkeys(FLAT, b"1")
    server.rule = lambda each: None if each.key else ERROR
    with pytest.raises(StoreUnavailable, match="error under status 200"):
        await keys(bucket_of(server), "d/")


@pytest.mark.parametrize(
    "answer", [(200, b"<ListBucketResult/>", {}), refusal(403, "AccessDenied")]
)
@on_loop
async def test_an_empty_prefix_needs_no_right_to_list_the_whole_bucket(server, answer):
    server.rule = lambda each: None if "list-type" in each.query else answer
    assert await keys(bucket_of(server), "d/") == []
    assert "X-Amz-Signature" in server.seen[-1].query


@on_loop
async def test_a_backup_store_whose_listings_all_get_errors_with_status_200_is_away(server):
    clients = Clients({"AWS_ENDPOINT_URL_S3": server.url, **OWN})
    plain, sightings = S3Store(clients, Bucket("data")), Sightings(lambda: 0.0, trust_s=60.0)

    async def guard(*, is_write=False, afresh=False):
        if not await sightings.shows(plain, "marker", afresh=afresh):
            raise WrongStore("no marker")

    server.content |= dict.fromkeys([*FLAT, "marker"], b"1")
    store = GuardedStore(plain, guard)
    assert await keys(store, "d/") == FLAT
    server.rule = lambda each: None if each.key else ERROR
    with pytest.raises(WrongStore):
        await keys(store, "d/")
