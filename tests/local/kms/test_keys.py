"""Keys, aliases and ciphertexts through their lives."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from catalog.kms.rows import DAY_MS, KmsKey
from tests.local.kms.refusals import refused

CONTEXT = {"tenant": "ünï", "table": "orders"}
NOBODY = "00000000-0000-4000-8000-000000000000"
PREFIX = "arn:aws:kms:us-east-1:000000000000:"


def encrypt(kms, key, **more):
    return kms.encrypt(KeyId=key, Plaintext=b"secret", **more)["CiphertextBlob"]


def test_a_key_is_found_by_id_alias_and_their_arns(kms, key):
    kms.create_alias(AliasName="alias/shop", TargetKeyId=key)
    for name in (key, key.rpartition("/")[2], "alias/shop", f"{PREFIX}alias/shop"):
        made = kms.generate_data_key(KeyId=name, KeySpec="AES_256", EncryptionContext=CONTEXT)
        opened = kms.decrypt(
            CiphertextBlob=made["CiphertextBlob"], EncryptionContext=dict(reversed(CONTEXT.items()))
        )
        assert (made["KeyId"], opened["KeyId"], len(made["Plaintext"])) == (key, key, 32)
        assert opened["Plaintext"] == made["Plaintext"] not in made["CiphertextBlob"]
    for name, message in {
        NOBODY: f"Key '{PREFIX}key/{NOBODY}' does not exist",
        "x": "Invalid keyId 'x'",
        "alias/none": f"Alias {PREFIX}alias/none is not found.",
        key.replace("us-east-1", "eu-west-1"): "Invalid arn eu-west-1",
    }.items():
        assert refused("NotFound", kms.describe_key, KeyId=name) == message
    refused("NotFound", kms.describe_key, KeyId=key.replace(":000", ":111"))
    refused("InvalidArn", kms.disable_key, KeyId="alias/shop")


def test_a_ciphertext_decrypts_only_unchanged_and_with_its_encryption_context(kms, key):
    pairs = {"EncryptionContext": {"a": "bc"}}
    blob = encrypt(kms, key, **pairs)
    assert blob != encrypt(kms, key, **pairs)
    for context in ({}, {"ab": "c"}, {"A": "bc"}, {"a": "bc", "": ""}):
        refused("InvalidCiphertext", kms.decrypt, CiphertextBlob=blob, EncryptionContext=context)
    for at in range(1, len(blob)):
        flipped = blob[:at] + bytes([blob[at] ^ 1]) + blob[at + 1 :]
        code = "NotFound" if at <= 16 else "InvalidCiphertext"  # these bytes name the key
        refused(code, kms.decrypt, CiphertextBlob=flipped, **pairs)
        refused("InvalidCiphertext", kms.decrypt, CiphertextBlob=blob[:at], **pairs)
    other = kms.create_key()["KeyMetadata"]["Arn"]
    refused("IncorrectKey", kms.decrypt, CiphertextBlob=blob, KeyId=other, **pairs)
    moved = kms.re_encrypt(
        CiphertextBlob=blob, SourceEncryptionContext={"a": "bc"}, DestinationKeyId=other
    )
    assert (moved["SourceKeyId"], moved["KeyId"]) == (key, other)
    assert kms.decrypt(CiphertextBlob=moved["CiphertextBlob"])["Plaintext"] == b"secret"


def test_a_key_can_be_disabled_and_enabled_and_is_deleted_after_its_waiting_period(db, kms, key):
    decrypt = {"CiphertextBlob": encrypt(kms, key)}
    kms.create_alias(AliasName="alias/shop", TargetKeyId=key)
    root = "arn:aws:iam::000000000000:root"
    kms.create_grant(
        KeyId=key, GranteePrincipal=root, RetiringPrincipal=root, Operations=["Decrypt"]
    )
    refused("KMSInvalidState", kms.cancel_key_deletion, KeyId=key)
    assert kms.schedule_key_deletion(KeyId=key)["PendingWindowInDays"] == 30
    assert refused("KMSInvalidState", kms.decrypt, **decrypt) == f"{key} is pending deletion."
    refused("KMSInvalidState", kms.enable_key, KeyId=key)
    db.clock.advance(days=29)
    kms.cancel_key_deletion(KeyId=key)
    db.clock.advance(days=2)
    assert refused("Disabled", kms.decrypt, **decrypt) == f"{key} is disabled."
    kms.enable_key(KeyId=key)
    assert kms.decrypt(**decrypt)["Plaintext"] == b"secret"
    assert len(kms.list_retirable_grants(RetiringPrincipal=root)["Grants"]) == 1

    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    db.clock.advance(days=7)
    refused("NotFound", kms.decrypt, **decrypt)
    assert kms.list_keys()["Keys"] == kms.list_aliases()["Aliases"] == []
    assert kms.list_retirable_grants(RetiringPrincipal=root)["Grants"] == []


def test_rotation_keeps_old_ciphertexts_and_waits_for_a_disabled_key(db, kms, key):
    def rotations():
        return [each["RotationType"] for each in kms.list_key_rotations(KeyId=key)["Rotations"]]

    blobs = [encrypt(kms, key)]
    kms.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    assert kms.get_key_rotation_status(KeyId=key)["RotationPeriodInDays"] == 90
    kms.rotate_key_on_demand(KeyId=key)
    blobs.append(encrypt(kms, key))
    db.clock.advance(days=89)
    kms.disable_key(KeyId=key)
    db.clock.advance(days=2)
    assert rotations() == ["ON_DEMAND"]
    kms.enable_key(KeyId=key)
    db.clock.advance(1)
    blobs.append(encrypt(kms, key))
    kms.disable_key_rotation(KeyId=key)
    db.clock.advance(days=91)
    assert rotations() == ["ON_DEMAND", "AUTOMATIC"]
    opened = [kms.decrypt(CiphertextBlob=blob) for blob in blobs]
    assert {each["Plaintext"] for each in opened} == {b"secret"}
    assert len({each["KeyMaterialId"] for each in opened}) == 3


@pytest.mark.parametrize(
    ("age_ms", "is_due"),
    [(-DAY_MS - 1, True), (-DAY_MS, False), (90 * DAY_MS - 1, False), (90 * DAY_MS, True)],
)
def test_a_rotation_that_is_dated_in_the_future_delays_no_other(age_ms, is_due):
    key = KmsKey("k", 0, (), "", rotation_days=90, rotation_from_ms=1000 * DAY_MS)
    assert key.is_rotation_due(key.rotation_from_ms + age_ms) == is_due


def test_concurrent_changes_of_a_key_are_all_kept(kms, key):
    def rotate_and_encrypt(_):
        kms.rotate_key_on_demand(KeyId=key)
        return encrypt(kms, key)

    with ThreadPoolExecutor(8) as pool:
        blobs = list(pool.map(rotate_and_encrypt, range(8)))
    assert len(kms.list_key_rotations(KeyId=key)["Rotations"]) == 8
    assert all(kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"secret" for blob in blobs)


def test_aliases_and_tags_in_pages(kms, key):
    def listed(operation, member, name):
        pages = kms.get_paginator(operation).paginate(KeyId=key, PaginationConfig={"PageSize": 2})
        return [[each[name] for each in page[member]] for page in pages]

    other = kms.create_key()["KeyMetadata"]["Arn"]
    for name in "dcba":
        kms.create_alias(AliasName=f"alias/{name}", TargetKeyId=key)
    refused("AlreadyExists", kms.create_alias, AliasName="alias/a", TargetKeyId=other)
    kms.update_alias(AliasName="alias/b", TargetKeyId=other)
    assert listed("list_aliases", "Aliases", "AliasName") == [["alias/a", "alias/c"], ["alias/d"]]
    kms.delete_alias(AliasName="alias/b")
    kms.create_alias(AliasName="alias/b", TargetKeyId=key)
    assert kms.describe_key(KeyId="alias/b")["KeyMetadata"]["Arn"] == key

    names = ["a b", "語" * 127, "語" * 128]
    kms.tag_resource(KeyId=key, Tags=[{"TagKey": each, "TagValue": ""} for each in (*names, "x")])
    kms.untag_resource(KeyId=key, TagKeys=["x", "unknown"])
    assert listed("list_resource_tags", "Tags", "TagKey") == [names[:2], names[2:]]


def test_bad_requests_change_nothing(kms, key):
    tag, on_key = {"TagKey": "a", "TagValue": "b"}, {"KeyId": key}
    grant = on_key | {"GranteePrincipal": "000000000000", "Operations": ["Decrypt"]}
    for code, operation, members in [
        ("UnsupportedOperation", kms.create_key, {"KeySpec": "RSA_2048"}),
        ("UnsupportedOperation", kms.create_key, {"MultiRegion": True}),
        ("UnsupportedOperation", kms.get_public_key, on_key),
        ("Validation", kms.create_key, {"KeySpec": "aes"}),
        ("Serialization", kms.create_key, {"Description": 5}),
        ("MalformedPolicyDocument", kms.create_key, {"Policy": "{"}),
        ("LimitExceeded", kms.create_key, {"Policy": " " * 32_769}),
        ("Tag", kms.create_key, {"Tags": [tag, tag]}),
        ("Tag", kms.create_key, {"Tags": [tag | {"TagKey": "AWS:a"}]}),
        ("Tag", kms.create_key, {"Tags": [tag | {"TagKey": str(n)} for n in range(51)]}),
        ("Validation", kms.create_alias, {"AliasName": "a", "TargetKeyId": key}),
        ("InvalidAliasName", kms.create_alias, {"AliasName": "alias/aws/s3", "TargetKeyId": key}),
        ("Validation", kms.schedule_key_deletion, on_key | {"PendingWindowInDays": 6}),
        ("Validation", kms.generate_data_key, on_key),
        ("Validation", kms.decrypt, {}),
        ("Validation", kms.encrypt, on_key | {"Plaintext": b"x", "EncryptionContext": {"a": None}}),
        ("Validation", kms.encrypt, on_key | {"Plaintext": b"x", "EncryptionContext": {"a": "", "A": ""}}),
        ("InvalidKeyUsage", kms.encrypt, on_key | {"Plaintext": b"x", "EncryptionAlgorithm": "SM2PKE"}),
        ("InvalidMarker", kms.list_keys, {"Marker": "x"}),
        ("InvalidGrantToken", kms.retire_grant, {"GrantToken": "x"}),
        ("InvalidArn", kms.create_grant, grant | {"GranteePrincipal": "nobody"}),
        ("Validation", kms.create_grant, grant | {"Operations": ["Sign"]}),
        ("DryRunOperation", kms.create_grant, grant | {"DryRun": True}),
    ]:  # fmt: skip
        refused(code, operation, **members)
    assert [each["KeyArn"] for each in kms.list_keys()["Keys"]] == [key]
    assert kms.list_aliases()["Aliases"] == kms.list_grants(KeyId=key)["Grants"] == []


@pytest.mark.parametrize("size", [0, 4097])
def test_a_plaintext_beyond_its_limits_is_not_quoted(kms, key, size):
    message = refused("Validation", kms.encrypt, KeyId=key, Plaintext=b"x" * size)
    assert message.startswith("1 validation error detected: Value at 'plaintext' failed")
    blob = kms.encrypt(KeyId=key, Plaintext=b"x" * 4096)["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x" * 4096
