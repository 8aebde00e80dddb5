"""Tables with plain keys, as release 1.0.0rc1 makes them, in a cluster whose routers run in this process."""

from contextlib import AbstractContextManager
from unittest import mock

from router.tables import management


def plain_keys() -> AbstractContextManager[object]:
    """Return a context in which CreateTable gives no table a secret."""
    return mock.patch.object(management, "new_secret", return_value=b"")
