"""What the clients of one region have asked to write, whether they got an answer or not."""

from collections import Counter
from typing import Any

Item = dict[str, Any]


class Asked:
    """Every put and update sets the attribute `v` to a number of its own. Each may take effect once."""

    def __init__(self) -> None:
        self._writes: dict[str, dict[str, Any]] = {}
        self._deletions: Counter[str] = Counter()

    def note(self, operation: str, members: dict[str, Any]) -> None:
        """Record a request, or an action of one, before it is sent."""
        match operation:
            case "PutItem" | "Put" | "PutRequest":
                self._writes[members["Item"]["v"]["N"]] = members
            case "UpdateItem" | "Update":
                self._writes[members["ExpressionAttributeValues"][":v"]["N"]] = members
            case "DeleteItem" | "Delete":
                self._deletions[members["Key"]["sk"]["S"]] += 1
            case _:
                [actions] = members.get("RequestItems", members).values()
                for action in actions:
                    self.note(*next(iter(action.items())))

    def spend(self, before: Item | None, after: Item | None) -> bool:
        """Use up the request that makes this change of an item. Return False if there is none."""
        if after is None:
            name = "" if before is None else before["sk"]["S"]
            self._deletions[name] -= 1
            return self._deletions[name] >= 0
        members = self._writes.pop(after["v"]["N"], None)
        if members is None:
            return False
        if "Item" in members:
            holds = "attribute_exists(pk)" if before else "attribute_not_exists(pk)"
            return after == members["Item"] and members.get("ConditionExpression", holds) == holds
        values = {name[1:]: value for name, value in members["ExpressionAttributeValues"].items()}
        expected = (before or {}) | members["Key"] | values
        expected.pop(members["UpdateExpression"].partition(" REMOVE ")[2], None)
        return after == expected
