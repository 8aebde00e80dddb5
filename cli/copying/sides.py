"""The two sides of `quorate copy`, `compare` and `switch`: their flags, and opening their endpoints."""

import argparse
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from cli.copying.endpoints import Endpoint

KEYS_EPILOG: Final = (
    "A side's key is that of its profile; else QUORATE_FROM_ACCESS_KEY_ID with _SECRET_ACCESS_KEY and"
    " _SESSION_TOKEN (TO for the target); else AWS's usual variables or default profile. Single sign-on and roles"
    " need the extra quorate[aws]."
)


def add_sides(parser: argparse.ArgumentParser, *, needs_source: bool = True) -> None:
    """Add `--from` and `--to`, as `flags.source` and `flags.target`, and the region and profile of each."""
    parser.add_argument(
        "--from",
        dest="source",
        metavar="URL",
        required=needs_source,
        help="the source's endpoint, or aws",
    )
    parser.add_argument(
        "--to", dest="target", metavar="URL", required=True, help="the target's endpoint, or aws"
    )
    for side in ("from", "to"):
        parser.add_argument(
            f"--{side}-region",
            metavar="NAME",
            help="that side's region (default: a Quorate cluster's own, else AWS_REGION, else the profile's"
            " for aws, else us-east-1)",
        )
        parser.add_argument(
            f"--{side}-profile",
            metavar="NAME",
            help="the profile in ~/.aws/config or ~/.aws/credentials that signs for that side",
        )


def open_side(
    side: str, flags: argparse.Namespace, environment: Mapping[str, str], stop: threading.Event
) -> "closing[Endpoint]":
    """Return the endpoint of the side `from` or `to`, for a `with` statement. Raises `CopyFailed`."""
    from cli.copying.endpoints import endpoint_of  # parsers import this module

    place = flags.source if side == "from" else flags.target
    region, profile = getattr(flags, f"{side}_region"), getattr(flags, f"{side}_profile")
    return closing(endpoint_of(side, place, region, profile, environment, stop))


@contextmanager
def open_sides(
    flags: argparse.Namespace, environment: Mapping[str, str], stop: threading.Event
) -> Iterator[tuple["Endpoint", "Endpoint"]]:
    """Yield the source and the target that the flags name, and close them afterwards. Raises `CopyFailed`."""
    with (
        open_side("to", flags, environment, stop) as target,
        open_side("from", flags, environment, stop) as source,
    ):
        yield source, target


def variables_for_exports(
    flags: argparse.Namespace, environment: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables with which the source's profile and region also apply to its bucket of exports."""
    of_flags = {"QUORATE_S3_PROFILE": flags.from_profile, "QUORATE_S3_REGION": flags.from_region}
    if environment.get("QUORATE_S3_CREDENTIALS_FILE"):
        del of_flags["QUORATE_S3_PROFILE"]  # it would name a profile of that file
    return {name: text for name, text in of_flags.items() if text} | dict(environment)
