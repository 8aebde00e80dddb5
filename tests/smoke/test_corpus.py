"""The conformance corpus over HTTP on `quorate local`. `tests/conformance` runs it on a cluster, and over gRPC."""

from contextlib import closing

import pytest

from tests.conformance.runner import AS_ON_AWS, Surroundings
from tests.conformance.tables import create_shared_tables
from tests.conformance.test_corpus import CORPUS, run_transcript, verdict
from tests.conformance.transports import HttpTransport
from tests.local.process import running_local

SURROUNDINGS = Surroundings("conformance-on-local-")


@pytest.fixture(scope="module")
def http():
    with running_local(*AS_ON_AWS) as server, closing(HttpTransport(server.http)) as transport:
        create_shared_tables(transport, SURROUNDINGS.prefix)
        yield transport


@pytest.mark.parametrize("path", CORPUS, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_transcript(path, http):
    results = run_transcript(path, http, http, SURROUNDINGS)
    assert any(not result.skipped for result in results)
    failures = [text for result in results if (text := verdict(result))]
    assert not failures, "\n\n".join(failures)
