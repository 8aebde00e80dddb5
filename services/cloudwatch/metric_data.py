"""The rules of PutMetricData: from a request's members to the values that are kept."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from datamodel.protocols.steps import StepCounter, Steps
from services.cloudwatch.errors import (
    InvalidParameterCombination,
    InvalidParameterValue,
    MissingParameter,
)
from services.metrics.series import DAY_S, HOUR_S, NO_UNIT, Series, minute_of
from services.metrics.summaries import Summary

DATA_MAX: Final = 1000
"""Maximum metrics in one request, with and without an entity."""
PAST_S_MAX: Final = 14 * DAY_S
FUTURE_S_MAX: Final = 2 * HOUR_S
MAGNITUDE_MAX: Final = 2.0**360
RESERVED_NAMESPACES: Final = ("AWS/", "Quorate/")
"""The namespaces that only the cluster may write. Case does not count."""

_FORMS: Final = ("Value", "Values", "StatisticValues")


class Datum(NamedTuple):
    """Values of a series. `time_s` is the first Unix second of their minute, or their second in high resolution."""

    series: Series
    unit: str
    time_s: int
    summary: Summary


def series_named(metric: Mapping[str, Any]) -> Series:
    """Return the series that the members Namespace, MetricName and Dimensions name."""
    pairs = sorted((each["Name"], each["Value"]) for each in metric.get("Dimensions", ()))
    return Series(metric.get("Namespace", ""), metric.get("MetricName", ""), tuple(pairs))


def metric_members(series: Series) -> dict[str, Any]:
    """Return the `Metric` structure of a series."""
    return {
        "Namespace": series.namespace,
        "MetricName": series.name,
        "Dimensions": [{"Name": name, "Value": value} for name, value in series.dimensions],
    }


def read_data(request: Mapping[str, Any], now_s: float) -> Steps[list[Datum]]:
    """Return the values of a PutMetricData request. Entities are not kept, their metrics are.

    Raises:
        CloudWatchError: Something in the request is refused, and so all of it is.
    """
    namespace = request["Namespace"]
    _check_text("Namespace", namespace)
    for reserved in RESERVED_NAMESPACES:
        if namespace.lower().startswith(reserved.lower()):
            raise InvalidParameterValue(f"The value {reserved} for parameter Namespace is invalid.")
    if request.get("EntityMetricData") and "StrictEntityValidation" not in request:
        raise MissingParameter("The parameter StrictEntityValidation is required.")
    given = list(_given(request))
    if not given:
        raise MissingParameter("At least one MetricDatum object must be present in the request.")
    if len(given) > DATA_MAX:
        raise InvalidParameterValue(
            f"The collection MetricData must not have a size greater than {DATA_MAX}."
        )
    data, step_counter = [], StepCounter()
    for path, members in given:
        series = _series(path, namespace, members)
        time_s, summary = _time(path, members, now_s), _summary(path, members)
        if summary is not None:
            data.append(Datum(series, members.get("Unit", NO_UNIT), time_s, summary))
        if step_counter.is_due(5 + len(series.dimensions) + len(members.get("Values", ()))):
            yield
    return data


def _given(request: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    holders = [("", request)]
    for number, each in enumerate(request.get("EntityMetricData", ()), 1):
        holders.append((f"EntityMetricData.member.{number}.", each))
    for prefix, holder in holders:
        for number, members in enumerate(holder.get("MetricData", ()), 1):
            yield f"{prefix}MetricData.member.{number}", members


def _check_text(parameter: str, text: str) -> None:
    if not text.isascii():
        raise InvalidParameterValue(f"The parameter {parameter} contains non-ASCII characters.")
    if not text.isprintable():
        raise InvalidParameterValue(
            f"The parameter {parameter} must not contain ASCII control characters."
        )
    if text.isspace():
        raise MissingParameter(f"The parameter {parameter} is required.")


def _series(path: str, namespace: str, members: Mapping[str, Any]) -> Series:
    _check_text(f"{path}.MetricName", members["MetricName"])
    dimensions = members.get("Dimensions", ())
    for number, dimension in enumerate(dimensions, 1):
        for part in ("Name", "Value"):
            _check_text(f"{path}.Dimensions.member.{number}.{part}", dimension[part])
    if len({dimension["Name"] for dimension in dimensions}) < len(dimensions):
        raise InvalidParameterValue(f"The collection {path}.Dimensions must not repeat a name.")
    return series_named(members)._replace(namespace=namespace)


def _time(path: str, members: Mapping[str, Any], now_s: float) -> int:
    resolution_s, time_s = members.get("StorageResolution", 60), members.get("Timestamp", now_s)
    if resolution_s not in (1, 60):
        raise InvalidParameterValue(
            f"The parameter {path}.StorageResolution must be a value in the set [ 1, 60 ]."
        )
    if time_s < now_s - PAST_S_MAX:
        raise InvalidParameterValue(
            f"The parameter {path}.Timestamp must specify a time within the past two weeks."
        )
    if time_s > now_s + FUTURE_S_MAX:
        raise InvalidParameterValue(
            f"The parameter {path}.Timestamp must specify a time no more than two hours in the future."
        )
    return int(time_s) if resolution_s == 1 else minute_of(time_s)


def _summary(path: str, members: Mapping[str, Any]) -> Summary | None:
    """Return the summary of a datum's values; None if every value has the count 0."""
    forms = [form for form in _FORMS if members.get(form, []) != []]
    if len(forms) > 1:
        raise InvalidParameterCombination(
            f"The parameters {path}.{forms[0]} and {path}.{forms[1]} "
            "are mutually exclusive and you have specified both."
        )
    values, counts = members.get("Values", []), members.get("Counts")
    if counts and len(counts) != len(values):
        raise InvalidParameterValue(
            f"The parameters {path}.Values and {path}.Counts must be of the same size."
        )
    if not forms:
        raise InvalidParameterCombination("At least one of the parameters must be specified.")
    if "StatisticValues" in members:
        return _of_statistic_set(f"{path}.StatisticValues", members["StatisticValues"])
    if "Value" in members:
        return Summary.of([_number(f"{path}.Value", members["Value"])])
    _check_numbers(f"{path}.Values", values, -MAGNITUDE_MAX)
    if not counts:
        return Summary.of(values)
    _check_numbers(f"{path}.Counts", counts, 0)
    occurring = [value for value, count in zip(values, counts, strict=True) if count]
    return Summary.of(occurring, list(filter(None, counts))) if occurring else None


def _of_statistic_set(path: str, members: Mapping[str, float]) -> Summary:
    count, total, minimum, maximum = (
        _number(f"{path}.{name}", members[name])
        for name in ("SampleCount", "Sum", "Minimum", "Maximum")
    )
    if count <= 0:
        raise InvalidParameterValue(f"The parameter {path}.SampleCount must be greater than 0.")
    if maximum < minimum:
        raise InvalidParameterValue(
            f"The parameter {path}.Maximum must be greater than {path}.Minimum."
        )
    return Summary(count, total, minimum, maximum)


def _check_numbers(path: str, values: Sequence[float], least: float) -> None:
    for number, value in enumerate(values, 1):
        if not least <= value <= MAGNITUDE_MAX:
            raise _invalid_number(f"{path}.member.{number}", value)


def _number(parameter: str, value: float) -> float:
    if not abs(value) <= MAGNITUDE_MAX:
        raise _invalid_number(parameter, value)
    return value


def _invalid_number(parameter: str, value: float) -> InvalidParameterValue:
    shown = repr(value).replace("nan", "NaN").replace("inf", "Infinity")
    return InvalidParameterValue(f"The value {shown} for parameter {parameter} is invalid.")
