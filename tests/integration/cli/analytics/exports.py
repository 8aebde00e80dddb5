"""Writes exports as a cluster does, without one."""

import gzip
import hashlib
from base64 import b64encode
from pathlib import Path

from datamodel.files.export_layout import DataFile, ExportLayout
from datamodel.files.export_lines import ExportLines
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import KeySchema


def item(key, **attributes):
    """Return an item whose texts are strings, whose integers are numbers, and whose other values are typed."""
    typed = {
        name: value
        if isinstance(value, dict)
        else {"S" if isinstance(value, str) else "N": str(value)}
        for name, value in attributes.items()
    }
    return {"pk": {"S": str(key)}, **typed}


def write_export(
    bucket: Path, records, *, table="things", hour=10, since=None, is_ion=False, **of_summary
) -> Path:
    """Write items, or with `since` pairs of an old and a new image, in two files. Returns the export's folder."""
    name = f"0{hour}-{table}"
    layout = ExportLayout("", name, is_ion, since is not None)
    writer = ExportLines(KeySchema("pk", "S"), is_ion)
    if since is None:
        lines = [writer.of_item(encode_item(each)) for each in records]
        times = {"exportTime": _time(hour)}
    else:
        lines = [writer.of_change(*(x and encode_item(x) for x in pair), 1) for pair in records]
        times = {"exportFromTime": _time(since), "exportToTime": _time(hour)}
    objects, files = [], []
    for number, part in enumerate((lines[::2], lines[1::2])):
        data = gzip.compress(b"".join(part), 1)
        objects.append((layout.data_key(number), data))
        files.append(DataFile(len(part), b64encode(hashlib.md5(data).digest()).decode(), ""))
    summary = {
        "tableArn": f"arn:aws:dynamodb:us-east-1:000000000000:table/{table}",
        "tableId": f"id-of-{table}",
        "itemCount": len(lines),
        "outputFormat": "ION" if is_ion else "DYNAMODB_JSON",
    }
    for key, data in objects + layout.manifests(files, summary | times | of_summary):
        (bucket / key).parent.mkdir(parents=True, exist_ok=True)
        (bucket / key).write_bytes(data)
    return bucket / layout.key("")


def _time(hour):
    return f"2026-12-24T{hour:02d}:00:00.000Z"
