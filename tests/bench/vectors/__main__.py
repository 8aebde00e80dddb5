"""Vector search: recall and CPU of the structure, then searches on a storage node."""

import argparse
import os


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--vectors", type=int, default=1_000_000, help="synthetic ones; 0: none (1,000,000)"
    )
    parser.add_argument(
        "--embeddings", help="a .npy file of unit vectors, as embeddings.py makes it"
    )
    parser.add_argument(
        "--items", type=int, default=50_000, help="on the storage node; 0: none (50,000)"
    )
    parser.add_argument("--seconds", type=float, default=20)
    flags = parser.parse_args()
    os.environ |= {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"}  # read by the imports below
    import numpy as np

    from tests.bench.vectors import serving
    from tests.bench.vectors.recall import QUERIES, clustered, compare

    if count := flags.vectors:
        compare(
            "synthetic, then half from other clusters",
            clustered(count + QUERIES, 1),
            clustered(count // 2 + QUERIES, 2),
        )
    if flags.embeddings:
        real = np.random.default_rng(1).permutation(np.load(flags.embeddings))
        compare("embeddings", real)
        compare(
            "two thirds of them, then half replaced",
            *np.split(real, [len(real) * 2 // 3 - QUERIES]),
        )
    if flags.items:
        serving.measure(flags.items, flags.seconds)


if __name__ == "__main__":
    main()
