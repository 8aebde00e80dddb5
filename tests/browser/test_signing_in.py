"""Sessions: how they begin and end, and what they leave in the browser."""

import hashlib
import json

from playwright.sync_api import expect

from quorate.client import Credentials
from tests.browser.browsing import PLAIN_HOST, Console, new_context
from tests.local.console.calls import call
from tests.local.process import running_local
from tests.support.enforcing import ROOT_KEY
from tests.support.waiting import wait_until

STORED = "JSON.stringify([{...localStorage}, {...sessionStorage}, document.cookie, location.href])"


def test_over_plain_http_the_secret_is_neither_sent_nor_stored(console, server):
    console.url = console.url.replace("127.0.0.1", PLAIN_HOST)
    console.allow_refusals()
    page = console.open("nowhere", key=None)
    sent = []
    page.on("request", lambda it: sent.append((it.url, it.headers, it.post_data)))
    console.sign_in(Credentials(ROOT_KEY.access_key, "wrong"))
    expect(page.get_by_role("alert")).to_contain_text("InvalidSignatureException")
    assert page.evaluate("crypto.subtle") is None
    console.check_accessibility()
    console.sign_in(ROOT_KEY)
    expect(page.get_by_role("banner")).to_contain_text("root")
    page.reload()
    expect(page.get_by_role("banner")).to_contain_text("root")
    assert ROOT_KEY.secret_key not in page.evaluate(STORED) + json.dumps(sent)
    assert page.evaluate("localStorage.length") == 0

    lengths = [0, 1, 55, 56, 63, 64, 65, 119, 120, 1000, 410_000]
    digests = page.evaluate(
        """async (lengths) => {
            const { sha256, toHex } = await import("./sigv4.js");
            return lengths.map((length) => toHex(sha256(Uint8Array.from({ length }, (_, i) => i % 251))));
        }""",
        lengths,
    )
    pattern = bytes(range(251)) * 2000
    assert digests == [hashlib.sha256(pattern[:length]).hexdigest() for length in lengths]

    page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_label("Secret access key")).to_have_value("")
    assert page.evaluate("sessionStorage.length") == 0


def copied_keys(page):
    session = json.loads(page.evaluate("sessionStorage['quorate.session']"))
    return Credentials(session["keyId"], session["secret"], session["token"])


def is_refused(server, key):
    return call(server.http, "Overview", key=key).get("code") == "ExpiredTokenException"


def test_copied_keys_are_refused_after_signing_out(console, server):
    page = console.open("nowhere")
    copy = page.evaluate("sessionStorage['quorate.session']")
    answer_to_copy = """async (copy) => {
        const { admin } = await import("./api.js");
        return admin("Overview", {}, { session: JSON.parse(copy) }).then(() => "served", (error) => error.code);
    }"""
    assert page.evaluate(answer_to_copy, copy) == "served"
    console.allow_refusals()
    page.get_by_role("button", name="Sign out").click()
    wait_until(lambda: page.evaluate(answer_to_copy, copy) == "ExpiredTokenException", every_s=0.3)


def test_a_sign_out_that_fails_says_so(console):
    page = console.open("nowhere")
    page.route("**/api/SignOut", lambda route: route.abort())
    page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_role("status")).to_contain_text("a copy of its session would work until")
    assert page.evaluate("sessionStorage.length") == 0
    console.errors[:] = [error for error in console.errors if "ERR_FAILED" not in error]


def test_a_session_ends_with_its_key(console, server):
    key = server.new_user("leaver")
    temporary = server.client("sts", key).get_session_token()["Credentials"]
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
    console.allow_refusals()
    page = console.open(key=Credentials(*(temporary[name] for name in names)))
    expect(page.get_by_role("main")).to_contain_text("lacks the permission quorate:ClusterStatus")
    page.get_by_role("button", name="Sign out").click()
    console.sign_in(key)
    expect(page.get_by_role("main")).to_contain_text("lacks the permission")
    server.client("iam").delete_access_key(UserName="leaver", AccessKeyId=key.access_key)
    page.get_by_role("link", name="Activity").click()
    expect(page.get_by_role("status").filter(has_text="Your session has ended")).to_be_visible()
    assert page.evaluate("sessionStorage.length") == 0


def test_a_session_ends_with_time_whatever_the_browsers_clock_says(browser, server):
    with new_context(browser) as context:  # its clock is replaced for good
        context.clock.install(time="2001-01-01T00:00:00")
        console = Console(context.new_page(), server.http)
        page = console.open("nowhere")
        copy = copied_keys(page)
        context.clock.fast_forward("01:01:00")
        expect(page.get_by_role("status")).to_contain_text("after an idle hour")
        wait_until(lambda: page.evaluate("true") and is_refused(server, copy), every_s=0.3)
        page.reload()
        console.sign_in(ROOT_KEY)
        expect(page.get_by_role("heading")).to_have_text("No such page")
        for _ in range(8):
            context.clock.fast_forward("55:00")
            page.keyboard.press("Shift")
        expect(page.get_by_role("heading")).to_have_text("No such page")
        context.clock.fast_forward("55:00")
        expect(page.get_by_role("status")).to_contain_text("after 8 hours")
        assert not console.errors


def test_an_open_database_needs_no_key(console):
    with running_local() as local:
        console.url = f"{local.http}/console/"
        page = console.open(key=None)
        expect(page.get_by_role("heading", name="All is well")).to_be_visible()
        expect(page.get_by_role("banner")).to_contain_text("Open access")
        expect(page.get_by_text("No requests in this time.")).to_have_count(2)
        page.goto("about:blank")
