"""The shapes of CloudWatch's requests and answers, as the service enforces them."""

import importlib.resources
import json
from collections.abc import Mapping
from typing import Any, Final

from datamodel.protocols.shapes import Model, Shape

_MODEL: Final = json.loads(
    importlib.resources.files(__package__).joinpath("service_model.json").read_bytes()
)
# Where recordings of the service, or its documentation, differ from its model.
_CORRECTIONS: Final[dict[str, dict[str, Any]]] = {
    "Counts": {"max": 150},
    "DashboardNames": {"max": 100},
    "DimensionFilters": {"max": 30},
    "EntityMetricDataList": {"max": 2},
    "MetricData": {"max": 1000},
    "MetricDataQueries": {"max": 500},
    "Namespace": {"pattern": None},
    "StateValue": {"enum": ["INSUFFICIENT_DATA", "ALARM", "OK"]},
    "StorageResolution": {"min": None},
    "Values": {"max": 150},
}

SHAPES: Final[Mapping[str, Shape]] = {
    name: {
        key: value
        for key, value in (shape | _CORRECTIONS.get(name, {})).items()
        if value is not None
    }
    for name, shape in _MODEL["shapes"].items()
}
SIDES: Final[Mapping[str, Mapping[str, str]]] = _MODEL["operations"]
"""Every operation of the service, by name. A supported one names its `input` shape, and perhaps an `output`."""
MODEL: Final = Model(SHAPES, SIDES)
