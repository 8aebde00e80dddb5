"""How a process verifies the certificate of a TLS peer."""

import os
import ssl
from pathlib import Path


def https_context(ca_file: str | Path | None = None) -> ssl.SSLContext:
    """A client's context that trusts the CAs in a PEM file, or else the system's. Raises `OSError`.

    A Python that has none, such as python.org's on macOS, gets those of certifi, as AWS's SDK does.
    """
    context = ssl.create_default_context(cafile=ca_file or None)
    if not (ca_file or are_authorities_chosen() or _has_authorities(context)):
        import certifi  # few systems need it

        context.load_verify_locations(certifi.where())
    # Python 3.13 turns this on, and the CAs of older Kubernetes clusters lack extensions that it demands.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    trust_intermediates(context)
    return context


def are_authorities_chosen() -> bool:
    """Return whether the operator has named the system's CAs in a variable, even if those are none."""
    paths = ssl.get_default_verify_paths()
    return paths.openssl_cafile_env in os.environ or paths.openssl_capath_env in os.environ


def _has_authorities(context: ssl.SSLContext) -> bool:
    """Return whether the system has CAs."""
    paths = ssl.get_default_verify_paths()
    # The certificates of a folder are loaded only when a peer names them, so they are not counted.
    return bool(
        context.cert_store_stats()["x509"] or (paths.capath and any(Path(paths.capath).glob("*.0")))
    )


def trust_intermediates(context: ssl.SSLContext) -> None:
    """Let a chain end at any trusted CA, as gRPC and curl do. Before 3.13, Python demands a self-signed one."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
