"""When the authenticator asks the catalog, what it does without one, and the limits of dates."""

import asyncio
import random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from catalog.identities.directory import Directory
from datamodel.errors import DynamoDBError, InvalidSignatureError, ServiceUnavailableError
from datamodel.policies.principals import root_principal
from datamodel.signatures.claims import grpc_request, read_claim
from datamodel.signatures.verification import check_claim
from quorate.client import Credentials, signature_metadata
from runtime.access.authentication import WAITING_MAX, Authenticator
from runtime.access.identities import Credential, UnknownAccessKey
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView

NOON = 1_798_027_200  # 2026-12-23


def request_of(key_id, age_s=0):
    metadata = signature_metadata("/a/b", b"", Credentials(key_id, "secret"), now=NOON - age_s)
    return grpc_request("/a/b", metadata, b"", NOON)


class World:
    """An authenticator, and identities whose feed never delivers."""

    def __init__(self):
        self.time = 0.0
        self.stored, self.known = {"old"}, {"old"}
        self.reads = 0
        self.is_away = False
        load_listeners = []
        catalog = SimpleNamespace(
            is_ready=True,
            ready=self.at_once,
            catch_up=self.at_once,
            subscribe_to_loads=load_listeners.append,
            subscribe_to_feed_pages=lambda _: None,
        )
        self.directory = Directory(CatalogView(), "0")
        self.authenticator = Authenticator(catalog, self, "r", lambda: self.time, float, 900, 5)
        for listener in load_listeners:
            listener()

    async def at_once(self):
        pass

    def find(self, key_id, _token, _now):
        if key_id not in self.known:
            raise UnknownAccessKey
        return Credential("secret", root_principal("1", key_id))

    async def sync(self):
        self.reads += 1
        if self.is_away:
            raise CatalogUnavailable
        self.known = set(self.stored)

    def ask(self, *key_ids):
        """For each key, its id if it is accepted, or else the class of the error."""

        async def run():
            calls = (
                self.authenticator.authenticate(request_of(each), "dynamodb") for each in key_ids
            )
            results = await asyncio.gather(*calls, return_exceptions=True)
            await asyncio.sleep(0)
            return [getattr(each, "access_key_id", type(each)) for each in results]

        return asyncio.run(run())


def test_a_new_key_works_at_once_and_an_unknown_one_is_looked_up_once():
    world = World()
    assert (world.ask("old"), world.reads) == (["old"], 0)
    world.stored.add("new")
    assert (world.ask("new", "never"), world.reads) == (["new", UnknownAccessKey], 1)
    assert (world.ask("never"), world.reads) == ([UnknownAccessKey], 1)


def test_many_unknown_keys_share_one_read_and_hold_up_no_known_key():
    world = World()
    results = world.ask(*map(str, range(WAITING_MAX + 1)), "old")
    assert results == [*[UnknownAccessKey] * WAITING_MAX, ServiceUnavailableError, "old"]
    assert world.reads == 1


def test_a_revocation_arrives_although_the_feed_is_silent():
    world = World()
    world.stored.clear()
    world.time = 3
    world.ask("old")
    assert world.ask("old") == [UnknownAccessKey]


def test_without_the_catalog_known_keys_count_for_the_stated_time():
    world = World()
    world.is_away = True
    world.time = 900
    assert world.ask("old", "new") == ["old", ServiceUnavailableError]
    world.time = 901
    assert world.ask("old") == [ServiceUnavailableError]
    world.is_away = False
    assert world.ask("old") == ["old"]


@pytest.mark.parametrize(
    ("expires_s", "last_age_s", "text"),
    [
        (
            0,
            300,
            "20261223T115459Z is now earlier than 20261223T115500Z (20261223T120000Z - 5 min.)",
        ),
        (
            0,
            -300,
            "20261223T120501Z is still later than 20261223T120500Z (20261223T120000Z + 5 min.)",
        ),
        (10, 10, "- 10 sec.)"),
        (3600, 3600, "- 60 min.)"),
    ],
)
def test_the_last_second_of_a_signature(expires_s, last_age_s, text):
    def check(age_s):
        request = request_of("old", age_s)
        check_claim(replace(read_claim(request), expires_s=expires_s), request, "dynamodb", "r")

    check(last_age_s)
    with pytest.raises(InvalidSignatureError) as caught:
        check(last_age_s + (1 if last_age_s > 0 else -1))
    assert caught.value.message.endswith(text)


def test_damaged_headers_are_refused_without_showing_the_signature():
    world, chance, sound = World(), random.Random(1), request_of("old")
    world.find = lambda key_id, *_: Credential("secret" if key_id == "old" else "other", None)
    signature = read_claim(sound).signature.decode()
    for _ in range(3000):
        name, value = chance.choice(list(sound.headers.items()))
        at = chance.randrange(len(value))
        damaged = value[:at] + chance.choice([b"%", b"==", b"/x", b";;", b"\xff"]) + value[at + 1 :]
        request = replace(sound, headers={**sound.headers, name: damaged})
        with pytest.raises(DynamoDBError) as caught:
            world.authenticator.authenticate_at_once(request, "dynamodb")
        assert signature not in caught.value.message
