"""Generates `service_model.json` from the installed botocore.

python -m services.cloudwatch.api.generate
"""

from pathlib import Path

from datamodel.api.generate import children_first, condense, described, model_text
from services.cloudwatch.names import OPERATIONS, VERSION

MODEL_PATH = Path(__file__).with_name("service_model.json")


def cloudwatch_model_text() -> str:
    """Return the names of all operations, and the shapes of the supported ones."""
    source = described(f"cloudwatch/{VERSION}")
    operations = {
        name: {side: each[side] for side in ("input", "output") if side in each}
        if name in OPERATIONS
        else {}
        for name, each in source["operations"].items()
    }
    roots = [side["shape"] for each in operations.values() for side in each.values()]
    used = children_first(condense(source)["shapes"], roots)
    shapes = {name: source["shapes"][name] for name in used}
    return model_text({"operations": operations, "shapes": shapes})


if __name__ == "__main__":
    MODEL_PATH.write_text(cloudwatch_model_text(), encoding="utf-8")
