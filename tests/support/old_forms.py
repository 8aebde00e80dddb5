"""Makes today's code store what only releases up to 1.0.0rc2 did, for the tests of what reads it."""

from contextlib import AbstractContextManager
from unittest import mock

from router.transactions.identities import RequestIdentity
from storagenode.encryption.cipher import DiskCipher


class ReadableKeysCipher(DiskCipher):
    """An engine's cipher that encrypts values, but nothing that shows their keys."""

    def encrypt_block(self, data: bytes, place: bytes) -> bytes:
        return data

    def _wrapped(self, key: bytes, value: bytes) -> bytes:
        return value


def spelled_digests() -> AbstractContextManager[object]:
    """Return a context in which routers know a request's token only with the digest of its spelling."""
    create = RequestIdentity.__init__

    def spelled(self, *arguments, **more):
        create(self, *arguments, **more)
        self._is_spelled = True

    return mock.patch.object(RequestIdentity, "__init__", spelled)
