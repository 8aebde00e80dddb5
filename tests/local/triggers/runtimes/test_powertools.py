"""The batch, idempotency and tracer utilities of Powertools for AWS Lambda, behind mappings.

Each handler counts its calls for every key, and fails the first call for `b`.
"""

import pytest

from tests.local.triggers.runtimes.support import function_of, log_events, xray_daemon
from tests.support.tools import INSTALLED
from tests.support.triggers import connect, create_table, put
from tests.support.waiting import wait_until

PYTHON = """
import boto3
from aws_lambda_powertools import Logger, Tracer
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response
from aws_lambda_powertools.utilities.idempotency import DynamoDBPersistenceLayer, IdempotencyConfig
from aws_lambda_powertools.utilities.idempotency import idempotent_function

logger, tracer, processor = Logger(), Tracer(service="orders"), BatchProcessor(event_type=EventType.DynamoDBStreams)
config, store = IdempotencyConfig(), DynamoDBPersistenceLayer(table_name="idempotency", key_attr="pk")
copies = boto3.resource("dynamodb").Table("copies")

@idempotent_function(data_keyword_argument="key", config=config, persistence_store=store)
def count(key):
    one_more = {"n": {"Action": "ADD", "Value": 1}}
    calls = copies.update_item(Key=key, AttributeUpdates=one_more, ReturnValues="ALL_NEW")
    if calls["Attributes"] == {"pk": "b", "n": 1}:
        raise ValueError("once")
    return "counted"

@logger.inject_lambda_context
@tracer.capture_lambda_handler
def handler(event, context):
    logger.info("a batch")
    config.register_lambda_context(context)
    return process_partial_response(event, lambda record: count(key=record.dynamodb.keys), processor, context)
"""
NODE = """
import { BatchProcessor, EventType, processPartialResponse } from "@aws-lambda-powertools/batch";
import { IdempotencyConfig, makeIdempotent } from "@aws-lambda-powertools/idempotency";
import { DynamoDBPersistenceLayer } from "@aws-lambda-powertools/idempotency/dynamodb";
import { Tracer } from "@aws-lambda-powertools/tracer";
import { DynamoDB } from "@aws-sdk/client-dynamodb";

const [tracer, processor] = [new Tracer({ serviceName: "orders" }), new BatchProcessor(EventType.DynamoDBStreams)];
const config = new IdempotencyConfig({});
const persistenceStore = new DynamoDBPersistenceLayer({ tableName: "idempotency", keyAttr: "pk" });
const dynamodb = tracer.captureAWSv3Client(new DynamoDB());

const count = makeIdempotent(async (Key) => {
  const AttributeUpdates = { n: { Action: "ADD", Value: { N: "1" } } };
  const request = { TableName: "copies", Key, AttributeUpdates, ReturnValues: "ALL_NEW" };
  const { Attributes } = await dynamodb.updateItem(request);
  if (Key.pk.S === "b" && Attributes.n.N === "1") throw new Error("once");
  return "counted";
}, { config, persistenceStore });

export const handler = async (event, context) => {
  console.log(JSON.stringify({ message: "a batch" }));
  config.registerLambdaContext(context);
  const segment = tracer.getSegment().addNewSubsegment("## handler");
  tracer.setSegment(segment);
  tracer.addServiceNameAnnotation();
  try {
    return await processPartialResponse(event, (record) => count(record.dynamodb.Keys), processor, { context });
  } finally {
    segment.close();
    tracer.setSegment(segment.parent);
  }
};
"""
CLIENTS, SDK = (str(INSTALLED / name / "node_modules") for name in ("lambda", "lambda-sdk"))
needs_node = pytest.mark.needs("node")


@pytest.fixture(scope="module")
def flags():
    return ("--function-code=on",)


@pytest.mark.parametrize(
    ("runtime", "files", "node_path"),
    [
        pytest.param("python3.13", {"index.py": PYTHON}, "", id="python"),
        pytest.param(
            "nodejs22.x", {"index.mjs": NODE}, f"{CLIENTS}:{SDK}", id="node-22", marks=needs_node
        ),
        pytest.param(
            "nodejs24.x", {"index.mjs": NODE}, f"{CLIENTS}:{SDK}", id="node-24", marks=needs_node
        ),
        pytest.param("nodejs22.x", {"index.mjs": NODE}, SDK, id="node-fallback", marks=needs_node),
    ],
)
def test_a_retried_batch_repeats_only_the_failed_record_and_is_traced(
    db, client, functions, stream, client_of, runtime, files, node_path
):
    for name in ("copies", "idempotency"):
        create_table(client, name, stream=None)
    put(client, "abc")
    with xray_daemon() as (address, segments):
        variables = {"AWS_XRAY_DAEMON_ADDRESS": address, "NODE_PATH": node_path}
        function_of(functions, files, variables, Runtime=runtime, TracingConfig={"Mode": "Active"})
        connect(functions, stream, FunctionResponseTypes=["ReportBatchItemFailures"])
        db.clock.advance(5)

        def of_handler():
            return [each for each in segments() if each["name"] == "## handler"]

        wait_until(lambda: len(of_handler()) == 2, 30, "a segment of each call")
        first, second = of_handler()
        assert first["trace_id"] != second["trace_id"]
        assert first["annotations"]["Service"] == "orders"
        within = [each for each in segments() if each["parent_id"] == first["id"]]
        assert "UpdateItem" in {each.get("aws", {}).get("operation") for each in within}

        # Without active tracing the same code runs, and sends nothing.
        mode = {"Mode": "PassThrough"}
        functions.update_function_configuration(FunctionName="function", TracingConfig=mode)
        put(client, "d")
        db.triggers.wait()
        assert len(of_handler()) == 2

    # The second batch had b and c, and idempotency has kept c from being counted again.
    calls = {item["pk"]["S"]: item["n"]["N"] for item in client.scan(TableName="copies")["Items"]}
    assert calls == {"a": "1", "b": "2", "c": "1", "d": "1"}
    assert sum('"message":"a batch"' in each for each in log_events(db, client_of)) == 3
