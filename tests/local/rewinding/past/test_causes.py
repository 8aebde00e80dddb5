"""`quorate history` tells an expiry and an erasure from a caller's deletion."""

import shlex
import time

from tests.local.rewinding.past.test_erase import erased
from tests.local.rewinding.past.test_history import KEY, TYPED, stored, write
from tests.support.waiting import wait_until


def causes(served, table, *arguments):
    return [(each["event"], each["cause"]) for each in served.versions(table, TYPED, *arguments)]


def test_an_expiry_is_not_blamed_on_a_caller(served):
    table, now_s = served.table(), int(time.time())
    setting = {"Enabled": True, "AttributeName": "ends"}
    served.dynamodb.update_time_to_live(TableName=table, TimeToLiveSpecification=setting)
    lasting = KEY | {"ends": {"N": str(now_s + 86_400)}, "made": {"N": str(now_s - 9)}}
    write(served, table, lasting, None, KEY | {"ends": {"N": str(now_s - 9)}})
    wait_until(lambda: stored(served, table) is None, 120, "the expiry")
    assert causes(served, table) == [
        ("deleted", "expiry"),
        ("created", "caller"),
        ("deleted", "caller"),
        ("created", "caller"),
        ("earliest", None),
    ]
    text = served.quorate("history", table, TYPED, "--limit=1").out
    assert ("deleted after its time to live had passed" in text, "audit" in text) == (True, False)


def test_an_erasure_is_listed_without_what_it_took(served):
    table = served.table()
    write(served, table, KEY | {"v": {"S": "SECRET"}})
    erased(served, table, "--partition-key=a", "--max-items=1")
    write(served, table, KEY)
    assert causes(served, table) == [
        ("created", "caller"),
        ("erased", "erasure"),
        ("earliest", None),
    ]
    text = served.quorate("history", table, TYPED).out
    assert ("erased by `quorate erase`" in text, "SECRET" in text) == (True, False)
    assert causes(served, table, "--since=9999999999") == [("earliest", None)]
    assert [each["event"] for each in served.versions(table, '{"pk": "b"}')] == ["earliest"]


def test_audit_takes_the_command_that_a_history_names(served):
    table = served.table()
    served.dynamodb.put_item(TableName=table, Item={"pk": {"S": "it's ü"}})
    text = served.quorate("history", table, '{"pk": "it\'s ü"}').out
    ran = served.quorate(*shlex.split(text.rpartition(": quorate ")[2]))
    # This database records no calls on items.
    assert (ran.code, f"writes of {table} are not recorded" in ran.err) == (4, True), ran
