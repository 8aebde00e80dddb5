"""The console's files, and what keeps other web pages away from its calls."""

import gzip
import json
from hashlib import sha256

import pytest

from cli.main import main
from router.services.console.files import FOLDER
from tests.local.console.calls import call, send
from tests.local.process import running_local


@pytest.fixture(scope="module")
def open_local():
    with running_local("--console-hosts", "db.example.com", "--history-days", "0") as local:
        yield local.http


def test_files_come_with_a_policy_a_tag_and_compression(open_local):
    status, headers, page = send(open_local, "GET", "/console/")
    assert (status, page) == (200, (FOLDER / "index.html").read_bytes())
    policy = headers["Content-Security-Policy"]
    assert "frame-ancestors 'none'" in policy
    assert "unsafe" not in policy
    _, packed, body = send(open_local, "GET", "/console/", {"Accept-Encoding": "gzip"})
    assert (packed["Content-Encoding"], gzip.decompress(body)) == ("gzip", page)
    status, _, body = send(open_local, "GET", "/console/", {"If-None-Match": headers["ETag"]})
    assert (status, body) == (304, b"")
    status, head, body = send(open_local, "HEAD", "/console/")
    assert (status, int(head["Content-Length"]), body) == (200, len(page), b"")
    assert send(open_local, "GET", "/console")[1]["Location"] == "console/"
    assert send(open_local, "GET", "/")[2].startswith(b"healthy")


@pytest.mark.parametrize(
    "name", ["../files.py", "%2e%2e/files.py", "/app.js", "pages", "api/Hello"]
)
def test_nothing_else_is_served(open_local, name):
    assert send(open_local, "GET", f"/console/{name}")[0] == 404


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://other.example"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Site": "same-site"},
        {"Content-Type": "text/plain"},
    ],
)
def test_other_pages_cannot_call(open_local, headers):
    sent = {"Content-Type": "application/json"} | headers
    status, answered, body = send(open_local, "POST", "/console/api/Overview", sent, b"{}")
    assert status in (400, 403)
    assert b"nodes" not in body
    assert "Access-Control-Allow-Origin" not in answered


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost:8000", 200),
        ("[::1]:8000", 200),
        ("quorate", 200),
        ("DB.example.com:443", 200),
        ("rebound.example.com", 403),
        ("localhost.example.com", 403),
        ("127.0.0.1.example.com", 403),
        ("example.", 403),
    ],
)
def test_an_open_router_answers_only_under_known_names(open_local, host, status):
    sent = {"Host": host, "Origin": f"http://{host}", "Content-Type": "application/json"}
    assert send(open_local, "POST", "/console/api/Overview", sent, b"{}")[0] == status


def test_a_router_that_enforces_answers_under_any_name(enforcing):
    assert send(enforcing.http, "GET", "/console/", {"Host": "db.example.com"})[0] == 200


def test_an_open_cluster_needs_no_key_and_says_that_it_has_no_trail(open_local):
    assert call(open_local, "Hello", key=None)["mode"] == "open"
    assert call(open_local, "Overview", key=None)["is_healthy"]
    assert call(open_local, "Jobs", key=None)["running"] == []
    assert call(open_local, "AuditTrail", key=None)["source"] == ""


def test_the_libraries_are_those_of_their_list():
    vendor = FOLDER / "vendor"
    listed = json.loads((vendor / "libraries.json").read_text())
    found = {
        file.name: sha256(file.read_bytes()).hexdigest()
        for file in vendor.iterdir()
        if file.suffix in (".js", ".css")
    }
    assert found == {name: each["sha256"] for name, each in listed.items()}
    assert all((vendor / each["licence_file"]).is_file() for each in listed.values())


def test_the_command_opens_the_console(monkeypatch, capsys, tmp_path):
    opened = []
    monkeypatch.setattr("webbrowser.open", lambda url: opened.append(url) or True)
    assert main(["console", "http://127.0.0.1:1/"]) == 0
    assert opened == capsys.readouterr().out.split() == ["http://127.0.0.1:1/console/"]
    assert main(["console", "--data-dir", str(tmp_path)]) == 1
    assert "quorate console http://" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        main(["console", "file:///tmp"])
    assert len(opened) == 1
