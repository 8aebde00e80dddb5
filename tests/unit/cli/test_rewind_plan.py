"""What a rewind may spill to a temporary file."""

from contextlib import closing

from cli.backups.past import Change
from cli.client.replacing import digest_or_absent
from cli.rewinding.choices import Choice
from cli.rewinding.deciding import Outcome, Rules
from cli.rewinding.plans import Plan
from cli.rewinding.report import Report
from cli.rewinding.starts import Start
from datamodel.items.items import encode_item


def test_no_key_item_or_digest_is_readable_in_the_plan():
    old, new = ({"pk": {"S": "secret-key"}, "v": {"S": f"secret-{each}"}} for each in "ab")
    change = Change(key=b"secret-key", old=encode_item(old), new=encode_item(new), time_us=1000)
    start = Start(typed_to="", typed_until=None, to_ms=0, until_ms=5, started_ms=9)
    with closing(Plan(["pk"], Rules({}, "", 0), Report("t", is_dry_run=False), Choice())) as plan:
        plan.leave_alone_after(start, [change])
        plan.add(change)
        pages, write = plan._database.serialize(), plan.take()
    assert b"CREATE TABLE writes" in pages
    assert b"secret" not in pages
    assert digest_or_absent(new).encode() not in pages
    assert write[:4] == (Outcome.CHANGED, {"pk": old["pk"]}, digest_or_absent(new), old)
