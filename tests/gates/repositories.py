"""Edits of the repository that is the working directory."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def commit():
    who = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    subprocess.check_call(["git", "add", "."])
    subprocess.check_call(["git", *who, "commit", "-qm.", "--allow-empty", "--no-gpg-sign"])
    return subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], text=True).strip()


def write(name, text="changed"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)
    if text.startswith("#!"):
        Path(name).chmod(0o755)
