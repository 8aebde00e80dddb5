"""The awkward source's operations on settings. As at AWS, each refuses for a while after a change."""

import json
import math
import re

from datamodel import errors
from datamodel.policies.grammar import as_list


def _age_s(service, table, setting):
    return service.clock.now_s() - table.changed_at.get(setting, -math.inf)


def _cool_down(service, table, setting):
    if _age_s(service, table, setting) < service.quirks.cooldown_s:
        raise errors.ThrottlingError(
            f"{setting} for table {table.name} modified within the previous 15000 milliseconds."
        )
    table.changed_at[setting] = service.clock.now_s()


def protect(service, table, is_protected):
    _cool_down(service, table, "Deletion protection setting")
    table.is_protected = is_protected


def _tag(service, request):
    table = service.table(request["ResourceArn"])
    if _age_s(service, table, "Tags") < service.quirks.tags_lock_s:
        raise errors.LimitExceededError(
            f"Subscriber limit exceeded: Table tags are being updated: {table.name}"
        )
    table.changed_at["Tags"] = service.clock.now_s()
    table.tags |= {each["Key"]: each["Value"] for each in request["Tags"]}
    return {}


def _describe_backups(service, request):
    days = service.table(request["TableName"]).recovery_days
    recovery = {"PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": days}
    recovery = recovery if days else {"PointInTimeRecoveryStatus": "DISABLED"}
    return {"ContinuousBackupsDescription": {"PointInTimeRecoveryDescription": recovery}}


def _update_backups(service, request):
    table, wish = service.table(request["TableName"]), request["PointInTimeRecoverySpecification"]
    if service.clock.now_s() < table.active_at + service.quirks.backups_s:
        raise errors.ContinuousBackupsUnavailableError(
            f"Backups are being enabled for the table: {table.name}. Please retry later"
        )
    table.recovery_days = wish.get("RecoveryPeriodInDays", 35) * wish["PointInTimeRecoveryEnabled"]
    return _describe_backups(service, request)


def _is_pending(service, table):
    return _age_s(service, table, "Resource-based policy") < service.quirks.policy_pending_s


def _get_policy(service, request):
    policy = ""
    if "/stream/" not in request["ResourceArn"]:
        table = service.table(request["ResourceArn"])
        policy = table.earlier_policy if _is_pending(service, table) else table.policy
    if not policy:
        raise errors.PolicyNotFoundError("Resource-based policy not found")
    return {"Policy": policy}


def _put_policy(service, request):
    table = service.table(request["ResourceArn"])
    if _is_pending(service, table):
        raise errors.ResourceInUseError(
            "Attempt to change a resource which is still in use:"
            f" Table is pending previous resource-based policy update: {table.name}"
        )
    _cool_down(service, table, "Resource-based policy")
    table.earlier_policy, table.policy = table.policy, reformatted(request["Policy"])
    return {}


def reformatted(policy):
    """A policy as AWS shows it (DDB-TABLE-351 to 355)."""

    def single(values):
        return values[0] if len(values) == 1 else values

    document = {"Version": "2008-10-17"} | json.loads(policy)
    document["Statement"] = as_list(document["Statement"])
    for statement in document["Statement"]:
        statement["Effect"] = statement["Effect"].title()
        for name in {"Action", "NotAction", "Resource", "NotResource"} & set(statement):
            statement[name] = single(as_list(statement[name]))
        if isinstance(principal := statement.get("Principal"), dict) and "AWS" in principal:
            names = as_list(principal["AWS"])
            arns = (re.sub(r"^\d{12}$", r"arn:aws:iam::\g<0>:root", name) for name in names)
            principal["AWS"] = single(list(dict.fromkeys(arns)))
    return json.dumps(document, separators=(",", ":"))


OPERATIONS = {
    "TagResource": _tag,
    "DescribeContinuousBackups": _describe_backups,
    "UpdateContinuousBackups": _update_backups,
    "GetResourcePolicy": _get_policy,
    "PutResourcePolicy": _put_policy,
}
