"""Functions and mappings of release 0.8.0 go on, and can get versions, aliases and layers."""

import json

import pytest

from tests.cluster.harness import wait_until
from tests.support import triggers
from tests.upgrade.samples import ONE_OF_EACH, commits_of, opened, serving

pytestmark = pytest.mark.timeout(600)

FLAGS = (*ONE_OF_EACH, "--function-code=on")
PRINTS = """
def handler(event, context):
    for record in event["Records"]:
        print("got", record["dynamodb"]["Keys"]["pk"]["S"], "in", context.function_version)
"""
NOW_REFUSED = {"$or": [{"dynamodb": {"Keys": {"pk": {"S": [{"anything-but": ["x", 1]}]}}}}]}
FILTERS = {"Filters": [{"Pattern": json.dumps(NOW_REFUSED)}]}


def printed(cluster, name):
    """Return the lines of a function's log that begin with `got`."""
    logs = cluster.api("logs")
    try:
        events = logs.filter_log_events(logGroupName=f"/aws/lambda/{name}")["events"]
    except logs.exceptions.ResourceNotFoundException:
        return set()
    return {each["message"] for each in events if each["message"].startswith("got")}


def await_lines(cluster, name, *lines):
    wait_until(lambda: printed(cluster, name) >= set(lines), 90, f"{lines} from {name}", 0.3)


def make(source, data):
    with serving(data, *FLAGS, source=source) as old:
        client, functions = old.api("dynamodb"), old.api("lambda")
        stream = triggers.create_table(client)
        triggers.zip_function(functions, PRINTS, "plain")
        mapping = triggers.connect(functions, stream, "plain", FilterCriteria=FILTERS)
        triggers.put(client, "ax")
        await_lines(old, "plain", "got a in $LATEST")
        old.kill("admin-0")
        triggers.put(client, "bx")
    return {"stream": stream, "mapping": mapping}


@pytest.mark.parametrize("commit", commits_of("functions"))
def test_a_mapping_delivers_its_backlog_and_keeps_its_filter(tmp_path, commit):
    with (
        opened("functions", commit, data := tmp_path / "data") as expected,
        serving(data, *FLAGS) as cluster,
    ):
        await_lines(cluster, "plain", "got b in $LATEST")
        functions = cluster.api("lambda")
        functions.update_event_source_mapping(
            UUID=expected["mapping"], FilterCriteria=FILTERS, BatchSize=5
        )
        functions.publish_version(FunctionName="plain")
        functions.create_alias(FunctionName="plain", Name="live", FunctionVersion="1")
        layer = triggers.publish_layer(functions, {"python/printing.py": PRINTS})
        triggers.zip_function(functions, "from printing import handler", "layered", Layers=[layer])
        only_a = {"Filters": [{"Pattern": '{"dynamodb": {"Keys": {"pk": {"S": ["a"]}}}}'}]}
        for name in ("plain:live", "layered"):
            triggers.connect(functions, expected["stream"], name, FilterCriteria=only_a)
        triggers.put(cluster.api("dynamodb"), "xc")
        await_lines(cluster, "plain", "got c in $LATEST", "got a in 1")
        await_lines(cluster, "layered", "got a in $LATEST")
        assert not [line for line in printed(cluster, "plain") if " x " in line]
