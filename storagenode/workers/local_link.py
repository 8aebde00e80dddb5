"""A link over which a worker gets the answers to its requests to a replica of its own node."""

from collections.abc import Callable

from proto.wire.link import Link
from proto.wire.messages import PROTOCOL_VERSION, Hello, Message


class LocalLink(Link):
    """Passes each answer to a function."""

    peer = Hello(PROTOCOL_VERSION, "", "", "", "", "")
    is_up = True
    is_congested = False
    unsent_bytes = 0
    age_s = 0.0

    def __init__(self, on_answer: Callable[[Message], None]) -> None:
        self._on_answer = on_answer

    def send(self, message: Message) -> None:
        """Take an answer."""
        self._on_answer(message)

    def flush(self) -> None:
        """Do nothing: no answer is buffered."""

    def close(self, reason: str) -> None:
        """Do nothing: there is no connection."""
