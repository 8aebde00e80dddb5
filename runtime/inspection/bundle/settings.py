"""The flags and variables of a process, as far as a bundle may have them.

Numbers, switches and choices among fixed words are shown. A text is shown only if its flag is named here. Of any
other setting a bundle says only that it was given.
"""

import argparse
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from runtime.process.all_settings import SETTINGS
from runtime.settings.setting import OneOf, Setting

GIVEN: Final = "(given)"

SHOWN: Final = frozenset({
    "--account-id", "--admin-address", "--advertise", "--audit", "--audit-items", "--az", "--backup-store",
    "--allowed-origins",
    "--buckets", "--catalog", "--cluster-tls", "--console-hosts", "--data-dir", "--dax-address", "--dax-ports",
    "--function-runner", "--grpc-listen", "--host-name", "--http-listen", "--initial-cluster", "--kms-region",
    "--link-listen", "--metrics-listen", "--name", "--region", "--region-endpoints", "--region-listen", "--tls",
    "--trusted-proxies", "--trust-plain-backups",
    "AWS_DEFAULT_REGION", "AWS_REGION", "QUORATE_LOG_LEVEL", "QUORATE_S3_REGION",
})  # fmt: skip
"""Names, addresses and folders. Files of secrets are missing, since people paste the secret there by mistake."""
URLS: Final = frozenset({
    "--function-endpoint", "--kms-endpoint", "--trace-endpoint", "--vault-transit",
    "AWS_ENDPOINT_URL_S3", "OTEL_EXPORTER_OTLP_ENDPOINT",
})  # fmt: skip
"""Settings of which scheme, host and port are shown. A user, a path or a query may hold a token."""
VARIABLES: Final = (
    "AWS_ACCESS_KEY_ID", "AWS_CA_BUNDLE", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3",
    "AWS_PROFILE", "AWS_REGION", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_DEFAULT_PROFILE",
    "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_HEADERS", "QUORATE_LOG_LEVEL", "QUORATE_S3_ACCESS_KEY_ID",
    "QUORATE_S3_CA_BUNDLE", "QUORATE_S3_REGION", "QUORATE_S3_SECRET_ACCESS_KEY", "QUORATE_S3_SESSION_TOKEN",
)  # fmt: skip
"""The variables that are no flags and that a bundle mentions. It does not even name others."""


def shown_settings(
    flags: argparse.Namespace, role: str, environment: Mapping[str, str]
) -> dict[str, dict[str, object]]:
    """Return the flags that differ from their defaults, the other flags, and the variables."""
    shown: dict[str, dict[str, object]] = {"changed": {}, "default": {}}
    for setting in SETTINGS:
        if role in setting.of:
            value = getattr(flags, setting.dest)
            group = "default" if value == setting.default else "changed"
            shown[group][setting.flag] = _of_flag(setting, value)
    shown["variables"] = {
        name: _of_text(name, environment[name]) for name in VARIABLES if name in environment
    }
    return shown


def _of_flag(setting: Setting[Any], value: object) -> object:
    if value is None or isinstance(value, int | float) or isinstance(setting.kind, OneOf):
        return value
    return _of_text(setting.flag, value)


def _of_text(name: str, value: object) -> object:
    if value in ("", []):
        return value
    if name in SHOWN:
        return str(value) if isinstance(value, Path) else value
    return _origin(str(value)) if name in URLS else GIVEN


def _origin(url: str) -> str:
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        return GIVEN
    # A password with an unescaped `/` ends the host early, and would be taken for a port.
    if (
        parts.scheme not in ("http", "https")
        or not host
        or url.count("@") != parts.netloc.count("@")
    ):
        return GIVEN
    host = f"[{host}]" if ":" in host else host
    return f"{parts.scheme}://{host}:{port}" if port else f"{parts.scheme}://{host}"
