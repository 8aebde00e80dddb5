"""The settings of encryption at rest. `runtime.process.all_settings.SETTINGS` includes them."""

import re
from argparse import ArgumentTypeError
from pathlib import Path
from typing import Final

from runtime.settings.flags import seconds
from runtime.settings.setting import ADMIN, ROUTER, STORAGE, OneOf, Setting

ON: Final = "on"
OFF: Final = "off"


def service_url(text: str) -> str:
    """Check the URL of a key service; empty for none."""
    shape = r"https?://(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::\d{1,5})?(?:/[\w./~-]*)?"
    if text and not re.fullmatch(shape, text, re.ASCII):
        # The text is not repeated: it may hold a password.
        raise ArgumentTypeError("expected https://HOST:PORT/PATH, where port and path are optional")
    return text.rstrip("/")


ENCRYPTION: Setting[str | None] = Setting(
    flag="--encryption",
    of=(STORAGE,),
    kind=OneOf(ON, OFF),
    default=None,
    default_text=ON,
    is_in_up=True,
    help="whether a new cluster encrypts its disks and backups, which needs a master key",
    up_default_text="on; off in `quorate local`",
)
KMS_ENDPOINT = Setting(
    flag="--kms-endpoint",
    of=(ROUTER, ADMIN),
    kind=service_url,
    default="",
    unit="URL",
    is_in_up=True,
    help="an external service with AWS's KMS protocol, for table keys that the built-in KMS does not have",
)
KMS_REGION = Setting(
    flag="--kms-region",
    of=(ROUTER, ADMIN),
    kind=str,
    default="",
    unit="NAME",
    is_in_up=True,
    help="the region of --kms-endpoint",
    default_text="the cluster's region",
)
KMS_CREDENTIALS_FILE = Setting(
    flag="--kms-credentials-file",
    of=(ROUTER, ADMIN),
    kind=Path,
    default=None,
    unit="FILE",
    is_in_up=True,
    help="an AWS credentials file whose default profile signs the calls to --kms-endpoint; changes need no "
    "restart",
)
VAULT_TRANSIT = Setting(
    flag="--vault-transit",
    of=(ROUTER, ADMIN),
    kind=service_url,
    default="",
    unit="URL",
    is_in_up=True,
    help="a transit engine of HashiCorp Vault or OpenBao for table keys, such as "
    "https://vault:8200/v1/transit",
)
VAULT_TOKEN_FILE = Setting(
    flag="--vault-token-file",
    of=(ROUTER, ADMIN),
    kind=Path,
    default=None,
    unit="FILE",
    is_in_up=True,
    help="a file with the token for --vault-transit; changes need no restart",
)
KEY_SERVICE_CA = Setting(
    flag="--key-service-ca",
    of=(ROUTER, ADMIN),
    kind=Path,
    default=None,
    unit="FILE",
    is_in_up=True,
    help="a PEM file with the certificate authorities of --kms-endpoint and --vault-transit",
    default_text="those of the system",
)
KEY_SERVICE_PLAIN_HTTP = Setting(
    flag="--key-service-plain-http",
    of=(ROUTER, ADMIN),
    kind=OneOf(ON, OFF),
    default=OFF,
    is_in_up=True,
    help="allow http:// beyond loopback for --kms-endpoint and --vault-transit, although tokens and the keys of "
    "tables then travel in plain text",
)
KEY_CHECK_INTERVAL = Setting(
    flag="--key-check-interval",
    of=(ADMIN,),
    kind=seconds,
    default=60.0,
    unit="SECONDS",
    is_in_up=True,
    help="how often a key service is asked whether a table's key may still be used",
)
KEY_SERVICE_GRACE = Setting(
    flag="--key-service-grace",
    of=(ADMIN,),
    kind=seconds,
    default=86_400.0,
    unit="SECONDS",
    is_in_up=True,
    help="how long tables go on serving while their key service does not answer",
)
TRUST_PLAIN_BACKUPS = Setting(
    flag="--trust-plain-backups",
    of=(ROUTER, ADMIN),
    kind=str,
    default="",
    unit="FOLDER",
    is_in_up=True,
    help="accept objects that no master key authenticates in this folder (REGION/ID) of the backup store, "
    "although they could be forged; commas separate several",
)
