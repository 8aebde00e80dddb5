"""Runs the first example of the page on strong tables."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.support.strong_tables import REGIONS

PAGE = Path(__file__).parents[3] / "docs/run/strong-tables.md"


def test_try_it(db, tmp_path):
    text = PAGE.read_text()
    assert f"--regions {','.join(REGIONS)}" in text
    code = re.search(r"<!-- example: try -->\n```sh\n(.*?)```", text, re.S)[1]
    for port, region in enumerate(REGIONS, 8000):
        code = code.replace(f"http://127.0.0.1:{port} ", f"{db.regions[region].endpoint} ")
    assert len(re.findall(r"--endpoint-url", code)) == sum(
        f"{each.endpoint} " in code for each in db.regions.values()
    )
    environment = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    done = subprocess.run(
        ["bash", "-euc", code], env=environment, capture_output=True, text=True, timeout=180
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Nina Simone" in done.stdout
    assert "STRONG" in done.stdout
