"""The structure in memory: exact answers, recall, and hostile vectors."""

import numpy as np
import pytest

from datamodel.items.vectors import VectorSpec
from storagenode.replicas.reads.vectors import distances, inverted_file
from storagenode.replicas.reads.vectors.inverted_file import InvertedFile
from tests.support.vectors import FUNCTIONS, is_exact

each_function = pytest.mark.parametrize("function", FUNCTIONS)


@pytest.fixture
def small_lists(monkeypatch):
    for name, value in {
        "EXACT_MAX": 200,
        "LIST_MAX": 50,
        "LIST_MIN": 4,
        "COMPARED_PER_ROOT": 8,
    }.items():
        monkeypatch.setattr(inverted_file, name, value)


class Modelled:
    """A file beside a dictionary. A vector's tag is its number modulo 100."""

    def __init__(self, function, dimensions):
        self.function, self.vectors, self.read_count = function, {}, 0
        self.file = InvertedFile(VectorSpec("v", dimensions, function, (("f", "N"),)))

    def put(self, ids, vectors):
        keys, vectors = [b"%07d" % each for each in ids], np.asarray(vectors, np.float32)
        self.file.put(keys, vectors, np.array(ids)[:, None] % 100)
        self.vectors.update(zip(keys, vectors.tolist(), strict=True))

    def read(self, keys):
        self.read_count += len(keys)
        return np.array([self.vectors[key] for key in keys], np.float32)

    def settle(self):
        assert not all(self.file.improve() for _ in range(len(self.file))), "upkeep does not end"

    def is_exact(self, query, tag=None, compared_min=0):
        query = np.asarray(query, np.float32)
        found, self.compared = self.file.search(
            query, 10, {} if tag is None else {0: tag}, self.read, compared_min
        )
        assert found == sorted(found)
        sign = -1 if self.function == "DOT_PRODUCT" else 1
        passing = {key: each for key, each in self.vectors.items() if tag in (None, int(key) % 100)}
        return is_exact(
            [(key, sign * value) for value, key in found],
            self.function,
            query.tolist(),
            passing,
            10,
        )


@each_function
@pytest.mark.parametrize(("offset", "scale"), [(0, 1), (1e6, 1), (0, 3e38), (0, 1e-42)])
def test_no_vector_is_lost_to_upkeep_or_to_rounding(small_lists, function, offset, scale):
    rng, one = np.random.default_rng(1), Modelled(function, 6)
    for _ in range(25):
        one.put(rng.choice(800, 60, replace=False), offset + scale * rng.uniform(-1, 1, (60, 6)))
        for key in (b"%07d" % each for each in rng.choice(800, 30)):
            one.file.remove(key)
            one.vectors.pop(key, None)
        for _ in range(rng.integers(12)):
            one.file.improve()
        assert one.is_exact(offset + scale * rng.uniform(-1, 1, 6), compared_min=1000)
        assert one.compared == len(one.vectors)
    one.settle()
    assert len(one.file.list_sizes()) > 5


@each_function
@pytest.mark.parametrize(("offset", "scale"), [(0, 1), (1e3, 1), (0, 3e38), (0, 1e-42)])
def test_a_byte_for_each_coordinate_changes_no_answer(function, offset, scale):
    rng, one = np.random.default_rng(1), Modelled(function, 64)
    vectors = offset + scale * rng.uniform(-0.9, 0.9, (150, 64))
    # These are too close to one another for their codes to give their order.
    vectors[:40] = vectors[0] + scale * rng.uniform(-0.003, 0.003, (40, 64))
    one.put(range(150), vectors)
    assert one.is_exact(vectors[0])
    assert one.is_exact(vectors[-1])


@pytest.mark.parametrize("function", ["COSINE", "EUCLIDEAN"])
def test_embeddings_take_little_memory_and_few_are_read_although_they_share_an_offset(function):
    vectors = np.random.default_rng(1).normal(size=(501, 384))
    vectors[:, 0] += 300
    one = Modelled(function, 384)
    one.put(range(500), vectors[1:])
    assert one.file.size_bytes() < 500 * 600
    assert one.is_exact(vectors[0])
    assert one.read_count < 60


@pytest.mark.parametrize("converted", [1, 7 * 64, 1_000_000])
def test_codes_are_multiplied_in_pieces_of_any_size(monkeypatch, converted):
    monkeypatch.setattr(distances, "CONVERTED_AT_ONCE", converted)
    vectors, one = np.random.default_rng(1).normal(size=(1501, 64)), Modelled("COSINE", 64)
    one.put(range(1500), vectors[1:])
    assert one.is_exact(vectors[0])
    assert one.is_exact(vectors[0], tag=7)
    assert one.read_count < 60


def test_a_part_has_the_vectors_between_its_keys_and_stays_sorted(small_lists):
    one = Modelled("EUCLIDEAN", 4)
    one.put(range(1000), np.random.default_rng(1).normal(size=(1000, 4)))
    one.settle()
    one.file = one.file.part(b"0000300", b"0000700")
    one.vectors = {key: each for key, each in one.vectors.items() if 300 <= int(key) < 700}
    assert one.file.is_sorted
    one.settle()
    assert one.is_exact([0] * 4, compared_min=1000)
    assert one.compared == 400


@each_function
def test_a_search_reads_only_some_lists_and_a_narrow_filter_finds_all_after_the_data_drifts(
    small_lists, function
):
    rng, one = np.random.default_rng(2), Modelled(function, 12)
    for ids in (range(4000), range(0, 4000, 2)):
        centres = 3 * rng.normal(size=(40, 12))
        one.put(ids, rng.choice(centres, len(ids)) + rng.normal(size=(len(ids), 12)))
        one.settle()
        assert sum(one.is_exact(each + rng.normal(size=12)) for each in centres[:10]) >= 9
        assert one.compared < 700
        assert one.is_exact(centres[0], tag=7)


@each_function
def test_equal_vectors_are_split_into_short_lists_and_removing_them_frees_memory(
    small_lists, function
):
    one = Modelled(function, 2)
    one.put(range(5000), [[1, 2] if n % 500 else [n, -1] for n in range(5000)])
    one.settle()
    assert max(one.file.list_sizes()) <= 50
    assert one.is_exact([-1, 2])
    full = one.file.size_bytes()
    for key in one.vectors:
        one.file.remove(key)
    assert one.file.size_bytes() < full / 50
    assert one.file.search(np.ones(2, np.float32), 1, {}, one.read) == ([], 0)


def test_a_million_equal_vectors():
    one = Modelled("COSINE", 2)
    one.put(range(1_000_000), np.ones((1_000_000, 2)))
    one.settle()
    assert max(one.file.list_sizes()) <= inverted_file.LIST_MAX
    found, compared = one.file.search(np.ones(2, np.float32), 10, {}, one.read)
    assert [distance for distance, _ in found] == [0] * 10
    assert compared < 53_000
