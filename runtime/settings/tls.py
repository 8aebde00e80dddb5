"""The settings of TLS for clients and inside the cluster. `runtime.process.all_settings.SETTINGS` includes them."""

import argparse
from pathlib import Path

from runtime.settings.setting import PROCESSES, ROUTER, OneOf, Setting, switch

TLS_ALLOW, TLS_PREFER, TLS_REQUIRE = "allow", "prefer", "require"


def folder(text: str) -> Path | None:
    """An argparse `type`: an absolute path whose symbolic links may change later. None for an empty text."""
    return Path(text).absolute() if text else None


TLS = Setting(
    flag="--tls",
    of=(ROUTER,),
    kind=folder,
    default=None,
    unit="DIR",
    is_in_up=True,
    help="serve clients HTTPS and gRPC over TLS, with a folder that `quorate certs` has made or that holds "
    "tls.crt and tls.key",
    default_text="no encryption",
)
TLS_MODE = Setting(
    flag="--tls-mode",
    of=(ROUTER,),
    kind=OneOf(TLS_ALLOW, TLS_REQUIRE),
    default=TLS_REQUIRE,
    is_in_up=True,
    help="with --tls, whether the same ports serve clients without TLS too (allow) or not (require)",
)
TLS_PROXY = Setting(
    flag="--tls-proxy",
    of=(ROUTER,),
    kind=switch,
    default=False,
    help="serve clients beyond loopback without --tls, because a proxy in front ends TLS",
)
CLUSTER_TLS = Setting(
    flag="--cluster-tls",
    of=PROCESSES,
    kind=folder,
    default=None,
    unit="DIR",
    is_in_up=True,
    help="use mutual TLS inside the cluster, with a folder that `quorate certs` has made or that holds "
    "ca.crt, tls.crt and tls.key",
    default_text="no encryption",
    up_default_text="its own certificates once the cluster checks callers",
)
CLUSTER_TLS_MODE = Setting(
    flag="--cluster-tls-mode",
    of=PROCESSES,
    kind=OneOf(TLS_ALLOW, TLS_PREFER, TLS_REQUIRE),
    default=TLS_REQUIRE,
    is_in_up=True,
    help="the steps by which a running cluster adopts --cluster-tls; allow: accept TLS too; prefer: also "
    "connect with it; require: accept only TLS",
)


def requires_mutual_tls(flags: argparse.Namespace) -> bool:
    """Whether the inner ports of a process with these flags admit only holders of the cluster's certificates."""
    return flags.cluster_tls is not None and flags.cluster_tls_mode == TLS_REQUIRE
