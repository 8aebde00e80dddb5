"""Full exports of the awkward source's tables, in the shape of AWS's."""

import base64
import gzip
import hashlib
import json
from datetime import UTC, datetime

FILES = 3


def write_export(table, items, at, folder):
    """Write `items` as the table's export of the time `at`, and return the folder as text.

    AWS may leave out what was written in the minute before that time, so a test may pass items of a little earlier.
    """
    name = f"{int(at * 1000):014d}-0badcafe"
    root = folder / "AWSDynamoDB" / name
    (root / "data").mkdir(parents=True)
    listed = []
    for number in range(FILES):
        lines = [f"{json.dumps({'Item': item})}\n" for item in items[number::FILES]]
        data = gzip.compress("".join(lines).encode())
        (root / f"data/{number}.json.gz").write_bytes(data)
        file = {
            "itemCount": len(lines),
            "md5Checksum": base64.b64encode(hashlib.md5(data).digest()).decode(),
            "dataFileS3Key": f"AWSDynamoDB/{name}/data/{number}.json.gz",
        }
        listed.append(f"{json.dumps(file)}\n")
    summary = {
        "tableArn": table.arn,
        "tableId": table.id,
        "exportTime": datetime.fromtimestamp(at, UTC).isoformat(),
        "itemCount": len(items),
        "outputFormat": "DYNAMODB_JSON",
    }
    (root / "manifest-files.json").write_text("".join(listed))
    (root / "manifest-summary.json").write_text(json.dumps(summary))
    return str(folder)
