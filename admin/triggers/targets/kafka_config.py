"""Reads the file of `--kafka-config`. No message of this module repeats a value, which may be a password."""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from admin.triggers.context import TriggerError
from runtime.objects.credentials import decode_text, plain_value
from runtime.process.key_files import KEY_FILE_BYTES_MAX

_PROPERTY: Final = re.compile(r"([\w.-]+)\s*=\s*(.*)", re.ASCII)
_PASSWORD_ENDINGS: Final = ("password", "secret", "passphrase")
_NO_IAM: Final = (
    "MSK's IAM authentication is not supported: use SCRAM-SHA-512 or a client certificate"
)


def read_config(file: Path | None) -> dict[str, str]:
    """Return the properties for librdkafka. Reading them may hang. Raises `TriggerError`."""
    if file is None:
        raise TriggerError(
            "The cluster cannot reach Kafka: start its admins with --kafka-config FILE"
        )
    try:
        properties = _parse(decode_text(file.read_bytes()))
    except OSError as error:
        raise TriggerError(f"--kafka-config: {error.strerror}") from None
    except ValueError as error:
        raise TriggerError(f"--kafka-config: {error}") from None
    for name, value in properties.items():
        if name.endswith(".location"):
            # librdkafka reads it next, on the event loop, and reports a missing file. If it hangs, it must do so
            # here.
            with suppress(OSError, ValueError), Path(value).open("rb") as named:
                named.read(KEY_FILE_BYTES_MAX)
    return properties


def _parse(text: str) -> dict[str, str]:
    properties = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line[0] in "#!;":
            continue
        try:
            if (found := _PROPERTY.fullmatch(line)) is None:
                raise ValueError("expected NAME=VALUE")
            name, written = found.groups()
            properties[name] = plain_value(written, is_password=name.endswith(_PASSWORD_ENDINGS))
        except ValueError as error:
            raise ValueError(f"line {number}: {error}") from None
    if not properties.get("bootstrap.servers"):
        raise ValueError("expected a line bootstrap.servers=HOST:PORT")
    _check_sasl(properties)
    return properties


def _check_sasl(properties: Mapping[str, str]) -> None:
    """Refuse the mechanisms that need code of the application. librdkafka would wait for a token for ever."""
    if not properties.get("security.protocol", "").lower().startswith("sasl"):
        return
    mechanism = properties.get("sasl.mechanism") or properties.get("sasl.mechanisms")
    has_tokens = (
        properties.get("sasl.oauthbearer.method", "").lower() == "oidc"
        or "enable.sasl.oauthbearer.unsecure.jwt" in properties
    )
    if mechanism == "AWS_MSK_IAM":
        raise ValueError(_NO_IAM)
    if mechanism == "OAUTHBEARER" and not has_tokens:
        raise ValueError(f"OAUTHBEARER needs sasl.oauthbearer.method=oidc. {_NO_IAM}")
