"""Rows and a ciphertext of KMS as release 0.7.1 wrote them. The file is never generated again."""

import json
import os
from pathlib import Path

from catalog.stored_rows import parse_row, row_item
from runtime.access.kms_cipher import KmsCipher, key_id_of
from runtime.access.secret_cipher import MasterKey

STORED = json.loads((Path(__file__).parent / "rows" / "first_kms_keys.json").read_text())


def test_every_stored_field_is_read():
    for item in STORED["rows"]:
        stored, read = (json.loads(each["body"]["S"]) for each in (item, row_item(parse_row(item))))
        for material in read.get("materials", ()):
            assert material.pop("awaits_copy") is False  # it has been in use
        assert read.items() >= stored.items()


def test_the_ciphertext_is_decrypted():
    key, ciphertext = parse_row(STORED["rows"][0]), bytes.fromhex(STORED["ciphertext"])
    cipher = KmsCipher(lambda: [MasterKey.from_text("m" * 44)], os.urandom)
    assert key_id_of(ciphertext) == key.key_id
    assert cipher.decrypt(key, ciphertext, {"team": "red", "é": ""})[0] == b"secret"
