"""The settings of the console and of other web pages. `runtime.process.all_settings.SETTINGS` includes them."""

import re
from argparse import ArgumentTypeError

from runtime.settings.flags import listen_address
from runtime.settings.setting import ADMIN, ROUTER, Setting


def host_names(text: str) -> str:
    """Check the value of `--console-hosts`."""
    for name in text.split(",") if text not in ("", "*") else ():
        if not re.fullmatch(r"[a-z0-9_-]+(?:\.[a-z0-9_-]+)*", name, re.ASCII | re.IGNORECASE):
            raise ArgumentTypeError(f"expected host names without a port, or *, not {name!r}")
    return text.lower()


def origins(text: str) -> str:
    """Check the value of `--allowed-origins`, and return it as browsers spell origins."""
    listed = [each.strip().lower().removesuffix("/") for each in text.split(",") if each.strip()]
    for each in listed:
        if not re.fullmatch(r"[a-z][a-z0-9+.-]*://[][a-z0-9_.:-]+", each):
            raise ArgumentTypeError(
                f"expected origins such as https://app.example.com, not {each!r}"
            )
    return ",".join(re.sub(r"^(http:.*):80$|^(https:.*):443$", r"\1\2", each) for each in listed)


ALLOWED_ORIGINS = Setting(
    flag="--allowed-origins",
    of=(ROUTER,),
    kind=origins,
    default="",
    unit="ORIGINS",
    is_in_up=True,
    help="further web pages that may call the endpoint when --auth is not enforce, such as "
    "https://app.example.com; pages on loopback are always allowed",
)
CONSOLE_HOSTS = Setting(
    flag="--console-hosts",
    of=(ROUTER,),
    kind=host_names,
    default="",
    unit="NAMES",
    is_in_up=True,
    help="further host names under which the endpoint and its console answer when --auth is not enforce, such as "
    "db.example.com, or * for all; IP addresses, names without a dot and those of containers are always allowed",
)
ADMIN_ADDRESS: Setting[str | None] = Setting(
    flag="--admin-address",
    of=(ADMIN,),
    kind=listen_address,
    default=None,
    unit="HOST:PORT",
    help="the gRPC address at which routers reach this admin for the console",
    default_text="where it listens, on the interface that leads to the storage nodes",
)
