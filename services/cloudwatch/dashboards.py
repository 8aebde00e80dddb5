"""The rules of a dashboard's name and body.

The service checks bodies against a large schema. Quorate draws no dashboard, so it checks only their frame: a
list of widgets, each with a type, a place and properties. Everything else is kept as it came.
"""

import json
import re
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import msgspec

from services.cloudwatch.errors import InvalidDashboard, InvalidParameterValue, MissingParameter

NAME_LENGTH_MAX: Final = 255
BODY_BYTES_MAX: Final = 1 << 20
WIDGETS_MAX: Final = 500
FAULTS_MAX: Final = 100
"""Maximum faults that one refusal lists."""

_PLACE: Final = {"x": (0, 23), "y": (0, 2**31), "width": (1, 24), "height": (1, 1000)}


def check_name(name: str) -> None:
    """Raise `CloudWatchError` unless a dashboard can have this name."""
    if not name:
        raise MissingParameter("The parameter DashboardName is required.")
    if len(name) > NAME_LENGTH_MAX:
        raise InvalidParameterValue(
            f"The parameter DashboardName must be shorter than {NAME_LENGTH_MAX + 1} characters."
        )
    if not re.fullmatch(r"[A-Za-z0-9_-]+", name):
        raise InvalidParameterValue(
            "The value for field DashboardName contains invalid characters. "
            "It can only contain alphanumerics, dash (-) and underscore (_).\n"
        )


def check_body(body: bytes) -> None:
    """Raise `InvalidDashboard` unless this is the body of a dashboard."""
    if len(body) > BODY_BYTES_MAX:
        raise InvalidDashboard(f"The field DashboardBody must not exceed {BODY_BYTES_MAX} bytes")
    try:
        document = msgspec.json.decode(body, type=dict)
    except (ValueError, RecursionError):
        raise InvalidDashboard("The field DashboardBody must be a valid JSON object") from None
    faults = [
        {"dataPath": path, "message": message}
        for path, message in islice(_faults(document), FAULTS_MAX)
    ]
    if faults:
        raise InvalidDashboard(
            f"The dashboard body is invalid, there are {len(faults)} validation errors:\n"
            + json.dumps(faults, indent=2)
        )


def _faults(document: dict[str, Any]) -> Iterator[tuple[str, str]]:
    widgets = document.get("widgets")
    if "widgets" not in document:
        yield "", "Should have required property 'widgets'"
    elif not isinstance(widgets, list):
        yield "/widgets", "Should be array"
    elif len(widgets) > WIDGETS_MAX:
        yield "/widgets", f"Should NOT have more than {WIDGETS_MAX} items"
    else:
        for number, widget in enumerate(widgets):
            for path, message in _widget_faults(widget):
                yield f"/widgets/{number}{path}", message


def _widget_faults(widget: Any) -> Iterator[tuple[str, str]]:
    if not isinstance(widget, dict):
        yield "", "Should be object"
        return
    if "properties" not in widget:
        yield "", "Should have required property 'properties'"
    elif not isinstance(widget["properties"], dict):
        yield "/properties", "Should be object"
    if not isinstance(widget.get("type", ""), str):
        yield "/type", "Should be string"
    for name, (least, most) in _PLACE.items():
        value = widget.get(name, least)
        if type(value) not in (int, float) or value % 1:
            yield f"/{name}", "Should be integer"
        elif not least <= value <= most:
            yield f"/{name}", f"Should be >= {least}" if value < least else f"Should be <= {most}"
