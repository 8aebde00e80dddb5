"""Functions and mappings of release 0.8.0 go on, and its processes do no harm to versions, aliases and layers."""

import json
import subprocess
from contextlib import ExitStack, closing
from dataclasses import replace

import boto3
import pytest

from datamodel.catalog.stored_rows import parse_row, row_item
from tests.cluster.harness import CREDENTIALS, wait_until
from tests.support import triggers
from tests.upgrade.releases import check_out, python_of
from tests.upgrade.rolling import UpgradedCluster
from tests.upgrade.test_second_triggers import ROWS

pytestmark = pytest.mark.timeout(600)

RELEASE = "c610d0bf"
PRINTS = """
def handler(event, context):
    for record in event["Records"]:
        print("got", record["dynamodb"]["Keys"]["pk"]["S"], "in", context.function_version)
"""
NOW_REFUSED = json.dumps(
    {"$or": [{"dynamodb": {"Keys": {"pk": {"S": [{"anything-but": ["x", 1]}]}}}}]}
)
# The older release runs this script, so the imports have that release's paths.
REWRITES = """
import json, sys
from dataclasses import replace
from datamodel.catalog.stored_rows import parse_row, row_item
from datamodel.catalog.triggers.functions import function_settings
row = parse_row(json.load(sys.stdin))
print(json.dumps(row_item(replace(row, settings=function_settings({"Timeout": 9}, row.settings)))))
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    source = tmp_path_factory.mktemp("release") / "old"
    check_out(RELEASE, source)
    return source


def test_an_old_router_that_changes_a_function_keeps_its_layers_and_versions(old):
    function = ROWS[0]
    command, item = [python_of(old), "-P", "-c", REWRITES], json.dumps(row_item(function))
    rewritten = parse_row(json.loads(subprocess.check_output(command, input=item, text=True)))
    assert rewritten == replace(
        function,
        settings=function.settings | {"Timeout": 9},
        code=replace(function.code, unpacked_size=0),
    )


def test_old_mappings_go_on_and_new_ones_wait_for_a_new_admin(old, tmp_path):
    """The routers are replaced first, against the manual's order, so that an old admin meets all that is new."""
    cluster = UpgradedCluster(tmp_path, "--no-restart", "--function-code=on", source=old)
    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start(180)
        client, functions, logs = (
            stack.enter_context(
                closing(boto3.client(name, endpoint_url=cluster.http, **CREDENTIALS))
            )
            for name in ("dynamodb", "lambda", "logs")
        )

        def got(name):
            events = logs.filter_log_events(logGroupName=f"/aws/lambda/{name}")["events"]
            return sorted(each["message"] for each in events if each["message"].startswith("got"))

        def await_lines(name, *lines):
            wait_until(lambda: set(got(name)) >= set(lines), 90, f"{lines} from {name}", 0.3)

        def result_of(uuid):
            return functions.get_event_source_mapping(UUID=uuid)["LastProcessingResult"]

        stream = triggers.create_table(client)
        triggers.zip_function(functions, PRINTS, "plain")
        filters = {"Filters": [{"Pattern": NOW_REFUSED}]}
        stored = triggers.connect(functions, stream, "plain", FilterCriteria=filters)
        triggers.put(client, "ax")
        await_lines("plain", "got a in $LATEST")

        for router in cluster.processes("router"):
            cluster.replace(router["name"])
        functions.update_event_source_mapping(UUID=stored, FilterCriteria=filters, BatchSize=5)
        functions.publish_version(FunctionName="plain")
        functions.create_alias(FunctionName="plain", Name="live", FunctionVersion="1")
        layer = triggers.publish_layer(functions, {"python/printing.py": PRINTS})
        triggers.zip_function(functions, "from printing import handler", "layered", Layers=[layer])
        # A single call that failed would lose a change for good.
        only_a = {"Filters": [{"Pattern": '{"dynamodb": {"Keys": {"pk": {"S": ["a"]}}}}'}]}
        aliased, layered = (
            triggers.connect(functions, stream, name, MaximumRetryAttempts=0, FilterCriteria=only_a)
            for name in ("plain:live", "layered")
        )
        wait_until(lambda: "Function not found" in result_of(aliased), 90, "the alias waits")
        wait_until(lambda: "zip file is not whole" in result_of(layered), 90, "the layer waits")
        assert "Function not found" in triggers.refusal(triggers.invoke, functions, name="plain:1")

        for admin in cluster.processes("admin"):
            cluster.replace(admin["name"])
        triggers.put(client, "bx")
        await_lines("plain", "got b in $LATEST", "got a in 1")
        await_lines("layered", "got a in $LATEST")
        assert not [line for line in got("plain") if " x " in line]
