"""The settings of the auth mode, master key and root key. `runtime.process.all_settings.SETTINGS` includes them."""

from pathlib import Path

from runtime.settings.flags import seconds
from runtime.settings.oidc_issuers import issuers_flag
from runtime.settings.setting import ADMIN, PROCESSES, ROUTER, OneOf, Setting

AUTH = Setting(
    flag="--auth",
    of=(ROUTER, ADMIN),
    kind=OneOf("open", "report", "enforce"),
    default=None,
    is_in_up=True,
    help="what happens to a request without a valid signature or a permission; open: it is served; report: "
    "it is served and counted; enforce: it is refused",
    default_text="the cluster's stored mode; else open on loopback or with --insecure; else enforce",
)
MASTER_KEY_FILE = Setting(
    flag="--master-key-file",
    of=PROCESSES,
    kind=Path,
    default=None,
    unit="FILE",
    help="a file with the master keys that protect secrets, disks and backups, one on each line, the "
    "newest last; changes need no restart",
)
BACKUP_HOLD_FILE = Setting(
    flag="--backup-hold-file",
    of=(ROUTER, ADMIN),
    kind=Path,
    default=None,
    unit="FILE",
    help="while this file is not empty, new backups and a change of the master key are refused with its text; "
    "compose and Kubernetes fill it until the master key is saved",
)
MASTER_KEY = Setting(
    flag="--master-key",
    of=PROCESSES,
    kind=str,
    default=None,
    unit="SECRET",
    help="the master keys themselves, instead of a file; server processes take only the variable",
)
ROOT_KEY_FILE = Setting(
    flag="--root-key-file",
    of=(ADMIN,),
    kind=Path,
    default=None,
    unit="FILE",
    help="an AWS credentials file whose default profile becomes the cluster's first root key",
)
ROOT_ACCESS_KEY_ID = Setting(
    flag="--root-access-key-id",
    of=(ADMIN,),
    kind=str,
    default=None,
    unit="ID",
    help="the id of the cluster's first root key, instead of --root-key-file",
    default_text="a key is generated",
)
ROOT_SECRET_ACCESS_KEY = Setting(
    flag="--root-secret-access-key",
    of=(ADMIN,),
    kind=str,
    default=None,
    unit="SECRET",
    help="the secret of --root-access-key-id; server processes take only the variable",
)
ROOT_KEY_OUTPUT = Setting(
    flag="--root-key-output",
    of=(ADMIN,),
    kind=Path,
    default=None,
    unit="FILE",
    help="write a generated root key to this file, of mode 0600, instead of the terminal",
)
AUTH_REFRESH = Setting(
    flag="--auth-refresh",
    of=(ROUTER,),
    kind=seconds,
    default=5.0,
    unit="SECONDS",
    is_in_up=True,
    help="how soon a busy router learns of a changed key or policy even if the catalog's feed of changes "
    "hangs",
)
AUTH_STALE_MAX = Setting(
    flag="--auth-stale-max",
    of=(ROUTER, ADMIN),
    kind=seconds,
    default=900.0,
    unit="SECONDS",
    is_in_up=True,
    help="how long cached keys and policies stay valid while the catalog does not answer",
)
OIDC_ISSUERS = Setting(
    flag="--oidc-issuers",
    of=(ROUTER,),
    kind=issuers_flag,
    default="",
    unit="ISSUERS",
    is_in_up=True,
    help="how to get the keys of OIDC issuers that are not public, separated by spaces: URL,keys=FILE or "
    "URL,ca=FILE or URL,ca=FILE,token=FILE",
)
