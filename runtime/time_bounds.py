"""How long a request and a stop may take. Every bound that depends on one of these is derived from it.

The files in `deploy/` cannot import them, so `tests/deploy/test_stop_timeouts.py` holds those to `STOP_S`.
"""

from typing import Final

DEADLINE_S: Final = 29.0
"""The time from a request's arrival to its answer, with all its waits in the router, unless its client names less.

It is below the 30 s that the least patient SDK waits by default, so that SDKs receive "try again", not nothing.
"""
WAIT_S_MAX: Final = 15.0
"""The part of that time for which a request may wait in a queue, or for memory."""
REQUEST_TIMEOUT_S: Final = 5.0
"""The part of that time in which storage nodes may be asked. It is longer than an election takes.

A transaction that is too large for one log entry gets the whole time.
"""
RETRY_AFTER_S: Final = 1.0
"""The pause that a 503 asks of SDKs. Without it they use up their four attempts within 0.2 s."""

STOP_GRACE_S: Final = REQUEST_TIMEOUT_S + 1.0
"""How long a stopping router goes on answering. It refuses all that waits, so only executions have to end."""
STOP_S: Final = STOP_GRACE_S + 9.0
"""How long any process may take to stop in order. After its grace, a router writes its audit trail and metrics."""
