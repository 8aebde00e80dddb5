"""A locked record is no damage, so code that takes a replica out of service has to expect both."""

import ast
import re
from pathlib import Path

import storagenode
from datamodel.items.stored_items import LockedRecord
from storagenode.replicas.failures import DAMAGE

READ_ONLY_THE_CATALOG = ["serving/recovery_service.py"]
"""The catalog has no table key."""


def test_no_handler_of_damage_catches_a_locked_record():
    assert not issubclass(LockedRecord, DAMAGE)


def test_whatever_fails_a_damaged_replica_also_expects_a_locked_record():
    root, unprepared = Path(storagenode.__file__).parent, []
    for path in sorted(root.rglob("*.py")):
        if not re.search(r"\.fail\b", source := path.read_text()):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Try):
                caught = " ".join(ast.unparse(each.type) for each in node.handlers)
                expects_lock = re.search("LockedRecord|UNREADABLE", caught)
                if re.search(r"\bCorruption|DAMAGE", caught) and not expects_lock:
                    unprepared.append(path.relative_to(root).as_posix())
    assert unprepared == READ_ONLY_THE_CATALOG
