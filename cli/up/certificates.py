"""The certificates that `quorate up` makes for itself once its cluster checks callers.

Signatures guard only routers and admins. Without mutual TLS, every user of the machine could ask the storage nodes.
A data directory that has its folder of certificates goes on using it, whatever the flags say.
"""

import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cli.up.cluster_file import ClusterFileError, read_cluster_file
from cli.up.keys import ROOT_KEY_FILE
from cli.up.local_cluster import LOOPBACK, UpOptions
from runtime import durable
from runtime.process.all_settings import REGION_TLS
from runtime.settings.tls import CLUSTER_TLS

if TYPE_CHECKING:
    from cli.certificates.directory import CertificateDirectory

CLUSTER_CERTS: Final = "cluster-certs"
REGION_CERTS: Final = "region-certs"
"""The folder beside those of the regions, with a certificate for each."""
RESTART_WAIT_S: Final = 120.0
POLL_S: Final = 0.1
DAYS: Final = 3650
MARGIN: Final = timedelta(days=730)
"""How far certificates are backdated, so that a wrong clock breaks no link, and how early they are replaced."""


def has_checked_callers(data_dir: Path) -> bool:
    """Whether the cluster in a directory has ever left the mode `open`."""
    return any((data_dir / name).exists() for name in (CLUSTER_CERTS, ROOT_KEY_FILE))


def close_links(data_dir: Path) -> bool:
    """Have a cluster that runs with plain links start again with certificates; return whether it then is ready.

    Its supervisor watches for the folder.
    """
    durable.make_folder(data_dir / CLUSTER_CERTS)
    for _ in range(round(RESTART_WAIT_S / POLL_S)):
        with suppress(ClusterFileError):
            if all(
                CLUSTER_TLS.flag in each.flags() for each in read_cluster_file(data_dir).processes
            ):
                return True
        time.sleep(POLL_S)
    return False


def with_own_certificates(options: UpOptions) -> UpOptions:
    """Return the options with the certificates that the cluster needs and the operator has not given.

    Raises:
        OSError: They cannot be written.
    """
    own = {}
    is_due = options.checks_callers or has_checked_callers(options.data_dir)
    if is_due and CLUSTER_TLS.flag not in options.passed_on:
        own[CLUSTER_TLS.flag] = str(cluster_certificates(options.data_dir))
    of_region = options.data_dir.parent / REGION_CERTS / options.region
    is_region = options.region_listen and options.data_dir.name == options.region
    if is_region and of_region.is_dir() and not options.inherits_region_tls:
        own[REGION_TLS.flag] = str(of_region)
    return replace(options, passed_on={**options.passed_on, **own})


def cluster_certificates(data_dir: Path) -> Path:
    """Return the directory's folder for `--cluster-tls`, which is made if need be. Raises `OSError`."""
    _provide(data_dir / CLUSTER_CERTS, lambda directory: directory.create_cluster((), DAYS))
    return data_dir / CLUSTER_CERTS


def provide_for_regions(data_dir: Path, regions: Sequence[str]) -> None:
    """Make the certificates with which the regions in a directory meet. Raises `OSError`."""
    _provide(
        data_dir / REGION_CERTS,
        lambda directory: [directory.create_region(each, [LOOPBACK], DAYS) for each in regions],
    )


def _provide(path: Path, create: Callable[["CertificateDirectory"], object]) -> None:
    """Create what a folder lacks. One that is damaged or runs out is made anew: nobody else trusts its CA."""
    from cli.certificates.directory import CertificateDirectory  # an open cluster starts faster

    now = datetime.now(UTC)  # noqa: TID251
    directory = CertificateDirectory(path, now - MARGIN)
    with suppress(ValueError):
        if all(
            each.not_valid_before_utc < now < each.not_valid_after_utc - MARGIN
            for each in directory.certificates().values()
        ):
            create(directory)
            return
    shutil.rmtree(path)
    create(directory)
