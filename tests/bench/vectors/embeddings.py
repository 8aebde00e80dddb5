"""Embeds the definitions of WordNet (Princeton University) with all-MiniLM-L6-v2, for `--embeddings`.

apt install wordnet-base && pip install sentence-transformers
python tests/bench/vectors/embeddings.py /usr/share/wordnet wordnet.npy
"""

import sys
from pathlib import Path

import numpy as np


def main(folder: str, output: str) -> None:
    from sentence_transformers import SentenceTransformer

    lines = (
        line
        for path in sorted(Path(folder).glob("data.*"))
        for line in path.read_text().splitlines()
    )
    texts = list(dict.fromkeys(line.partition(" | ")[2].strip() for line in lines if " | " in line))
    np.save(output, SentenceTransformer("sentence-transformers/all-MiniLM-L6-v2").encode(texts))


if __name__ == "__main__":
    main(*sys.argv[1:])
