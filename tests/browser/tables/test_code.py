"""The code that the console shows does what the console does."""

import json
import os
import subprocess
import sys
from base64 import b64encode
from pathlib import Path

import pytest

from tests.browser.tables.using import (
    AWKWARD,
    EVERY_TYPE,
    SCRIPTS,
    create_table,
    dialog_of,
    field,
    fill,
    key,
    press,
    stored,
    tab,
)
from tests.support.enforcing import ROOT_KEY

TEXT = AWKWARD + "".join(SCRIPTS)
# The SDK is not installed, so its two classes are stand-ins that hand back the request.
JAVASCRIPT = """(async () => {
    let sent;
    class DynamoDBClient { send(command) { sent = command.input; } }
    class PutItemCommand { constructor(input) { this.input = input; } }
    const Buffer = { from: (text) => text };
    %s
    return JSON.stringify(sent);
})()"""


@pytest.fixture(autouse=True)
def root_key(monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", ROOT_KEY.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", ROOT_KEY.secret_key)
    monkeypatch.setattr("boto3.DEFAULT_SESSION", None)


def code(within, language):
    tab(within, language)
    return within.locator(".call pre").text_content()


def run_python(program):
    names = {}
    exec(program, names)
    names["client"].close()
    return names["response"]


def run_shell(program, folder):
    """Run by `sh` with the real CLI."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "TMPDIR": str(folder), "LC_ALL": "C.UTF-8"}
    done = subprocess.run(
        ["sh"], input=program, env=environment, cwd=folder, capture_output=True, encoding="utf-8"
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_code_of_a_query_finds_its_item(console, dynamodb, tmp_path):
    wanted = key(TEXT, 1) | {"it's": {"S": TEXT}}
    create_table(dynamodb, "-coded", wanted, key(TEXT, 2))
    page = console.open("items/-coded")
    field(page, "Operation").select_option("Query")
    field(page, "Descending").check()
    press(page, "Add filter")
    fill(page, {"pk (partition key)": TEXT, "Attribute": "it's", "Value": TEXT})
    page.get_by_text("Show the code").click()
    assert run_python(code(page, "boto3"))["Items"] == [wanted]
    assert json.loads(run_shell(code(page, "CLI"), tmp_path))["Items"] == [wanted]


def test_the_code_of_a_put_writes_every_type(console, dynamodb):
    create_table(dynamodb, "copied", key("a") | EVERY_TYPE)
    page = console.open("items/copied")
    dialog = dialog_of(page, "Open a, 1")
    press(dialog, "Copy item")
    field(dialog, "pk").fill("b")
    dialog.get_by_text("Show the code").click()
    run_python(code(dialog, "boto3"))
    assert stored(dynamodb, "copied") == [key("a") | EVERY_TYPE, key("b") | EVERY_TYPE]

    _, body = code(dialog, "JavaScript").split("\n", 1)
    sent = json.loads(page.evaluate(JAVASCRIPT % body))
    wire = json.dumps(key("b") | EVERY_TYPE, default=lambda raw: b64encode(raw).decode())
    assert sent["Item"] == json.loads(wire)


def test_the_cli_gets_a_request_that_is_too_long_for_an_argument(console, dynamodb, tmp_path):
    create_table(dynamodb, "long-coded")
    item = key("a") | {"text": {"S": f"\nJSON\n\0{TEXT}" * 2000}}
    program = console.open(key=None).evaluate(
        """async ([request, endpoint]) => (await import("./pages/items/logic/code.js"))
            .LANGUAGES.CLI("PutItem", request, { endpoint, region: "us-east-1" })""",
        [{"TableName": "long-coded", "Item": item}, dynamodb.meta.endpoint_url],
    )
    run_shell(program, tmp_path)
    assert stored(dynamodb, "long-coded") == [item]
