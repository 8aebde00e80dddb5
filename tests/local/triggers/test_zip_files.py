"""Functions in processes of their own."""

import os
from base64 import b64decode

import pytest

from quorate.testing import local
from tests.cluster.harness import is_alive
from tests.support.triggers import invoke, refusal, zip_function, zipped
from tests.support.waiting import wait_until

EVALUATES = "import os, subprocess, time\ndef handler(event, context):\n    return eval(event)"


@pytest.fixture(scope="module")
def flags():
    return ("--function-code=on",)


def test_a_process_is_reused_until_it_fails_to_finish_a_call(functions):
    zip_function(functions, EVALUATES, Timeout=2)
    pid = invoke(functions, "os.getpid()")[1]
    assert invoke(functions, "1 / 0")[1]["errorType"] == "ZeroDivisionError"
    assert invoke(functions, "object()")[0]
    assert invoke(functions, "print('p' * 3_000_000) or os.getpid()") == (False, pid)
    child = invoke(functions, "subprocess.Popen(['sleep', '600']).pid")[1]
    for event, error in (
        ("time.sleep(600)", "Sandbox.Timedout"),
        ("os._exit(1)", "Runtime.ExitError"),
        ("'a' * (7 << 20)", "Function.ResponseSizeTooLarge"),
    ):
        assert invoke(functions, event)[1]["errorType"] == error
    wait_until(lambda: not is_alive(pid) and not is_alive(child), 30, "killed")
    answer = functions.invoke(
        FunctionName="function", Payload='"print(context.function_name)"', LogType="Tail"
    )
    assert answer["Payload"].read() == b"null"
    assert b64decode(answer["LogResult"]).splitlines()[1] == b"function"


def test_a_process_inherits_no_variable_of_the_server_and_dies_with_it(monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    for name in ("AWS_SECRET_ACCESS_KEY", "SOME_TOKEN"):
        monkeypatch.setenv(name, "of the server")
    with local("--function-code=on") as db:
        zip_function(
            functions := db.lambda_client(), EVALUATES, Environment={"Variables": {"OWN": "é 1"}}
        )
        variables = invoke(functions, "dict(os.environ)")[1]
        assert (variables["OWN"], variables["AWS_ENDPOINT_URL"]) == ("é 1", db.endpoint)
        assert "of the server" not in variables.values()
        child = invoke(functions, "subprocess.Popen(['sleep', '600']).pid")[1]
        os.kill(invoke(functions, "os.getppid()")[1], 9)
        wait_until(lambda: not is_alive(child), 30, "killed")


def test_new_code_from_a_bucket_replaces_the_old_and_is_not_deleted_as_unused(
    db, functions, buckets
):
    zip_function(functions, "import nothing", Handler="src/app.main")
    assert invoke(functions)[1]["errorType"] == "Runtime.ImportModuleError"
    files = {
        "src\\": "",
        "src\\app.py": "def main(*_): return len(open('data', 'rb').read())",
        "data": os.urandom(1 << 20),
    }
    (buckets / "bucket/code.zip").write_bytes(zipped(files))
    functions.update_function_code(FunctionName="function", S3Bucket="bucket", S3Key="code.zip")
    db.clock.advance(hours=2)
    assert invoke(functions) == (False, 1 << 20)


def test_bad_files_are_refused(functions):
    whole = zipped({"index.py": EVALUATES})
    for code, text in (
        ({"ZipFile": b"text"}, "Could not unzip"),
        ({"ZipFile": whole[:45] + b"xx" + whole[47:]}, "Could not unzip"),
        ({"ZipFile": zipped({})}, "non-empty"),
        ({"ZipFile": zipped({"../index.py": ""})}, "outside its folder"),
        ({"S3Bucket": "bucket", "S3Key": "none"}, "GetObject"),
        ({}, "provide a source"),
    ):
        assert text in refusal(zip_function, functions, "", Code=code)
    assert "Python and Node" in refusal(zip_function, functions, "", Runtime="java21")


@pytest.mark.needs("node")
@pytest.mark.parametrize(
    ("file", "source"),
    [
        (
            "index.mjs",
            "export const handler = async (event) => { console.log('hello'); return event.text; };",
        ),
        (
            "index.js",
            "exports.handler = (event, context, done) => { setTimeout(done, 5, null, event.text); };",
        ),
        ("index.cjs", "module.exports = { ...{ handler: async (event) => event.text } };"),
    ],
)
def test_node(functions, file, source):
    zip_function(functions, source, file=file)
    for text in ("a\u2028é" * 100_000, "b"):
        assert invoke(functions, {"text": text}) == (False, text)
        assert invoke(functions, None)[1]["errorType"] == "TypeError"
    zip_function(
        functions, "exports.handler = () => { setTimeout(() => {}, 5); };", "silent", "index.js"
    )
    assert [invoke(functions, name="silent") for _ in range(2)] == [(False, None)] * 2
