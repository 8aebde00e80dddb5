"""Chooses the endpoint, the region and the key from a command's flags and variables.

The functions raise `CommandFailed`, or `BadKey` for `--credentials`.
"""

import argparse
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import TextIO

from cli.base.failures import CommandFailed
from cli.base.messages import announce, tell
from cli.base.progress import wait_reporter
from cli.client.discovery import Found, discover
from cli.client.endpoints import AWS, REAL_TIME, REGION_NAME, Endpoint
from cli.connecting.aws_hosts import aws_region_of
from cli.connecting.connection import flag_value, root_key_files
from cli.connecting.credentials import (
    HOST_SETTINGS,
    Profiles,
    ca_bundle_of,
    flag_of,
    profile_variable,
    region_of,
    variables_of,
)
from cli.connecting.flags import named_admin
from cli.up.cluster_file import ClusterFile, ClusterFileError, NoCluster, read_cluster_file
from runtime.aws_domains import aws_url
from runtime.objects.s3_service import DEFAULT_REGION
from runtime.objects.store import StoreRefused
from runtime.process.key_files import KeyPair
from runtime.settings.general import ACCOUNT_ID, REGION


def connect(
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    err: TextIO,
    silence_s_max: float | None = None,
) -> tuple[Endpoint, str]:
    """Return the endpoint that the flags of `flags.add_endpoint` name, and the account of its cluster.

    Without a URL it is the cluster of `--admin` or `--data-dir`, whose root key may then sign.
    """
    url, region, account_id = flags.endpoint_url, flags.region, None
    root_files, bundle = None, ""
    if url is None or (flags.side and not url):
        found = find_cluster(flags, environment, "--endpoint-url URL")
        admin = None if isinstance(found, Found) else found.first("admin")
        root_files = root_key_files(environment, admin)
        if isinstance(found, Found):
            url, own_region, account_id, bundle = found
        else:
            url, own_region = found.endpoint(), flag_value(admin, REGION.flag) or ""
            account_id = flag_value(admin, ACCOUNT_ID.flag)
        region = region or own_region
    endpoint = endpoint_of(
        flags.side,
        url,
        region,
        flags.profile,
        environment,
        threading.Event(),
        err,
        silence_s_max,
        file=flags.credentials,
        root_files=root_files,
        ca_bundle=bundle,
    )
    return endpoint, account_id or ACCOUNT_ID.default


def open_endpoint(
    flags: argparse.Namespace, environment: Mapping[str, str], err: TextIO
) -> "closing[Endpoint]":
    """Return the endpoint of `connect`, for a `with` statement."""
    return closing(connect(flags, environment, err)[0])


def open_side(
    side: str,
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    stop: threading.Event,
    err: TextIO,
) -> "closing[Endpoint]":
    """Return the endpoint of the side `from` or `to` of `flags.add_sides`, for a `with` statement."""
    place = flags.source if side == "from" else flags.target
    region, profile = getattr(flags, f"{side}_region"), getattr(flags, f"{side}_profile")
    return closing(endpoint_of(side, place, region, profile, environment, stop, err))


@contextmanager
def open_sides(
    flags: argparse.Namespace, environment: Mapping[str, str], err: TextIO
) -> Iterator[tuple[Endpoint, Endpoint]]:
    """Yield the source and the target, and close them afterwards."""
    stop = threading.Event()
    with (
        open_side("to", flags, environment, stop, err) as target,
        open_side("from", flags, environment, stop, err) as source,
    ):
        yield source, target


def announce_writes(endpoint: Endpoint, flags: argparse.Namespace, err: TextIO) -> None:
    """Say that the command is about to write to an endpoint. The key is shown as `aws configure list` does."""
    try:
        signer = f"...{endpoint.key().key_id[-4:]} ({endpoint.credentials.origin})"
    except StoreRefused as error:
        raise CommandFailed(str(error)) from None
    announce(flags, f"{endpoint.url} ({endpoint.region})", signer, endpoint.variables, err)


def find_cluster(
    flags: argparse.Namespace, environment: Mapping[str, str], otherwise: str
) -> ClusterFile | Found:
    """Return the cluster on `--data-dir`, or the endpoint that an admin tells. `otherwise` is as for `discover`."""
    admin = named_admin(flags)
    try:
        cluster = read_cluster_file(flags.data_dir)
    except ClusterFileError as error:
        if admin is None and isinstance(error, NoCluster):
            raise CommandFailed(
                f"no cluster runs on {flags.data_dir}: start one with `quorate up`, or name any other with"
                f" --admin or {otherwise}"
            ) from None
        if admin is None or not (isinstance(error, NoCluster) or "typed_admin" in flags):
            raise
    else:
        own = {each.grpc for each in cluster.processes}
        if admin is None or own >= {
            at.replace("localhost:", "127.0.0.1:") for at in admin.listed()
        }:
            return cluster
        if "typed_admin" not in flags:
            # A variable that was left in a shell must not lead a trial's changes to production.
            raise CommandFailed(
                f"a cluster runs on {flags.data_dir}, but QUORATE_ADMIN names another: choose one with"
                f" --data-dir {flags.data_dir} or --admin {admin}"
            )
    bundle = Profiles(variables_of(environment)).ca_bundle(vars(flags).get("profile"))
    return discover(admin, bundle, otherwise)


def endpoint_of(
    side: str,
    place: str,
    region: str | None,
    profile: str | None,
    environment: Mapping[str, str],
    stop: threading.Event,
    err: TextIO | None = None,
    silence_s_max: float | None = None,
    *,
    file: Path | None = None,
    root_files: Sequence[str] | None = None,
    ca_bundle: str = "",
) -> Endpoint:
    """Return the endpoint at a URL or at `aws`, for the side `from` or `to`, or for the empty one.

    A URL on the command line counts for more than `AWS_REGION`, which is the same for both sides. So without a flag
    for the region, requests to a Quorate are signed for the region that it serves at that URL. The profile that
    gives the key also gives the CAs, and any other server's region. If a flag names it for a URL, it wins over the
    variables.

    Long waits are told on `err`. `file` and `root_files` are those of `Profiles.search`. A `ca_bundle` is known to
    verify the URL, and replaces any other.
    """
    given, say = variables_of(environment), partial(tell, err or sys.stderr)
    profiles = Profiles(given)
    is_aws = place == AWS or bool(aws_region_of(place))
    has_profile = bool(is_aws or profile or profiles.signs_by_usual_profile(side, file, root_files))
    if profile and not is_aws:
        profiles = profiles.preferring(profile)
    bundle = ca_bundle or (profiles.ca_bundle(profile) if has_profile else ca_bundle_of(given))
    on_wait = wait_reporter(REAL_TIME.monotonic_s, say)
    create = partial(
        Endpoint, stop=stop, ca_bundle=bundle, silence_s_max=silence_s_max, on_wait=on_wait
    )
    variables = []
    region = region or aws_region_of(place)
    if not (region or is_aws):
        region = create(place, "", KeyPair("", "")).own_region()
        region = region or (profiles.region(profile) if profile else "")
    if not region:
        variables.append("AWS_REGION" if "AWS_REGION" in given else "AWS_DEFAULT_REGION")
        region = region_of(given) or (profiles.region(profile) if has_profile else "")
    if not region and not is_aws:
        region = DEFAULT_REGION
    if not region:
        raise CommandFailed(f"say which region of AWS: {flag_of(side, 'region')}")
    if not REGION_NAME.fullmatch(region):
        raise CommandFailed(f"{region!r} is no name of a region")
    try:
        credentials = profiles.of_side(
            side, profile, region, is_aws=is_aws, file=file, root_files=root_files
        )
    except StoreRefused as error:
        raise CommandFailed(str(error)) from None
    variables.append(credentials.origin)
    if credentials.is_renewable and not profile:
        variables.append(profile_variable(given))
    tables_url = streams_url = ""
    if is_aws:
        try:
            tables_url, streams_url = profiles.aws_urls(profile, region)
            variables += [f"AWS_{name.upper()}" for name in HOST_SETTINGS]
        except StoreRefused as error:
            raise CommandFailed(str(error)) from None
    url = (tables_url or aws_url("dynamodb", region)) if place == AWS else place
    url_of_service = partial(profiles.aws_service_url, profile, region)
    endpoint = create(
        url, region, credentials, streams_url=streams_url, url_of_service=url_of_service
    )
    endpoint.variables = [name for name in variables if name in given]
    return endpoint


def variables_for_exports(
    flags: argparse.Namespace, environment: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables with which the source's profile and region also apply to its bucket of exports."""
    of_flags = {"QUORATE_S3_PROFILE": flags.from_profile, "QUORATE_S3_REGION": flags.from_region}
    if environment.get("QUORATE_S3_CREDENTIALS_FILE"):
        del of_flags["QUORATE_S3_PROFILE"]  # it would name a profile of that file
    return {name: text for name, text in of_flags.items() if text} | dict(environment)
