"""The contract of object stores, in memory, in a directory and on an S3 service that pages wrongly.

`make backups` runs it on real S3 servers.
"""

import pytest

from runtime.objects.buckets import MemoryBuckets
from runtime.objects.directory import DirectoryStore
from runtime.objects.store import Bucket
from tests.contracts.object_stores import Contract
from tests.unit.runtime.objects.stand_in import stand_in, without_tokens
from tests.unit.runtime.objects.test_s3_services import bucket_of


class TestMemory(Contract):
    @pytest.fixture
    def store(self):
        buckets = MemoryBuckets()
        buckets.make("bucket")
        return buckets.open(Bucket("bucket"))


class TestDirectory(Contract):
    @pytest.fixture
    def store(self, tmp_path):
        return DirectoryStore(tmp_path)


class TestServiceWithoutTokens(Contract):
    @pytest.fixture
    def store(self):
        with stand_in() as server:
            server.rule = without_tokens
            yield bucket_of(server)

    test_other_content_has_another_etag = None  # the stand-in has one ETag for all objects
