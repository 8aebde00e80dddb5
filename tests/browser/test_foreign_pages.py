"""A real browser on a foreign page gets nothing from `quorate up`. Pages on loopback and the console work."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3
import pytest
from playwright.sync_api import expect

from tests.browser.browsing import FOREIGN_HOST, PLAIN_HOST, Console
from tests.local.console.calls import create_table

CALL = """async ([url, operation]) => {
    const headers = {"X-Amz-Target": `DynamoDB_20120810.${operation}`,
        "Content-Type": "application/x-amz-json-1.0"};
    const body = JSON.stringify({TableName: "private"});
    return fetch(url, {method: "POST", headers, body}).then((answer) => answer.text(), () => "blocked");
}"""
WITHOUT_PREFLIGHT = """async ([url, name]) => {
    const form = (how) => new URLSearchParams(
        {Action: "CreateUser", Version: "2010-05-08", UserName: `${name}-${how}`});
    await fetch(url, {method: "POST", mode: "no-cors", body: form("form")});
    for (const tag of ["img", "iframe"]) {
        await new Promise((done) => document.body.append(Object.assign(document.createElement(tag),
            {onload: done, onerror: done, src: `${url}/?${form(tag)}`})));
    }
}"""


class _Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<body>a page</body>")

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def page_port():
    with ThreadingHTTPServer(("127.0.0.1", 0), _Page) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


def test_a_foreign_page_gets_nothing(cluster, context, page_port):
    session = boto3.Session("any", "any", region_name="us-east-1")
    dynamodb, iam = (session.client(s, endpoint_url=cluster.http) for s in ("dynamodb", "iam"))
    create_table(dynamodb, "private")
    dynamodb.put_item(TableName="private", Item={"pk": {"S": "customer"}})
    with context.new_page() as page:
        statuses = []
        page.on("response", lambda answer: statuses.append(answer.status))
        page.goto(f"http://{FOREIGN_HOST}:{page_port}/")
        # The browser sends `Sec-Fetch-Site` to the first address only.
        for url in (cluster.http, cluster.http.replace("127.0.0.1", PLAIN_HOST)):
            for operation in ("Scan", "DeleteTable"):
                assert page.evaluate(CALL, [url, operation]) == "blocked"
            statuses.clear()
            page.evaluate(WITHOUT_PREFLIGHT, [url, "foreign"])
            assert 403 in statuses, "the browser itself has stopped the requests"

        # The page's name now leads to the router.
        rebound = cluster.http.replace("127.0.0.1", FOREIGN_HOST)
        assert page.goto(f"{rebound}/console/").status == 403
        assert "AccessDeniedException" in page.evaluate(CALL, [rebound, "Scan"])

        page.goto(f"http://127.0.0.1:{page_port}/")
        assert "customer" in page.evaluate(CALL, [cluster.http, "Scan"])
        page.evaluate(WITHOUT_PREFLIGHT, [cluster.http, "local"])
        users = {user["UserName"] for user in iam.list_users()["Users"]}
        assert "local-form" in users
        assert not [name for name in users if name.startswith("foreign")]

        console = Console(page, cluster.http)
        expect(console.open("tables", key=None).get_by_role("link", name="private")).to_be_visible()
    iam.delete_user(UserName="local-form")
    dynamodb.delete_table(TableName="private")
