"""Triggers whose targets behave as Lambda's emulator, gateways, another Lambda and Kinesis do."""

import asyncio
import json
from base64 import b64decode
from contextlib import contextmanager
from dataclasses import replace

from admin.triggers.context import all_triggers
from admin.triggers.targets import destinations
from catalog.triggers.rows import Code, DestinationRow, FunctionRow
from runtime.cluster.catalog import insert, remove, update
from runtime.http.client import ConnectTimeout, HttpResponse
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.fake_http import HANG_UP, Step
from tests.simulation.triggers.scenes import TABLE, Target, staged_scene


class Scripted(Target):
    """Answers as `rule(request)` says. If that returns None, it takes the changes and answers after `delay_s`."""

    def __init__(self, rule=lambda _: None, delay_s=0.002):
        super().__init__()
        self.rule, self.delay_s = rule, delay_s

    def next_step(self):
        if (step := self.rule(self.requests[-1])) is not None:
            self.requests.pop()
            return step
        return replace(super().next_step(), delay_s=self.delay_s)


class Emulator(Scripted):
    """As `Server.Invoke` of the emulator's source: a call runs to its end, and a second one crashes the process."""

    def __init__(self, delay_s):
        super().__init__(self._reserve, delay_s)
        self._busy_until, self.crashes = 0, 0

    def _reserve(self, _request):
        now = asyncio.get_running_loop().time()  # the admin's clock, which also times the answer
        if now < self._busy_until - 1e-6:
            self.crashes += 1
            return HANG_UP
        self._busy_until = now + self.delay_s
        return None


def serve(scene, target):
    scene.target = scene.world.http_servers["target", 80] = target
    return target


def deploy(scene, uri):
    row = scene.view.rows(FunctionRow)["f"]
    row = replace(row, code=Code("", uri), revision=f"{row.revision}+", version=row.version + 1)
    scene.at_admin(lambda catalog: catalog.write([update(row)]))


@contextmanager
def without_retries(directory, uri="http://target/", **settings):
    """A scene whose mapping gives a batch up at its first failure."""
    with staged_scene(directory) as scene:
        deploy(scene, uri)
        scene.switch(is_on=True, **{"MaximumRetryAttempts": 0} | settings)
        yield scene


def test_the_emulator_never_gets_two_calls_at_once(tmp_path):
    with without_retries(
        tmp_path, "http://target", ParallelizationFactor=5, MaximumRetryAttempts=-1
    ) as scene:
        emulator = serve(scene, Emulator(0.3))
        scene.check_delivery()
        emulator.delay_s = 4.0  # beyond the function's Timeout
        changes = scene.write()
        scene.until(lambda: "timed out" in scene.trigger().last_error or emulator.crashes, "slow")
        deploy(scene, "http://target")
        emulator.delay_s = 0.3
        scene.check_delivery(changes + scene.write())
        assert emulator.crashes == 0


def test_a_function_that_is_away_uses_up_no_retries(tmp_path):
    def no_connection(_request):
        raise ConnectTimeout

    def answers(status, body=b"", **headers):
        return lambda _: Step(HttpResponse(status, body, headers))

    with without_retries(tmp_path) as scene:
        target = serve(scene, Scripted())
        for uri, rule, said in (
            ("http://target/", answers(502), "status 502"),
            ("http://target/", answers(503, b"no healthy upstream"), "status 503"),
            ("http://target/", answers(504), "status 504"),
            ("http://target/", answers(408), "status 408"),
            ("http://target/", no_connection, "no connection in time"),
            ("http://target", answers(502, server="Caddy"), "status 502"),
            ("http://target", answers(404, b"404 page not found"), "status 404"),
            ("http://target", lambda _: HANG_UP, "emulator has hung up"),
        ):
            deploy(scene, uri)
            target.rule = rule
            changes = scene.write("a")
            scene.until(lambda said=said: said in scene.trigger().problem, "not-named")
            target.rule = lambda _: None
            scene.check_delivery(changes)
        assert scene.trigger().given_up == 0
        target.rule = answers(502)  # the emulator's own answer when the runtime does not start
        scene.write("a")
        scene.until(lambda: scene.trigger().given_up == 1, "not-given-up")


def test_a_batch_that_is_too_large_for_a_gateway_is_split(tmp_path):
    with without_retries(tmp_path, MaximumBatchingWindowInSeconds=2) as scene:
        serve(scene, Scripted(lambda it: Step(HttpResponse(413)) if len(it.body) > 1500 else None))
        changes = scene.write()
        put_text(scene, "large", 1500)
        scene.check_delivery(changes + scene.write())
        scene.until(lambda: scene.trigger().given_up == 1, "not-given-up")


def test_a_slow_function_at_another_lambda_gets_its_batch_once(tmp_path):
    with without_retries(tmp_path, "arn:aws:lambda:us-east-1:000000000000:function:far") as scene:
        target, before = serve(scene, Scripted(delay_s=15.0)), scene.trigger().delivered
        changes = scene.write("a")
        scene.until(lambda: len(target.taken) > 1 or scene.trigger().delivered > before, "slow")
        scene.wait(14.0)
        assert (target.taken, scene.trigger().failures) == (changes, 0)


def put_text(scene, key, length, character="x"):
    item = {"pk": {"S": key}, "n": {"N": "0"}, "text": {"S": character * length}}
    call(scene.cluster, "PutItem", TableName=TABLE, Item=item)


def kinesis_error(kind, message=""):
    return Step(HttpResponse(400, json.dumps({"__type": kind, "message": message}).encode()))


def test_the_streams_own_limit_decides_what_is_too_large(tmp_path):
    limit = 3 << 19

    def check_sizes(request):
        if all(
            len(b64decode(each["Data"])) <= limit for each in json.loads(request.body)["Records"]
        ):
            return None
        return kinesis_error(
            "ValidationException",
            "1 validation error detected: Value at 'records.1.member.data' failed to satisfy constraint: "
            f"Member must have length less than or equal to {limit}",
        )

    with staged_scene(tmp_path, "destination") as scene:
        target = serve(scene, Scripted(check_sizes))
        target.is_up = False
        changes = scene.write("ab")
        put_text(scene, "fits", 200_000, "\1")  # six bytes each in JSON
        put_text(scene, "beyond", 300_000, "\1")
        changes += [("fits", 0), ("beyond", None), *scene.write("cd")]
        target.is_up = True
        scene.check_delivery(changes)
        assert sorted(target.taken) == sorted(changes)
        assert scene.trigger().given_up == 0


def test_enabling_outlasts_throttling_but_not_a_long_outage(tmp_path, monkeypatch):
    monkeypatch.setattr(destinations, "ENABLE_PATIENCE_S", 6.0, raising=False)

    def enable_anew(scene, name):
        (old,) = all_triggers(scene.view)
        now_ms = scene.admin.product.triggers._context.now_ms()
        new = replace(old, id=name, modified_ms=now_ms)
        scene.at_admin(lambda catalog: catalog.write([remove(old), insert(new)]))
        scene.until(lambda: name in scene.view.rows(DestinationRow), "not-created")

    with staged_scene(tmp_path, "destination") as scene:
        target = serve(scene, Scripted(lambda _: kinesis_error("LimitExceededException")))
        enable_anew(scene, "throttled")
        scene.until(lambda: "LimitExceededException" in scene.trigger().problem, "not-named")
        target.rule = lambda _: Step(HttpResponse(408))
        scene.until(lambda: "status 408" in scene.trigger().problem, "not-named")
        target.rule = lambda _: None
        scene.until(lambda: scene.trigger().state == "ACTIVE", "not-active")
        scene.check_delivery()
        target.is_up = False
        enable_anew(scene, "away")
        scene.until(lambda: "no answer" in scene.view.rows(DestinationRow)["away"].failure, "stuck")
