"""The cryptographic operations of KMS."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from catalog.kms.rows import KeyMaterial, KmsKey
from datamodel.errors import ValidationError
from router.services.kms.calls import KmsCall
from runtime.access.kms_cipher import key_id_of
from services.kms.condition_keys import KmsConditionKeys
from services.kms.errors import IncorrectKey, KeyUnavailable
from services.kms.requests import SYMMETRIC, Members, required

_DATA_KEY_BYTES: Final = {"AES_128": 16, "AES_256": 32}
_RE_ENCRYPT_ACTIONS: Final = {"Source": "ReEncryptFrom", "Destination": "ReEncryptTo"}


def _usable(call: KmsCall, side: str, more: Mapping[str, str]) -> tuple[KmsKey, dict[str, str]]:
    """Return a request's key and encryption context. `side` precedes the names of these members in ReEncrypt."""
    request, directory = call.request, call.directory
    reference, context = request[f"{side}KeyId"], request.get(f"{side}EncryptionContext", {})
    key = directory.key(reference, allows_alias=True)
    call.record(f"{side}KeyArn", directory.arn(key.key_id))
    keys = KmsConditionKeys(directory, request, key, reference, context, more)
    call.require_on(keys, _RE_ENCRYPT_ACTIONS.get(side, ""))
    return directory.enabled(key), context


def _encrypting(call: KmsCall, side: str, more: Mapping[str, str]) -> tuple[KmsKey, dict[str, str]]:
    """Return what `_usable` does, but the key without material that the loss of the cluster would take along."""
    key, context = _usable(call, side, more)
    if not key.awaits_copy or call.caller.services.archive_store is None:
        return key, context
    if copied := tuple(each for each in key.materials if not each.awaits_copy):
        return replace(key, materials=copied), context
    raise KeyUnavailable(
        f"{call.directory.arn(key.key_id)} is not in the backup store yet, so what it encrypts could not be "
        "restored. An admin puts it there as soon as it reaches the store; `quorate doctor` checks that"
    )


def _decrypted(call: KmsCall, side: str, more: Mapping[str, str]) -> tuple[str, bytes, KeyMaterial]:
    """Return the ARN of the key, the plaintext and the material of a request's ciphertext."""
    ciphertext = required(call.request, "CiphertextBlob")
    key_id = key_id_of(ciphertext)
    arn = call.directory.arn(key_id)
    call.request.setdefault(f"{side}KeyId", arn)
    key, context = _usable(call, side, more)
    if key.key_id != key_id:
        raise IncorrectKey
    return arn, *call.cipher.decrypt(key, ciphertext, context)


def _encrypted(call: KmsCall, key: KmsKey, plain: bytes, context: Mapping[str, str]) -> Members:
    ciphertext = call.cipher.encrypt(key, plain, context)
    return {"KeyId": call.directory.arn(key.key_id), "CiphertextBlob": ciphertext}


def _encrypt(call: KmsCall) -> Members:
    key, context = _encrypting(call, "", {})
    answer = _encrypted(call, key, call.request["Plaintext"], context)
    return answer | {"EncryptionAlgorithm": SYMMETRIC}


def _decrypt(call: KmsCall) -> Members:
    arn, plain, material = _decrypted(call, "", {})
    return {
        "KeyId": arn,
        "Plaintext": plain,
        "EncryptionAlgorithm": SYMMETRIC,
        "KeyMaterialId": material.material_id,
    }


def _re_encrypt(call: KmsCall) -> Members:
    destination = call.directory.key(call.request["DestinationKeyId"], allows_alias=True)
    is_same = destination.key_id == key_id_of(required(call.request, "CiphertextBlob"))
    more = {"kms:reencryptonsamekey": str(is_same).lower()}
    key, context = _encrypting(call, "Destination", more)
    source_arn, plain, material = _decrypted(call, "Source", more)
    return _encrypted(call, key, plain, context) | {
        "SourceKeyId": source_arn,
        "SourceEncryptionAlgorithm": SYMMETRIC,
        "DestinationEncryptionAlgorithm": SYMMETRIC,
        "SourceKeyMaterialId": material.material_id,
        "DestinationKeyMaterialId": key.materials[-1].material_id,
    }


def _generate_data_key(call: KmsCall) -> Members:
    request = call.request
    if ("KeySpec" in request) == ("NumberOfBytes" in request):
        raise ValidationError("Please specify either number of bytes or key spec.")
    key, context = _encrypting(call, "", {})
    plain = call.random_bytes(request.get("NumberOfBytes") or _DATA_KEY_BYTES[request["KeySpec"]])
    answer = _encrypted(call, key, plain, context)
    return answer | {"Plaintext": plain, "KeyMaterialId": key.materials[-1].material_id}


def _generate_data_key_without_plaintext(call: KmsCall) -> Members:
    answer = _generate_data_key(call)
    del answer["Plaintext"]
    return answer


def _generate_random(call: KmsCall) -> Members:
    call.require()
    return {"Plaintext": call.random_bytes(required(call.request, "NumberOfBytes"))}


OPERATIONS: Final = {
    "Encrypt": _encrypt,
    "Decrypt": _decrypt,
    "ReEncrypt": _re_encrypt,
    "GenerateDataKey": _generate_data_key,
    "GenerateDataKeyWithoutPlaintext": _generate_data_key_without_plaintext,
    "GenerateRandom": _generate_random,
}
