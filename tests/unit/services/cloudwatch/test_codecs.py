"""Whatever bytes come, a codec gives checked members or one of CloudWatch's errors."""

import json
import random
import struct

import pytest

from datamodel.protocols import aws_json, cbor, forms
from datamodel.protocols.errors import MalformedInput, QueryError, RequestTooLarge
from datamodel.protocols.steps import StepCounter, at_once
from datamodel.protocols.writing import Cbor, write
from services.cloudwatch.api import generate
from services.cloudwatch.api.requests import read_request
from services.cloudwatch.api.shapes import MODEL, SHAPES
from services.cloudwatch.errors import CloudWatchError
from services.cloudwatch.names import CBOR, JSON, PROTOCOLS, QUERY

REQUEST = {
    "Namespace": "é",
    "MetricData": [{"MetricName": "a", "Timestamp": 1.5, "Values": [1.0, -2.5]}],
    "EntityMetricData": [{"Entity": {"Attributes": {"k": "v"}}}],
    "StrictEntityValidation": True,
}
FORM = (
    b"Namespace=%C3%A9&MetricData.member.1.MetricName=a&Unknown.x=1&StrictEntityValidation=true"
    b"&MetricData.member.1.Timestamp=1970-01-01T01:00:01.5%2B01:00"
    b"&MetricData.member.1.Values.member.10=-25e-1&MetricData.member.1.Values.member.2=1"
    b"&EntityMetricData.member.1.Entity.Attributes.entry.1.key=k"
    b"&EntityMetricData.member.1.Entity.Attributes.entry.1.value=v"
)
BODIES = {
    JSON: json.dumps(REQUEST | {"Unknown": [1]}).encode(),
    CBOR: at_once(write(Cbor(), SHAPES, SHAPES["PutMetricDataInput"], REQUEST, StepCounter())),
    QUERY: FORM,
}


def read(codec, body, operation="PutMetricData"):
    return at_once(read_request(codec, operation, body))


def test_the_model_is_what_botocore_gives():
    assert generate.MODEL_PATH.read_text() == generate.cloudwatch_model_text()


@pytest.mark.parametrize("codec", PROTOCOLS)
def test_damaged_bodies_are_read_or_refused_and_the_refusal_can_be_sent(codec):
    assert read(codec, BODIES[codec]) == REQUEST
    chance, refused = random.Random(1), 0
    for _ in range(500):
        body = bytearray(BODIES[codec])
        for _ in range(chance.randint(1, 3)):
            at = chance.randrange(len(body))
            put = chance.choice([chance.randbytes(1), chance.choice(body).to_bytes(), b""])
            body[at : at + chance.randint(0, 4)] = put
        try:
            read(codec, bytes(body))
        except QueryError as error:
            refused += 1
            assert codec.encode_error(error, b"id").status == 400
    assert 100 < refused < 500


def test_cbor_has_all_the_spellings_that_clients_use():
    for spelled, value in {  # RFC 8949, appendix A
        "1b000000e8d4a51000": 10**12,
        "3903e7": -1000,
        "f93e00": 1.5,
        "fa47c35000": 100000.0,
        "c11a514b67b0": 1363896240,
        "c1fb41d452d9ec200000": 1363896240.5,
        "7f657374726561646d696e67ff": "streaming",
        "bf61610161629f0203ffff": {"a": 1, "b": [2, 3]},
        "83f4f6f7": [False, None, None],
    }.items():
        assert at_once(cbor.decode(bytes.fromhex(spelled))) == value


def test_hostile_cbor_is_refused():
    huge = b"\xff" * 8
    for body in [
        *(
            bytes([major << 5 | 27]) + huge
            for major in (cbor.BYTES, cbor.TEXT, cbor.ARRAY, cbor.MAP)
        ),
        *(head * 10_000 for head in (b"\x81", b"\x9f", b"\xc1", b"\x7f", b"\xa1\x60")),
        *(b"\xff", b"\x1c", b"\x1f", b"\xf8\x00", b"\xa0\x00", b"\x61\xff", b"\x7f\x01\xff"),
        *(b"\xa1\x80\x00", b"\xa2\x60\x00\x60\x00", b"\xc2\x41\x01", b"\xd8\x1c\xa0", b"\x80"),
        b"\xa1\x69Namespace\x41a",
        b"\xa1\x6aMetricData\x81\xf6",
        b"\xa1\x6aMetricData\x81\xa1\x69Timestamp\xc1\xfb" + struct.pack(">d", float("nan")),
    ]:
        with pytest.raises(MalformedInput):
            read(CBOR, body)


def test_hostile_forms_are_refused():
    one = "MetricData.member.1"
    for form in [
        *("Namespace=a&Namespace=b", "Namespace.x=a", "Namespace=%ed%a0%80", "MetricData=x"),
        *("MetricData.member=1", "MetricData.member.0.Value=1", "MetricData.1.Value=1"),
        *(f"{one}{'0' * 30}.Value=1", f"{one}.Value=1_0", f"{one}.Value={'9' * 9000}"),
        *(f"{one}.StorageResolution={2**31}", f"{one}.StorageResolution=١"),
        *(f"{one}.Timestamp=yesterday", f"{one}.Timestamp=1e300", "StrictEntityValidation=1"),
        "EntityMetricData.member.1.Entity.Attributes.entry.1.key=k",
    ]:
        with pytest.raises(MalformedInput):
            read(QUERY, form.encode())


def test_hostile_json_is_refused():
    for body in ["[" * 5000, "[]", '{"MetricData": [{"Value": 1%s}]}' % ("0" * 400), '{"a": 1']:
        with pytest.raises(MalformedInput):
            read(JSON, body.encode())


def test_too_many_values_are_refused(monkeypatch):
    for module in (cbor, aws_json, forms):
        monkeypatch.setattr(module, "VALUES_MAX", 300)
    for module in (cbor, aws_json):
        monkeypatch.setattr(module, "CONTAINERS_MAX", 100)
    for codec, body in [
        (CBOR, b"\x9f" + b"\x00" * 1100 + b"\xff"),
        (CBOR, b"\x9f" + b"\x80" * 499 + b"\xff"),
        (JSON, json.dumps([[]] * 101).encode()),
        (JSON, json.dumps([0] * 302).encode()),
        (QUERY, b"a=&" * 301),
    ]:
        with pytest.raises(RequestTooLarge):
            read(codec, body)


def test_a_long_value_of_a_form_is_read_in_steps_wherever_its_escapes_lie():
    for padding in range(3):
        body = b"DashboardName=a&DashboardBody=" + b"x" * padding + b"%C3%A9" * 5000
        assert len(list(read_request(QUERY, "PutDashboard", body))) >= 3
        text = read(QUERY, body, "PutDashboard")["DashboardBody"]
        assert text == "x" * padding + "é" * 5000


def test_operations_on_alarms_word_their_constraints_as_recorded():
    body = b'{"AlarmName": "a", "StateValue": "INVALID", "StateReason": ""}'
    with pytest.raises(CloudWatchError) as raised:
        read(JSON, body, "SetAlarmState")
    assert (raised.value.code, raised.value.message) == (
        "ValidationError",
        "1 validation error detected: Value 'INVALID' at 'stateValue' failed to satisfy constraint: "
        "Member must satisfy enum value set: [INSUFFICIENT_DATA, ALARM, OK]",
    )


@pytest.mark.parametrize("codec", PROTOCOLS)
def test_a_large_answer_is_written_in_steps(codec):
    answer = {"MetricDataResults": [{"Values": [1.0] * 5000}]}
    assert len(list(codec.encode(MODEL, "GetMetricData", answer, b"id"))) >= 10
