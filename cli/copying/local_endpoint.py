"""Finds where the cluster on `--data-dir` serves DynamoDB's API, and the key that signs for it."""

import argparse
from collections.abc import Mapping
from typing import NamedTuple

from cli.connecting.connection import find_key, flag_value
from cli.copying.endpoints import CopyFailed
from cli.local.cluster_file import NoCluster, read_cluster_file
from runtime.process.key_files import KeyPair
from runtime.settings.general import ACCOUNT_ID, REGION


class LocalEndpoint(NamedTuple):
    """A local cluster, as a client of DynamoDB's API needs to know it.

    Attributes:
        region: None if the cluster was started without one.
        environment: The command's variables, with the key that `find_key` has found in the place of AWS's.
    """

    url: str
    region: str | None
    account_id: str
    environment: Mapping[str, str]


def find_local_endpoint(
    flags: argparse.Namespace, environment: Mapping[str, str], url_flag: str
) -> LocalEndpoint:
    """Return the cluster on `--data-dir`. Without one, raise `CopyFailed`, which recommends `url_flag`."""
    try:
        cluster = read_cluster_file(flags.data_dir)
    except NoCluster as error:
        raise CopyFailed(f"{error}; {url_flag} URL names any other cluster") from None
    admin = cluster.first("admin")
    key, _ = find_key(
        argparse.Namespace(credentials=vars(flags).get("credentials")), environment, admin
    )
    return LocalEndpoint(
        cluster.endpoint(),
        flag_value(admin, REGION.flag),
        flag_value(admin, ACCOUNT_ID.flag) or ACCOUNT_ID.default,
        with_key(environment, key),
    )


def with_key(environment: Mapping[str, str], key: KeyPair | None) -> Mapping[str, str]:
    """Return the variables with a key, if there is one, in the place of AWS's."""
    if key is None:
        return environment
    return {
        **environment,
        "AWS_ACCESS_KEY_ID": key.key_id,
        "AWS_SECRET_ACCESS_KEY": key.secret,
        "AWS_SESSION_TOKEN": key.token or "",
    }
