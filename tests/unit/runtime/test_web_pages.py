"""Which requests count as those of a foreign web page."""

from argparse import ArgumentTypeError

import pytest

from runtime.process.web_pages import WebPages
from runtime.settings.console import origins

LISTED = frozenset({"https://app.example.com"}), frozenset({"db.example.com"})
BROWSER = {"user-agent": "Mozilla/5.0"}
LINK = {"sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate"}
ACTION = "GET /?Action=CreateUser&UserName=a&Version=2010-05-08"


def refusal(request="POST /", is_on_loopback=True, **headers):
    sent = {"host": "127.0.0.1:8000"} | headers
    return WebPages(*LISTED, is_on_loopback).refusal(
        *request.encode().split(), lambda name: sent.get(name.decode(), "").encode()
    )


@pytest.mark.parametrize(
    "origin",
    [
        "http://localhost:3000",
        "https://shop.localhost",
        "http://127.0.0.1:5173",
        "http://[::1]:3000",
        "http://0.0.0.0:3000",
        "https://app.example.com",
    ],
)
def test_pages_on_loopback_and_listed_ones_may_call(origin):
    assert not refusal(origin=origin)


@pytest.mark.parametrize(
    "origin",
    [
        "https://stranger.example",
        "null",
        "file://",
        "http://localhost.example.com",
        "http://127.0.0.1.example.com",
        "http://localhost@stranger.example",
        "http://192.0.2.1",
        "http://intranet",
        "http://app.example.com",
        "https://app.example.com:8443",
    ],
)
@pytest.mark.parametrize("is_on_loopback", [True, False])
def test_other_pages_are_told_the_flag(origin, is_on_loopback):
    assert refusal("POST /", is_on_loopback, origin=origin).endswith(f"--allowed-origins {origin}")


@pytest.mark.parametrize(
    "host",
    ["", "192.0.2.1:8000", "quorate:8000", "host.docker.internal", "db.a.svc", "DB.example.com"],
)
def test_a_name_that_no_stranger_controls_serves_programs_and_its_own_pages(host):
    assert not refusal(host=host)
    assert not host or not refusal(host=host, origin=f"http://{host}")


@pytest.mark.parametrize("host", ["rebound.example:8000", "example.", "localhost.example", "a b"])
def test_a_foreign_name_is_refused_wherever_a_page_could_use_it(host):
    assert "--console-hosts" in refusal(host=host)
    assert "--console-hosts" in refusal("GET /healthz", host=host)
    assert "--console-hosts" in refusal("POST /", False, host=host, origin=f"http://{host}")
    assert "--console-hosts" in refusal("GET /2015-03-31/functions", False, host=host)
    assert "--console-hosts" in refusal(ACTION, False, host=host)


@pytest.mark.parametrize("request_line", ["POST /", "DELETE /_quorate/faults", "GET /healthz"])
def test_programs_and_probes_reach_an_opened_port_under_any_name(request_line):
    assert not refusal(request_line, False, host="quorate.shop_default:8000")


def test_a_link_opens_the_console_but_makes_no_call():
    assert not refusal("GET /console/", **LINK, **BROWSER)
    assert refusal(ACTION, **LINK)
    assert refusal(ACTION, **BROWSER)
    assert refusal("GET /console/app.js", **{**LINK, "sec-fetch-mode": "no-cors"})
    assert not refusal(ACTION, **{"user-agent": "curl/8"})


def test_origins_are_spelt_as_browsers_send_them():
    typed = "HTTPS://App.example.com:443/, http://a.example:80,http://b.example:8080"
    assert origins(typed) == "https://app.example.com,http://a.example,http://b.example:8080"


@pytest.mark.parametrize("typed", ["*", "null", "app.example.com", "https://a.example/shop"])
def test_what_is_no_origin_is_refused(typed):
    with pytest.raises(ArgumentTypeError, match="expected origins"):
        origins(typed)
