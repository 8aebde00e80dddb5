"""Stand-ins for the parts of a router that the tests of single operations do not use."""

import random
from collections import Counter

from router.access_control import AccessControl


def bare_access(identities=None) -> AccessControl:
    """Return an open access control that has no keys and checks no signatures."""
    return AccessControl(
        float,
        identities=identities,
        secret_cipher=None,
        kms_cipher=None,
        table_keys=None,
        key_permissions=None,
        authenticator=None,
        find_issuer_keys=None,
        refusals=Counter(),
    )


def bare_parts() -> dict:
    """Return the arguments of `Services` for a router that is open and keeps no history."""
    return {
        "random_bytes": random.Random(0).randbytes,
        "access": bare_access(),
        "history": None,
        "count_event": lambda _series: None,
    }
