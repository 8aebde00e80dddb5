"""Large answers: how they wait for their link, and how much of them a node keeps."""

import pytest

from proto.wire.answer_sizes import SMALL_ANSWER_BYTES, TooLarge
from proto.wire.messages import Get, GetEach, Page, Query, Unavailable, Value, Values
from proto.wire.transaction_messages import GetTogether, Together
from runtime.time_slice import SLICE_S
from storagenode.replicas.reads.outlets import LINK_UNSENT_BYTES_MAX, POLL_S, WAIT_S, Outlets
from tests.support.partition import FakeEnvironment, FakeLink, World, get, put

LARGE = "x" * 100_000


class SlowLink(FakeLink):
    """A link whose peer takes what the test says."""

    def send(self, message):
        super().send(message)
        if isinstance(message, Value | Values | Page | Together):
            self.unsent_bytes += sum(map(len, self._bodies(message)))

    @staticmethod
    def _bodies(message):
        match message:
            case Value():
                return [message.value or b""]
            case Values():
                return [record or b"" for record in message.values]
            case Together():
                return [record or b"" for record in message.records]
        return [message.items]


@pytest.fixture
def world():
    """Ten large items and a small one, and a link that has as much to send as may be."""
    world = World().lead()
    for key in "bcdefghijk":
        world.written(put(key, pad={"S": LARGE}, size=100_000))
    world.written(put("small"))
    world.link = SlowLink()
    world.link.unsent_bytes = LINK_UNSENT_BYTES_MAX
    return world


def test_a_small_answer_passes_large_ones_that_wait(world):
    waiting = [get(world, "b"), get(world, "c")]
    small = get(world, "small")
    (answer,) = world.link.take()
    assert answer.id == small
    world.environment.advance(POLL_S)
    assert not world.link.take()
    world.link.unsent_bytes = 0
    world.environment.advance(POLL_S)
    assert [answer.id for answer in world.link.take()] == waiting
    assert world.context.outlets.waiting == world.context.outlets.kept_bytes == 0


def test_pages_batches_and_transactions_wait_likewise(world):
    replica, link = world.replica, world.link
    keys = [b"b", b"c"]
    replica.on_query(link, Query(1, 7, b"a", b"e", strong=True))
    world.environment.turn()
    replica.on_query(link, GetEach(2, 7, keys, strong=True, size_max=1 << 20))
    replica.on_get_together(link, GetTogether(3, 7, keys))
    world.environment.turn()
    assert not link.take()
    link.unsent_bytes = 0
    world.environment.advance(POLL_S)
    assert [type(answer) for answer in link.take()] == [Page, Values, Together]


def test_who_waits_too_long_is_refused_for_now(world):
    number = get(world, "b")
    world.environment.advance(WAIT_S)
    (answer,) = world.link.take()
    assert (type(answer), answer.id) == (Unavailable, number)


def test_a_node_keeps_no_more_than_its_budget():
    """An answer that exceeds the budget is read again when its turn comes."""
    environment, link, read = FakeEnvironment(), SlowLink(), []
    outlets = Outlets(environment, bytes_max=LINK_UNSENT_BYTES_MAX + 250_000)
    link.unsent_bytes = LINK_UNSENT_BYTES_MAX

    def execute(number):
        read.append(number)
        answer = Value(number, b"x" * 100_000)
        outlets.send(link, answer, 100_000, lambda: execute(number))

    outlets._links.add(link)
    for number in range(50):
        execute(number)
    assert (outlets.waiting, outlets.kept_bytes) == (50, 200_000)
    answered = []
    for _ in range(200):
        link.unsent_bytes = max(0, link.unsent_bytes - 500_000)
        environment.advance(POLL_S)
        answered += [answer.id for answer in link.take()]
        assert outlets.kept_bytes + link.unsent_bytes <= LINK_UNSENT_BYTES_MAX + 350_000
    assert sorted(answered) == list(range(50))
    assert len(read) > 50


def test_a_link_that_ended_is_waited_for_no_more(world):
    get(world, "b")
    world.link.is_up = False
    world.environment.advance(POLL_S)
    assert world.context.outlets.waiting == 0


# --- answers of limited size ---


def test_a_get_is_told_how_large_the_item_is(world):
    link = FakeLink()
    for answer_max in (SMALL_ANSWER_BYTES, 200_000, 0):
        world.replica.on_get(link, Get(1, 7, b"b", strong=True, answer_max=answer_max))
    first, *others = link.take()
    assert isinstance(first, TooLarge)
    assert first.size > 100_000
    assert [len(answer.value) for answer in others] == [first.size] * 2


def test_a_batch_ends_before_an_item_that_does_not_fit(world):
    link, keys = FakeLink(), [b"small", b"b", b"c", b"d"]

    def found(answer_max):
        request = GetEach(1, 7, keys, strong=True, size_max=1 << 20, answer_max=answer_max)
        world.replica.on_query(link, request)
        return len(link.take()[0].values)

    assert [found(n) for n in (SMALL_ANSWER_BYTES, 150_000, 250_000, 0)] == [1, 2, 3, 4]


@pytest.mark.parametrize("reverse", [False, True])
def test_pieces_of_a_page_are_the_page(world, reverse):
    """Whoever goes on at `rest` finds each item once, in order."""
    link = FakeLink()

    def page(start, end, answer_max):
        request = Query(1, 7, start, end, True, reverse, answer_max=answer_max)
        world.replica.on_query(link, request)
        world.environment.turn()
        return link.take()[0]

    whole = page(b"a", b"l", 0)
    start, end, items, scanned = b"a", b"l", [], 0
    while True:
        piece = page(start, end, 250_000)
        assert len(piece.items) <= 250_000
        items.append(piece.items)
        scanned += piece.scanned
        if piece.rest is None:
            break
        start, end = (start, piece.rest + b"\0") if reverse else (piece.rest, end)
    assert b",".join(items) == whole.items
    assert scanned == whole.scanned == 10
    assert len(items) == 5


@pytest.mark.parametrize(
    ("cost_s", "counts"), [(0.6 * SLICE_S, [2, 2, 1]), (SLICE_S / 100, [5, 0, 0])]
)
def test_answers_that_have_waited_leave_in_time_slices(world, cost_s, counts):
    for key in "bcdef":
        get(world, key)
    world.link.flush = lambda: setattr(world.environment, "time", world.environment.time + cost_s)
    world.link.unsent_bytes = 0
    for delay_s, count in zip((POLL_S, 0, 0), counts, strict=True):
        world.environment.advance(delay_s)
        assert len(world.link.take()) == count
