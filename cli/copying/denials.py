"""What a resource policy forbids, and whether another one forbids it too. Pure.

Only a Deny protects: a table that lacks an Allow is open to fewer callers.
"""

import json
from typing import Any

from datamodel.policies.grammar import as_list


def lacks_denial(wanted: str, present: str) -> bool:
    """Whether a Deny of the wanted policy is not in the present one, which is empty if there is none."""
    there = _denials(present)
    return any(each not in there for each in _denials(wanted))


def denies_by_account(policy: str, account: str) -> bool:
    """Whether a Deny picks its callers by this account, so that it would miss their namesakes in another."""
    return any(
        account in json.dumps(content)
        for statement in _denials(policy)
        for element, content in statement.items()
        if element not in ("Resource", "NotResource")
    )


def _denials(policy: str) -> list[dict[str, Any]]:
    statements = as_list(json.loads(policy)["Statement"]) if policy else []
    return [
        {element: _canonical(content) for element, content in each.items() if element != "Sid"}
        for each in statements
        if each["Effect"] == "Deny"
    ]


def _canonical(content: Any) -> Any:
    """AWS reformats a policy: a list of one becomes its member, and lists lose their order."""
    if isinstance(content, dict):
        return {name: _canonical(each) for name, each in content.items()}
    return sorted(map(str, as_list(content)))
