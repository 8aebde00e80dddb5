"""The conformance corpus on real clusters whose thresholds are all at one extreme (`tests.support.thresholds`)."""

import re
from contextlib import closing

import pytest

from tests.cluster.harness import http_get, running_cluster
from tests.conformance.runner import AS_ON_AWS, Surroundings
from tests.conformance.tables import create_shared_tables
from tests.conformance.test_corpus import CORPUS, run_transcript, verdict
from tests.conformance.transports import HttpTransport
from tests.support import thresholds

pytestmark = pytest.mark.timeout(900)


def total(cluster, metric):
    """The sum of a counter over all storage nodes."""
    pages = [http_get(node["metrics"], 10)[1] for node in cluster.processes("storagenode")]
    values = re.findall(rf"^quorate_\w*{metric}_total\S* (\S+)$", "".join(pages), re.MULTILINE)
    assert values, metric
    return sum(map(float, values))


@pytest.mark.parametrize("extreme", [thresholds.lowest, thresholds.highest])
def test_the_corpus_gets_the_same_answers(extreme, tmp_path, monkeypatch):
    for variable, value in thresholds.environment(extreme()).items():
        monkeypatch.setenv(variable, value)
    surroundings = Surroundings("conformance-extremes-")
    with (
        running_cluster(tmp_path / "data", *AS_ON_AWS, "--history-days", "0") as cluster,
        closing(HttpTransport(cluster.http)) as http,
    ):
        http.uses_gzip = True
        create_shared_tables(http, surroundings.prefix)
        failures = [
            text
            for path in CORPUS
            for result in run_transcript(path, http, http, surroundings)
            if (text := verdict(result))
        ]
        assert not failures, "\n\n".join(failures)
        taken = {
            "compression": http.compressed_answers,
            "cold reads": total(cluster, "cold_reads"),
            "blobs": total(cluster, "blob_written_bytes"),
        }
    assert all((count > 0) is (extreme is thresholds.lowest) for count in taken.values()), taken
