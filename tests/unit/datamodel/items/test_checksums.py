"""Earlier releases stored zlib's CRC-32. Its present library chooses its code by length and processor."""

import random
import zlib

from datamodel.items.stored_items import crc32


def test_checksums_are_zlibs_at_any_length_alignment_and_seed():
    chance = random.Random(1)
    data = memoryview(chance.randbytes(5 << 20))
    for length in [*range(2000), *(int(2 ** chance.uniform(11, 22)) for _ in range(200))]:
        piece, seed = data[chance.randrange(64) :][:length], chance.getrandbits(32)
        assert (crc32(piece), crc32(piece, seed)) == (zlib.crc32(piece), zlib.crc32(piece, seed))
