"""Pages of any size give each lasting entry once, in every operation of a router that takes a token."""

import pkgutil
import re
from collections import Counter
from functools import cache
from itertools import chain, count

import botocore.session
import jmespath
import pytest
from botocore import xform_name

from router.operations.handlers import HANDLERS
from router.services.iam import absent_features
from router.services.table import CLOUDWATCH, CONSOLE, SERVICES, STREAMS, service_of
from tests.local.listings.scenes import SCALING, SCENES
from tests.support.triggers import refusal
from tests.support.waiting import wait_until

START = re.compile(r"(next|pagination|continuation)token|marker|exclusivestart\w+", re.IGNORECASE)
NEXT = re.compile(r"nexttoken|(next)?marker|lastevaluated\w+", re.IGNORECASE)
LIMIT = re.compile(r"limit|pagesize|max(items|results|records|datapoints)", re.IGNORECASE)

OF_ITEMS = {("dynamodb", name) for name in ("Query", "Scan", "ExecuteStatement")}
"""Storage nodes cut these pages."""
ON_ONE_PAGE = {
    ("dynamodb", "ListTagsOfResource"),
    ("dax", "ListTags"),
    ("cloudwatch", "DescribeAlarmContributors"),
}
"""These have few entries, and their requests have no limit."""
ALWAYS_EMPTY = {("iam", name) for name in absent_features.HANDLERS if name.startswith("List")}
FULL_PAGE_GOES_ON = {("dynamodbstreams", "ListStreams")}
"""On AWS, a full page of these has a token even if it is the last."""

_numbers = count(100)


def member(pattern, names):
    return next(filter(pattern.fullmatch, names), None)


def served_listings():
    """Return the members of each listing's request, by service and operation."""
    session, found = botocore.session.get_session(), {}
    names = {STREAMS: "dynamodbstreams", CLOUDWATCH: "cloudwatch"}
    for service in set(SERVICES) - {CONSOLE}:
        model = session.get_service_model(names.get(service, service.signing_name))
        if service.implementation:
            handled = pkgutil.resolve_name(service.implementation).handlers
        else:
            handled = [name for name in HANDLERS if service_of(name) is service]
        for name in handled:
            shape = model.operation_model(name).input_shape
            if shape is not None and member(START, shape.members):
                found[model.service_name, name] = shape.members
    return found


def test_every_listing_has_a_scene():
    found = served_listings()
    assert found.keys() - OF_ITEMS == SCENES.keys() | ON_ONE_PAGE | ALWAYS_EMPTY
    assert not [each for each in ON_ONE_PAGE if member(LIMIT, found[each])]


class Subject:
    """One listing under test. `own` has the ids of the entries that the test has added and not removed."""

    def __init__(self, cluster, service, operation, monkeypatch):
        client, name = cluster.client(service), f"m{next(_numbers)}"
        self.scene, self.own = SCENES[service, operation](cluster, client, name), set()
        self._call, self._patch = getattr(client, xform_name(operation)), monkeypatch
        self._members = client.meta.service_model.operation_model(operation).input_shape.members
        # The first names begin alike. The later ones lie before and behind them in turn.
        later = (f"{'az'[number % 2]}{name}-{999 - number}" for number in count())
        self._names = chain((f"{name}x{end}" for end in ("a", "", "-a", "0")), later)

    def pages(self, size=None):
        """Yield the ids on each page, and whether another follows."""
        request = dict(self.scene.request)
        if size and not self.scene.limit:
            request[member(LIMIT, self._members)] = size
        for _ in range(500):
            with self._patch.context() as patched:
                if size and self.scene.limit:
                    patched.setattr(self.scene.limit, size)
                answer = self._call(**request)
            answer = answer.get("StreamDescription", answer)
            token = answer.get(member(NEXT, answer))
            assert answer.get("IsTruncated", answer.get("Truncated")) in (None, token is not None)
            yield jmespath.search(self.scene.ids, answer), token is not None
            if token is None:
                return
            request[member(START, self._members)] = token
        pytest.fail("the pages do not end")

    def whole(self):
        return [each for ids, _ in self.pages() for each in ids]

    def add(self):
        before = set(self.whole())
        self.scene.add(next(self._names))
        (new,) = wait_until(lambda: set(self.whole()) - before, 20, "the new entry", 0.02)
        self.own.add(new)

    def remove(self, entry):
        self.scene.remove(entry)
        self.own.remove(entry)
        wait_until(lambda: entry not in self.whole(), 20, f"the end of {entry}", 0.02)

    def fill(self):
        while self.scene.add and len(self.own) < self.scene.count:
            self.add()


@pytest.mark.parametrize(("service", "operation"), SCENES)
def test_pages_give_each_lasting_entry_once(cluster, monkeypatch, service, operation):
    subject = Subject(cluster, service, operation, monkeypatch)
    # The router's clock stands still, so that all new entries have the same time.
    monkeypatch.setattr(cluster.services, "wall_clock", cache(cluster.services.wall_clock))
    subject.fill()
    whole = subject.whole()
    assert len(set(whole)) == len(whole) >= subject.scene.count
    for size in {1, 2, 3, len(whole) - 1, len(whole), len(whole) + 1} - {0}:
        pages = [ids for ids, _ in subject.pages(size)]
        assert Counter(chain(*pages)) == Counter(whole)
        full, rest = divmod(len(whole), size)
        last = [rest] if rest or (service, operation) in FULL_PAGE_GOES_ON else []
        assert list(map(len, pages)) == [size] * full + last
    if subject.scene.add:
        for size in (1, 2):
            check_while_entries_come_and_go(subject, size)


def check_while_entries_come_and_go(subject, size):
    """Make one change between two pages, since an addition and a removal together would leave an offset right."""
    subject.fill()
    scene, lasting, seen = subject.scene, set(subject.whole()), Counter()
    changes = ["remove the last", "add", "remove the next"] if scene.remove else ["add", "add"]
    for ids, has_more in subject.pages(size):
        seen.update(ids)
        if not (has_more and changes):
            continue
        if changes[0] == "add":
            subject.add()
        else:
            is_last = changes[0] == "remove the last"
            entry = (
                ids[-1] if is_last else next((e for e in subject.whole() if e not in seen), None)
            )
            if entry not in subject.own:
                continue
            subject.remove(entry)
            lasting.discard(entry)
        del changes[0]
    assert size > 1 or "remove the last" not in changes
    assert lasting <= seen.keys()
    assert set(seen.values()) == {1}, seen


RULE = "DynamoDBContributorInsights-PKC-orders-1"
TARGET_TOKEN = "WyJEZXNjcmliZVNjYWxhYmxlVGFyZ2V0cyIsInRhYmxlL2EiXQ=="


@pytest.mark.parametrize(
    ("service", "operation", "token", "code"),
    [
        ("dax", "DescribeClusters", "1", "InvalidParameterValueException"),
        ("kms", "ListAliases", "after:alias/a", "InvalidMarkerException"),
        ("cloudwatch", "DescribeAlarms", "YWxhcm1zOmE=", "InvalidNextToken"),
        ("cloudwatch", "DescribeAlarmHistory", "aGlzdG9yeTow", "InvalidNextToken"),
        ("cloudwatch", "DescribeInsightRules", RULE, "InvalidNextToken"),
        ("cloudwatch", "GetMetricData", "d1790000040_2", "InvalidNextToken"),
        ("dynamodb", "ListContributorInsights", f"{7:020}#00000", "ValidationException"),
        (SCALING, "DescribeScalableTargets", TARGET_TOKEN, "InvalidNextTokenException"),
    ],
)
def test_tokens_in_the_forms_of_0_12_1_are_refused(cluster, service, operation, token, code):
    client = cluster.client(service)
    members = client.meta.service_model.operation_model(operation).input_shape.members
    request = SCENES[service, operation](cluster, client, "unused").request
    call = getattr(client, xform_name(operation))
    assert refusal(call, **request, **{member(START, members): token}).startswith(f"400 {code}:")


def test_tokens_of_iam_and_dashboards_of_0_12_1_go_on(cluster):
    marker = "UhvfHmFsaWMgQUlEQQ=="  # after the user "alic"
    assert cluster.client("iam").list_users(Marker=marker)["Users"][0]["UserName"] == "alice"
    page = cluster.client("cloudwatch").list_dashboards(NextToken="shop")
    assert page["DashboardEntries"][0]["DashboardName"] == "shop"
