"""The tests that take minutes, each with its reason. `not_run.py` deselects them."""

LONG_TESTS = {
    "tests/conformance/test_corpus.py::test_transcript_in_a_bare_pipeline": (
        "runs the corpus twice more; another test runs it in a pipeline through the Python client"
    ),
    "tests/local/triggers/runtimes/test_node.py::test_awss_clients_with_their_compiled_part": (
        "compiles curl and AWS's runtime client for Node"
    ),
    "tests/cluster/encryption/test_key_services.py::test_a_key_service_that_flaps_for_ten_minutes": (
        "takes ten minutes; another test lets it flap for ten seconds"
    ),
    "tests/browser/test_real_clusters.py::test_many_tables_and_partitions": (
        "creates 10,000 partitions on a real cluster to time the console"
    ),
    "tests/browser/test_real_clusters.py::test_pictures": (
        "sends traffic for 15 minutes, then overwrites the pictures in docs/"
    ),
    "tests/cluster/backups/test_large_job_faults.py::test_both_jobs_end_right": (
        "breaks large jobs for minutes; other tests break small ones"
    ),
    "tests/cluster/monitoring/test_advice.py::test_every_command_works_when_pasted": (
        "takes two minutes on a real cluster"
    ),
    **{
        f"tests/deploy/systemd/test_three_hosts.py::{name}": "installs on three hosts once more"
        for name in (
            "test_upgrade_stops_every_process_cleanly_and_starts_the_new_installation",
            "test_the_saved_secrets_and_the_bucket_bring_the_cluster_back_on_empty_hosts",
        )
    },
    "tests/model/test_planted_bugs.py::test_is_found": "tests the model, with a run for each bug",
    **{
        f"tests/simulation/{name}/test_{name}.py::test_a_planted_bug_is_found": (
            "tests the simulator, with a run for each bug"
        )
        for name in ("blobs", "encryption", "operator", "strong", "triggers")
    },
}
"""Tests that run only when they are asked for, by `.ci/release`, `make test-long` or `--long`."""
