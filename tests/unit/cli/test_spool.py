"""The temporary file in which an export's data waits."""

import tempfile

from cli.client.spool import Spool


def test_the_content_comes_back_and_never_lies_readable_on_the_disk(tmp_path, monkeypatch):
    path, parts = tmp_path / "seen", [b"a secret item\n" * count for count in (1, 0, 5000, 3)]
    monkeypatch.setattr(tempfile, "TemporaryFile", lambda: path.open("w+b"))
    spool = Spool()
    for part in parts:
        spool.append(part)
    with spool.reader() as data:
        assert data.read(5) + data.read() == b"".join(parts)
    assert len(path.read_bytes()) == len(b"".join(parts)) + 32 * len(parts)
    assert b"secret" not in path.read_bytes()
