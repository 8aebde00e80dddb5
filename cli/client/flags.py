"""The flags that the clients of DynamoDB's API share: which endpoint they call, and how fast they write."""

import argparse
import json
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, Final

from cli.base.consent import add_consent
from cli.connecting.flags import add_cluster, add_credentials
from runtime.settings.flags import selecting, typed_only, whole_number

PARALLEL: Final = 8
PARALLEL_MAX: Final = 64
ON_DEMAND_WRITE_UNITS: Final = 1000
"""The default pace for a table without a limit: what one partition of DynamoDB serves."""
_FILE: Final = "file://"
_FILE_BYTES_MAX: Final = 16 << 20
"""The size of the largest request. A file of placeholders that is larger is the wrong file."""
KEYS_EPILOG: Final = (
    "A side's key is that of its profile; else QUORATE_FROM_ACCESS_KEY_ID with _SECRET_ACCESS_KEY and"
    " _SESSION_TOKEN (TO for the target); else AWS's usual variables or default profile."
)


def add_endpoint(
    parser: argparse.ArgumentParser, *, alone: bool = False, has_to: bool = False
) -> None:
    """Add the flags that `choosing.connect` reads.

    A command that also calls an admin has the flags for cluster and key from `add_asked`. Any other is `alone`,
    and gets them here. With `has_to`, the flags also have the names and the variables of the side `to`.
    """
    parser.set_defaults(side="to" if has_to else "")
    for to, flag, metavar, text in (
        (
            "--to",
            "--endpoint-url",
            "URL",
            "the endpoint of DynamoDB's API, or aws (default: that of --admin or --data-dir)",
        ),
        (
            "--to-region",
            "--region",
            "NAME",
            "the endpoint's region (default: a Quorate cluster's own, else AWS_REGION)",
        ),
        (
            "--to-profile",
            "--profile",
            "NAME",
            "the profile in ~/.aws that signs, which may name a role",
        ),
    ):
        names = (to, flag) if has_to else (flag,)
        parser.add_argument(*names, dest=flag[2:].replace("-", "_"), metavar=metavar, help=text)
    if alone:
        add_cluster(parser)
        credentials = add_credentials(parser)
        if has_to:
            typed_only(credentials)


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
            help="that side's region (default: a Quorate cluster's own, else the profile's or AWS_REGION,"
            " else us-east-1)",
        )
        parser.add_argument(
            f"--{side}-profile",
            metavar="NAME",
            help="the profile in ~/.aws/config or ~/.aws/credentials that signs for that side",
        )


def add_dry_run(parser: argparse.ArgumentParser, what: str) -> None:
    """Add `--dry-run`, the preview of every command that changes items."""
    typed_only(
        parser.add_argument("--dry-run", action="store_true", help=f"change nothing: {what}")
    )


def add_write_to_follower(parser: argparse.ArgumentParser) -> None:
    """Add the flag for `moves.confirm_write`."""
    add_consent(
        parser,
        "--write-to-follower",
        "write although `copy --follow` fills the table, and may overwrite what is written",
    )


def add_parallel(parser: argparse.ArgumentParser, default: int = PARALLEL) -> None:
    """Add `--parallel`."""
    parser.add_argument(
        "--parallel",
        type=whole_number(1, PARALLEL_MAX),
        default=default,
        metavar="N",
        help=f"the most threads that send requests (default: {default})",
    )


def add_pace(parser: argparse.ArgumentParser, parallel: int = PARALLEL) -> None:
    """Add the flags for `pacing.write_pace`, and `--parallel`."""
    parser.add_argument(
        "--rate",
        type=whole_number(1, 10**9),
        metavar="ITEMS",
        help="the most items that are written in a second (default: no limit but --write-units)",
    )
    parser.add_argument(
        "--write-units",
        type=whole_number(1, 10**9),
        metavar="N",
        help="the most write units that are used in a second (default: a quarter of the table's capacity, or"
        f" {ON_DEMAND_WRITE_UNITS} on demand)",
    )
    add_parallel(parser, parallel)


def add_transform(parser: argparse._ActionsContainer, none_means: str) -> None:
    """Add `--transform`, the path for `transforms.Transform`."""
    action = parser.add_argument(
        "--transform",
        metavar="FILE.py",
        help=f"a Python file whose function transform(item) returns the new item, or None {none_means}",
    )
    typed_only(selecting(action))


def add_placeholders(parser: argparse._ActionsContainer) -> None:
    """Add the flags for the names and values of expressions, as `flags.names` and `flags.values`."""
    for what, example in (("names", '{"#s": "status"}'), ("values", '{":n": {"N": "1"}}')):
        selecting(
            parser.add_argument(
                f"--expression-attribute-{what}",
                dest=what,
                type=_json_object if what == "names" else _values,
                metavar="JSON",
                help=f"the {what} in the expressions, such as {example}, or {_FILE}PATH",
            )
        )


def _json_object(text: str) -> dict[str, Any]:
    """Return the JSON object in a flag or its file. No message repeats the text, which may hold users' data."""
    decode = partial(
        json.loads, parse_float=Decimal, parse_int=Decimal, object_pairs_hook=_distinct
    )
    try:
        if text.startswith(_FILE):
            with Path(text.removeprefix(_FILE)).expanduser().open("rb") as file:
                found = decode(file.read(_FILE_BYTES_MAX))
        else:
            found = decode(text)
    except OSError as error:
        raise argparse.ArgumentTypeError(f"cannot read {text!r}: {error.strerror}") from None
    except (ValueError, ArithmeticError, RuntimeError) as error:
        raise argparse.ArgumentTypeError(f"expected JSON or {_FILE}PATH: {error}") from None
    if not isinstance(found, dict):
        raise argparse.ArgumentTypeError("expected a JSON object")
    return found


def _distinct(members: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(members)
    if len(found) < len(members):
        raise ValueError("a name is given twice")
    return found


def _values(text: str) -> dict[str, Any]:
    """Return the values of placeholders. Strings, numbers, booleans and null may be plain JSON."""

    def typed(value: Any) -> Any:
        match value:
            case dict():
                return value
            case list():
                raise argparse.ArgumentTypeError(
                    'a list needs its type, as in {"SS": ["a"]} or {"L": []}'
                )
            case None:
                return {"NULL": True}
            case bool():
                return {"BOOL": value}
            case _:
                return {"S" if isinstance(value, str) else "N": str(value)}

    return {name: typed(value) for name, value in _json_object(text).items()}
