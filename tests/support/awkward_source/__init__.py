"""A DynamoDB in memory that is as awkward as AWS may be, for tests of the commands that move tables.

Quorate's own streams are too friendly to find a reader's mistakes. This service does, by a seed, all that AWS's
manual allows and that other readers have met. It also serves as a target.

    aws = AwkwardSource(seed=7, clock=Clock(speed=50))
    orders = aws.create_table("orders", view="NEW_IMAGE")
    orders.put({"pk": {"S": "a"}})  # the application's writes, which nothing throttles
    orders.stream.split()
    endpoint = aws.endpoint()  # in this process; `with serving(aws) as url:` for a real command

| Module | What it has |
| --- | --- |
| `quirks.py` | each awkward habit, with its strength; read it first |
| `clock.py` | the time, which runs fast, stands still or jumps |
| `service.py` | requests and answers, outages, throttling, refusals, expired keys |
| `tables.py` | a table's description, settings and items, and the order of a scan |
| `settings.py` | recovery, tags, policies and deletion protection, and when their changes are refused |
| `item_operations.py` | the operations on items |
| `streams.py` | shards, records and iterators |
| `exports.py` | a table's full export in a folder |
| `serving.py` | the service over HTTP on a loopback port, also as AWS behind a proxy |
| `following.py` | followers between two such services, which a test stops, pauses and kills |

Expressions and the checks of items are `datamodel`'s. Query, transactions and reads of indexes are not served.
"""

from tests.support.awkward_source.clock import Clock
from tests.support.awkward_source.quirks import FRIENDLY, Quirks
from tests.support.awkward_source.service import AwkwardSource, Call
from tests.support.awkward_source.serving import serving

__all__ = ["FRIENDLY", "AwkwardSource", "Call", "Clock", "Quirks", "serving"]
