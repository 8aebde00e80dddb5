"""The cipher of secrets, the root key, rotation and reset, one case at a time."""

import asyncio
from dataclasses import replace

import pytest
from msgspec import structs

from admin.control.access.key_reset import reset_root_key
from admin.control.access.rotation import DATA_KEYS_MAX, REENCRYPTIONS_MAX, RotationRefused
from catalog.access_rows import AuthMode
from catalog.identities.rows import ROOT_ID, AccessKey
from runtime.access.secret_cipher import DecryptionError, KeyringLocked
from runtime.cluster.catalog import WriteConflict, update
from runtime.process.key_files import BadKey, KeyPair
from tests.unit.admin.access.world import Process, World, in_virtual_time

GIVEN = KeyPair("AKIAGIVENBYOPERATOR0", "a-secret-of-the-operator")


def in_world(test):
    async def run():
        await test(World())

    return lambda: in_virtual_time(run())


async def started(world, name, **options):
    process = Process(world, name, **options)
    await asyncio.sleep(20)
    return process


@in_world
async def test_an_encrypted_value_decrypts_only_whole_and_in_its_context(world):
    secret_cipher = (await started(world, "admin")).secret_cipher
    ciphertext = secret_cipher.encrypt(b"plain", b"here")
    assert b"plain" not in ciphertext
    assert ciphertext != secret_cipher.encrypt(b"plain", b"here")
    assert world.cold_secret_cipher().open(ciphertext, b"here") == b"plain"
    with pytest.raises(DecryptionError):
        secret_cipher.open(ciphertext, b"there")
    for at in range(len(ciphertext)):
        for damaged in (
            ciphertext[:at],
            ciphertext[:at] + bytes([ciphertext[at] ^ 1]) + ciphertext[at + 1 :],
        ):
            with pytest.raises(DecryptionError):
                secret_cipher.open(damaged, b"here")
    stranger = await started(world, "router", masters=[world.new_master()])
    assert stranger.watch.is_locked
    with pytest.raises(KeyringLocked, match=world.masters[0].key_id):
        stranger.secret_cipher.open(ciphertext, b"here")


@in_world
async def test_an_open_cluster_writes_nothing(world):
    admin = await started(world, "admin", mode=None)
    assert (admin.mode.mode, world.counts["writes"]) == (AuthMode.OPEN, 0)


@in_world
async def test_a_forgotten_flag_does_not_open_the_cluster(world):
    (await started(world, "router")).crash()
    admin = await started(world, "admin", mode=None)
    assert admin.mode.mode is AuthMode.ENFORCE
    assert len(world.delivered) == 1
    await admin.keeper.store_mode(AuthMode.REPORT)
    assert admin.mode.mode is AuthMode.REPORT


def test_a_root_key_made_while_the_cluster_was_open_is_logged_for_review(caplog):
    @in_world
    async def found(world):
        router = await started(world, "router", mode=None)
        planted = AccessKey(id="AKIASTRANGER00000000", user_id=ROOT_ID)
        await router.identities.change(lambda draft: draft.put_key(planted, "secret"))
        admin = await started(world, "admin")
        (own,) = world.delivered
        assert set(admin.keeper.state().root_key_ids) == {own.key_id, planted.id}

    found()
    (warning,) = (each for each in caplog.records if each.msg.startswith("review"))
    assert warning.found == "access keys: 1"
    assert "AKIASTRANGER00000000" in warning.root_keys


def test_the_restart_from_report_to_enforce_asks_for_a_review_once(caplog):
    @in_world
    async def restart(world):
        for mode, warnings in ((AuthMode.REPORT, 0), (AuthMode.ENFORCE, 1), (AuthMode.ENFORCE, 1)):
            (await started(world, "admin", mode=mode)).crash()
            assert caplog.text.count("review what anybody could create") == warnings

    restart()


@in_world
async def test_a_restart_does_not_bring_a_deleted_root_key_back(world):
    admin = await started(world, "admin", given=GIVEN)
    assert (world.secrets, world.delivered) == ({GIVEN.key_id: GIVEN.secret}, set())
    await admin.root_keys.delete_all()
    await started(world, "admin", given=GIVEN)
    assert not world.committed.rows(AccessKey)


@in_world
async def test_a_router_without_the_new_master_key_holds_the_rotation_up(world):
    admin = await started(world, "admin", given=GIVEN)
    its_file = world.masters.copy()
    router = await started(world, "router-7", masters=its_file)
    world.masters.append(world.new_master())
    assert await admin.rotation.begin(ends_sessions=True)
    await asyncio.sleep(100)
    assert admin.keeper.state().rotation_waits_for == "router-7"
    assert router.identities.find(GIVEN.key_id, None, 0).secret == GIVEN.secret
    its_file[:] = world.masters[1:]
    await asyncio.sleep(40)
    assert not admin.keeper.state().is_rotating
    assert router.identities.find(GIVEN.key_id, None, 0).secret == GIVEN.secret


@in_world
async def test_sessions_can_be_ended_without_a_new_master_key(world):
    admin = await started(world, "admin", given=GIVEN)
    world.masters.append(world.new_master())
    await admin.rotation.begin(ends_sessions=False)
    await asyncio.sleep(40)
    for _ in range(2):  # beside an older data key, then without one
        token = admin.secret_cipher.encrypt(b"token", b"session")
        await admin.rotation.begin(ends_sessions=True)
        await asyncio.sleep(40)
        with pytest.raises(DecryptionError):
            admin.secret_cipher.open(token, b"session")
        assert admin.identities.find(GIVEN.key_id, None, 0).secret == GIVEN.secret


@in_world
async def test_a_rotation_that_a_recovery_has_undone_reencrypts_the_secrets_again(world):
    admin = await started(world, "admin", given=GIVEN)
    keyring, (key,) = world.keyring, world.committed.rows(AccessKey).values()
    world.masters.append(world.new_master())
    await admin.rotation.begin(ends_sessions=False)
    await asyncio.sleep(40)
    # What `quorate recover` leaves if it goes on from a replica that has missed the rotation.
    (rotated_key,) = world.committed.rows(AccessKey).values()
    await admin.catalog.write(
        [
            update(replace(keyring, version=world.keyring.version + 1)),
            update(structs.replace(key, version=rotated_key.version + 1)),
        ]
    )
    await admin.rotation.begin(ends_sessions=True)
    await asyncio.sleep(40)
    assert (world.keyring.oldest, world.violations) == (world.keyring.newest, [])


@in_world
async def test_an_admin_with_an_old_file_cannot_rotate_back(world):
    await world.found()
    behind = await started(world, "admin", masters=world.masters.copy())
    world.masters.append(world.new_master())
    await world.process("admin-0").rotation.begin(ends_sessions=False)
    with pytest.raises(KeyringLocked):
        await behind.rotation.begin(ends_sessions=False)


@in_world
async def test_all_secrets_are_reencrypted_and_a_slow_writer_is_stopped(world):
    await world.found()
    router = await started(world, "router")
    for _ in range(REENCRYPTIONS_MAX + 1):
        await world.add_key(router)
    _, check = await router.secret_cipher.encrypt_for_row(b"secret", b"row")
    await world.rotate(ends_sessions=True)
    with pytest.raises(WriteConflict):
        await router.catalog.write([check])


@in_world
async def test_the_keyring_is_bounded(world):
    rotation = (await started(world, "router")).rotation
    for _ in range(DATA_KEYS_MAX - 1):
        world.masters.append(world.new_master())
        assert await rotation.begin(ends_sessions=False)
    assert not await rotation.begin(ends_sessions=False)
    world.masters.append(world.new_master())
    with pytest.raises(RotationRefused):
        await rotation.begin(ends_sessions=False)


@in_world
async def test_a_lost_master_key_is_replaced_only_on_request(world):
    async def reset(by, is_lost):
        await reset_root_key(by.catalog, by.secret_cipher, by.root_keys, is_master_key_lost=is_lost)

    admin = await started(world, "admin", given=GIVEN)
    await world.add_key(admin)
    with pytest.raises(BadKey, match="not lost"):
        await reset(admin, True)
    world.masters[:] = [world.new_master()]
    command = await started(world, "command")
    with pytest.raises(KeyringLocked):
        await reset(command, False)
    assert len(world.committed.rows(AccessKey)) == 2
    await reset(command, True)
    await asyncio.sleep(10)
    (key,) = world.delivered
    assert list(world.committed.rows(AccessKey)) == [key.key_id]
    assert admin.identities.find(key.key_id, None, 0).secret == key.secret
