"""What a server protects is asked of it, and what its answers do not show is said to be unknown."""

import json
import threading

import pytest

from cli.client.endpoints import Endpoint
from cli.copying.protections import GUARDS, Protections
from cli.copying.settings import Setting
from datamodel.errors import InternalServerError
from runtime.process.key_files import KeyPair
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock

SERVED = 200, b'{"TableNames": []}'


def refusal(code, status=400):
    return status, json.dumps({"__type": f"com.amazon.coral.service#{code}"}).encode()


MISSING, WRONG = (
    refusal("MissingAuthenticationTokenException"),
    refusal("InvalidSignatureException"),
)
DENIED, FORBIDDEN = refusal("AccessDeniedException"), (403, b"<h1>Forbidden</h1>")


class InternalFailure(InternalServerError):
    code = "InternalFailure"


class Server:
    """The transport to a table `orders`. Requests for ListTables get `answers` in turn."""

    def __init__(self, name, *answers):
        self.service = AwkwardSource(0, FRIENDLY, Clock(speed=0))
        self.service.create_table("orders")
        self.answers, self.signatures = list(answers), []
        key, timing = KeyPair("AKIAMOVER", "secret"), self.service.clock.timing()
        self.endpoint = Endpoint(
            f"http://{name}.invalid",
            "us-east-1",
            key,
            threading.Event(),
            timing=timing,
            transport=self,
        )

    def post(self, headers, body):
        call = self.service.call_of(headers, body)
        if call.operation != "ListTables":
            return self.service.answer(call)
        self.signatures.append(headers.get("authorization"))
        if isinstance(answer := self.answers.pop(0), OSError):
            raise answer
        return answer


@pytest.mark.parametrize(
    ("answers", "checks"),
    [
        ([SERVED], False),
        ([MISSING, SERVED], False),  # any signature will do
        ([(500, b""), SERVED], False),
        ([MISSING, WRONG], True),
        ([ConnectionResetError(), (503, b""), MISSING, (429, b""), WRONG], True),
        ([FORBIDDEN, FORBIDDEN, SERVED], True),
        ([FORBIDDEN, FORBIDDEN, FORBIDDEN], None),
        ([MISSING, DENIED, DENIED], None),
        ([MISSING, refusal("ThrottlingException")], None),
        ([MISSING, (500, b"")], None),
        ([(500, b""), WRONG], None),
    ],
)
def test_the_answers_that_show_a_check_of_signatures(answers, checks):
    server = Server("old", *answers)
    assert (server.endpoint.checks_signatures(), server.answers) == (checks, [])


def test_the_callers_key_id_is_signed_wrongly_and_an_answer_is_remembered():
    server = Server("old", MISSING, WRONG, SERVED)
    assert server.endpoint.checks_signatures()
    assert server.endpoint.with_retries(0).checks_signatures()
    server.endpoint.call("ListTables", {"Limit": 1})
    unsigned, wrong, right = server.signatures
    assert (unsigned, wrong != right) == (None, True)
    assert wrong.partition("Signature=")[0] == right.partition("Signature=")[0]


KINDS = {"open": [SERVED], "strict": [MISSING, WRONG], "unclear": [MISSING, DENIED, DENIED]}
NOT_KNOWN = "it is not known whether http://"
PLAIN = {"encryption": f"{NOT_KNOWN}new.invalid encrypts"}


@pytest.mark.parametrize(
    ("source", "target", "obstacles"),
    [
        ("open", "open", {}),
        ("open", "unclear", {}),
        ("strict", "strict", PLAIN),
        ("unclear", "strict", PLAIN),
        ("strict", "open", PLAIN | {"authentication": "the target serves any caller"}),
        ("strict", "unclear", PLAIN | {"authentication": f"{NOT_KNOWN}new.invalid checks"}),
        ("unclear", "open", PLAIN | {"authentication": f"{NOT_KNOWN}old.invalid checks"}),
    ],
)
@pytest.mark.parametrize("name", ["fresh", "orders"])
def test_what_is_not_known_lets_no_items_out_to_a_new_place(source, target, obstacles, name):
    old, new = Server("old", *KINDS[source]), Server("new", *KINDS[target])
    if (target, name) == ("strict", "orders"):  # it has the table already
        obstacles = {}
    gaps = Protections(old.endpoint, new.endpoint, ("orders", name), ()).gaps(GUARDS)
    assert {each.setting for each in gaps} == set(obstacles)
    assert all(each.obstacle.startswith(obstacles[each.setting]) for each in gaps)


def test_a_server_protects_a_copy_beside_the_table_as_it_protects_the_table():
    endpoint = Server("old", MISSING, WRONG).endpoint
    assert Protections(endpoint, endpoint, ("orders", "beside"), ()).gaps(GUARDS) == []


def test_a_strict_server_that_fails_once_is_not_taken_to_have_no_policy():
    old, new = Server("old", MISSING, WRONG), Server("new", MISSING, WRONG)
    old.service.tables["orders"].policy = "{}"
    failure = old.service.refuse("GetResourcePolicy", InternalFailure(), times=1)
    gaps = Protections(old.endpoint, new.endpoint, ("orders", "other"), ()).gaps([Setting.POLICIES])
    assert (failure.hits, [each.what for each in gaps]) == (1, ["its resource policy"])
