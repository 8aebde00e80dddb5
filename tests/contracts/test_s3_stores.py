"""The S3 store on SeaweedFS and on moto: the contract of all stores, and what only S3 has."""

import asyncio
import random
import secrets

import pytest

from runtime.objects.store import Bucket, NoSuchBucket, StoreRefused, StoreUnavailable
from runtime.process.stores import open_buckets, open_store
from tests.contracts.object_stores import Contract, chunks, keys, read
from tests.local.database import on_loop
from tests.support.servers.s3_servers import Moto, SeaweedFS, running


@pytest.fixture(scope="module", params=[Moto, SeaweedFS])
def server(request, tmp_path_factory):
    with running(request.param(tmp_path_factory.mktemp("s3"))) as started:
        yield started


@pytest.fixture
def bucket(server):
    name = f"b{secrets.token_hex(6)}"
    server.make_bucket(name)
    return name


@pytest.fixture
def store(server, bucket):
    return open_store(f"s3://{bucket}", server.environment)


class TestBucket(Contract):
    pass


class TestPrefix(Contract):
    @pytest.fixture
    def store(self, server, bucket):
        with server.client() as client:
            for neighbour in ("a", "in/her", "in/here2/x", "z"):
                client.put_object(Bucket=bucket, Key=neighbour, Body=b"1")
        return open_store(f"s3://{bucket}/in/here", server.environment)


@on_loop
async def test_a_missing_bucket_is_named(server):
    store = open_store("s3://no-such-bucket", server.environment)
    calls = [store.get("k"), read(store, "k"), keys(store), store.folders("")]
    if isinstance(server, Moto):  # SeaweedFS makes the bucket for an administrator's write
        calls.append(store.put("k", b"1"))
    for call in calls:
        with pytest.raises(NoSuchBucket, match="The specified bucket does not exist"):
            await call


@on_loop
async def test_markers_of_folders_are_no_objects(server, bucket, store):
    with server.client() as client:
        for key in ("data/", "data/empty", "data/sub/", "data/sub/x", "data/void/"):
            client.put_object(Bucket=bucket, Key=key, Body=b"")
    for prefix in ("", "data", "data/"):
        assert await keys(store, prefix) == ["data/empty", "data/sub/x"]


@on_loop
async def test_random_trees_are_listed_as_in_memory(store):
    chance = random.Random(26)

    def name():
        return chance.choice("ab0") + "".join(chance.choices("a0-. ü", k=chance.randrange(3)))

    made = {"/".join(name() for _ in range(chance.randint(1, 3))) for _ in range(80)}
    every = sorted(key for key in made if not any(other.startswith(f"{key}/") for other in made))
    for key in every:
        await store.put(key, b"1")
    for _ in range(120):
        prefix, after = (chance.choice(every)[: chance.randrange(most)] for most in (5, 9))
        wanted = [key for key in every if key.startswith(prefix) and key > after]
        assert await keys(store, prefix, after) == wanted, (prefix, after)


@on_loop
async def test_listing_and_deleting_go_over_pages(store):
    every = [f"many/{number:04}" for number in range(1100)]
    for at in range(0, len(every), 10):
        await asyncio.gather(*(store.put(key, b"1") for key in every[at : at + 10]))
    assert await keys(store) == await keys(store, "ma") == every
    assert await keys(store, "many/00") == every[:100]
    assert await keys(store, "many/", every[49]) == every[50:]
    await store.delete(every[1:])
    assert await keys(store) == every[:1]


@on_loop
async def test_a_cancelled_upload_leaves_no_parts(server, bucket, store):
    has_begun = asyncio.Event()

    async def endless():
        for _ in range(5):
            yield bytes(5 << 20)
        has_begun.set()
        await asyncio.Event().wait()

    uploading = asyncio.create_task(store.upload("k", endless()))
    await has_begun.wait()
    with server.client() as client:
        assert len(client.list_multipart_uploads(Bucket=bucket)["Uploads"]) == 1
        uploading.cancel()
        await asyncio.wait([uploading])
        assert not client.list_multipart_uploads(Bucket=bucket).get("Uploads")
    assert await keys(store) == []


@on_loop
async def test_buckets_keep_out_of_the_archive(server, bucket, store):
    for key in ("archive/x", "archive2/x"):
        await store.put(key, b"1")
    opened = open_buckets("s3", f"s3://{bucket}/archive", server.environment).open(Bucket(bucket))
    assert await keys(opened) == await keys(opened, "archive") == ["archive2/x"]
    assert await opened.folders("") == ["archive2"]
    with pytest.raises(StoreRefused, match="own backups"):
        await opened.get("archive/x")


@pytest.mark.parametrize("server", [SeaweedFS], indirect=True)  # moto checks no signature
@on_loop
async def test_a_wrong_secret_is_refused_until_the_file_has_the_right_one(server, bucket, tmp_path):
    file = tmp_path / "credentials"
    lines = f"[default]\naws_access_key_id={server.key_id}\naws_secret_access_key="
    variables = {"AWS_ENDPOINT_URL_S3": server.endpoint, "QUORATE_S3_CREDENTIALS_FILE": str(file)}
    store = open_store(f"s3://{bucket}", variables)
    file.write_text(lines + "wrong")
    for call in (
        store.put("k", b"1"),
        keys(store),
        store.upload("k", chunks(*[bytes(5 << 20)] * 9)),
    ):
        with pytest.raises(StoreRefused, match="403 SignatureDoesNotMatch"):
            await call
    file.write_text(lines + server.secret)
    await store.put("k", b"1")


@on_loop
async def test_a_killed_server_is_unavailable_until_it_is_back(server, store):
    async def killing():
        for number in range(12):
            if number == 5:
                server.kill()
            yield bytes(4 << 20)

    await store.put("k", b"1")
    for call in (store.upload("big", killing()), store.get("k"), keys(store), store.delete(["k"])):
        with pytest.raises(StoreUnavailable):
            await call
    server.start()
    if isinstance(server, SeaweedFS):
        assert await keys(store) == ["k"]
