"""The operations that create, describe, disable, rotate and delete KMS keys."""

from typing import Final
from uuid import UUID

from catalog.kms.rows import DAY_MS, KEYS_MAX, KeyMaterial, KmsKey
from datamodel.errors import ValidationError
from router.services.kms.calls import KmsCall
from router.services.kms.key_settings import with_policy, with_tags
from services.kms.errors import InvalidState, LimitExceeded
from services.kms.policies import default_policy
from services.kms.requests import SYMMETRIC, Members

PENDING_DAYS: Final = range(7, 31)
"""The waiting periods that ScheduleKeyDeletion accepts, as on AWS."""
ROTATION_DAYS: Final = 365
"""The period of automatic rotation if the request names none, as on AWS."""
ON_DEMAND_ROTATIONS_MAX: Final = 25
"""Maximum calls of RotateKeyOnDemand for one key, as on AWS. Each adds material to the key's row for good."""


def _create_key(call: KmsCall) -> Members:
    call.require()
    if call.request.get("Tags"):
        call.require(call.directory.arn("*"), "TagResource")
    if len(call.directory.keys) >= KEYS_MAX:
        raise LimitExceeded(f"A cluster can have at most {KEYS_MAX} KMS keys")
    key_id = str(UUID(bytes=call.random_bytes(16), version=4))
    key = KmsKey(
        key_id,
        call.now_ms,
        (call.new_material(key_id),),
        default_policy(f"arn:aws:iam::{call.directory.account_id}:root"),
        description=call.request.get("Description", ""),
    )
    key = with_tags(call, key)
    call.add(with_policy(call, key) if "Policy" in call.request else key)
    call.record("KeyArn", call.directory.arn(key_id))
    return _metadata(call, key)


def _describe_key(call: KmsCall) -> Members:
    return _metadata(call, call.key(allows_alias=True))


def _metadata(call: KmsCall, key: KmsKey) -> Members:
    metadata = {
        "AWSAccountId": call.directory.account_id,
        "KeyId": key.key_id,
        "Arn": call.directory.arn(key.key_id),
        "CreationDate": key.created_ms / 1000,
        "Enabled": key.state == "Enabled",
        "Description": key.description,
        "KeyUsage": "ENCRYPT_DECRYPT",
        "KeyState": key.state,
        "Origin": "AWS_KMS",
        "KeyManager": "AWS" if key.is_managed else "CUSTOMER",
        "CustomerMasterKeySpec": SYMMETRIC,
        "KeySpec": SYMMETRIC,
        "EncryptionAlgorithms": [SYMMETRIC],
        "MultiRegion": False,
        "CurrentKeyMaterialId": key.materials[-1].material_id,
    }
    if key.state == "PendingDeletion":
        metadata["DeletionDate"] = key.deletion_ms / 1000
    return {"KeyMetadata": metadata}


def _list_keys(call: KmsCall) -> Members:
    call.require()
    directory = call.directory
    ids = {each: each for each in directory.keys if directory.has_key(each)}
    return call.page("Keys", ids, lambda each: {"KeyId": each, "KeyArn": directory.arn(each)})


def _enable_key(call: KmsCall) -> None:
    call.change(call.directory.changeable(call.key()), state="Enabled")


def _disable_key(call: KmsCall) -> None:
    call.change(call.directory.changeable(call.key()), state="Disabled")


def _schedule_key_deletion(call: KmsCall) -> Members:
    # Set before the permission is demanded, since a condition key shows it.
    days = call.request.setdefault("PendingWindowInDays", PENDING_DAYS[-1])
    if days not in PENDING_DAYS:
        raise ValidationError("PendingWindowInDays must be between 7 and 30")
    key, deletion_ms = call.directory.changeable(call.key()), call.now_ms + days * DAY_MS
    call.change(key, state="PendingDeletion", deletion_ms=deletion_ms)
    return {
        "KeyId": call.directory.arn(key.key_id),
        "DeletionDate": deletion_ms / 1000,
        "KeyState": "PendingDeletion",
        "PendingWindowInDays": days,
    }


def _cancel_key_deletion(call: KmsCall) -> Members:
    key = call.key()
    arn = call.directory.arn(key.key_id)
    if key.state != "PendingDeletion":
        raise InvalidState(f"{arn} is not pending deletion.")
    call.change(key, state="Disabled", deletion_ms=0)
    return {"KeyId": arn}


def _enable_key_rotation(call: KmsCall) -> None:
    days = call.request.setdefault("RotationPeriodInDays", ROTATION_DAYS)
    key = call.directory.enabled(call.key())
    from_ms = key.rotation_from_ms if key.rotation_days else call.now_ms
    call.change(key, rotation_days=days, rotation_from_ms=from_ms)


def _disable_key_rotation(call: KmsCall) -> None:
    call.change(call.directory.enabled(call.key()), rotation_days=0)


def _get_key_rotation_status(call: KmsCall) -> Members:
    key = call.key()
    is_on = key.rotation_days > 0 and key.state != "PendingDeletion"
    status: Members = {"KeyId": call.directory.arn(key.key_id), "KeyRotationEnabled": is_on}
    if is_on:
        status["RotationPeriodInDays"] = key.rotation_days
        status["NextRotationDate"] = key.next_rotation_ms / 1000
    return status


def _rotate_key_on_demand(call: KmsCall) -> Members:
    key = call.directory.enabled(call.key())
    if sum(each.rotation == "ON_DEMAND" for each in key.materials) >= ON_DEMAND_ROTATIONS_MAX:
        raise LimitExceeded(f"A key can be rotated on demand {ON_DEMAND_ROTATIONS_MAX} times")
    call.change(key, materials=(*key.materials, call.new_material(key.key_id, "ON_DEMAND")))
    return {"KeyId": call.directory.arn(key.key_id)}


def _list_key_rotations(call: KmsCall) -> Members:
    key, wants_all = call.key(), call.request.get("IncludeKeyMaterial") == "ALL_KEY_MATERIAL"

    def describe(material: KeyMaterial) -> Members:
        entry: Members = {
            "KeyId": call.directory.arn(key.key_id),
            "KeyMaterialId": material.material_id,
            "KeyMaterialState": "CURRENT" if material is key.materials[-1] else "NON_CURRENT",
        }
        if material.rotation:
            entry |= {"RotationDate": material.created_ms / 1000, "RotationType": material.rotation}
        return entry

    listed = {f"{n:06}": each for n, each in enumerate(key.materials) if wants_all or each.rotation}
    return call.page("Rotations", listed, describe)


OPERATIONS: Final = {
    "CreateKey": _create_key,
    "DescribeKey": _describe_key,
    "ListKeys": _list_keys,
    "EnableKey": _enable_key,
    "DisableKey": _disable_key,
    "ScheduleKeyDeletion": _schedule_key_deletion,
    "CancelKeyDeletion": _cancel_key_deletion,
    "EnableKeyRotation": _enable_key_rotation,
    "DisableKeyRotation": _disable_key_rotation,
    "GetKeyRotationStatus": _get_key_rotation_status,
    "RotateKeyOnDemand": _rotate_key_on_demand,
    "ListKeyRotations": _list_key_rotations,
}
