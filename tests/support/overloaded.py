"""Lets a router in this process refuse requests for overload, without any load."""

from datamodel.errors import OverloadError
from router.call import Call


def refuse_for_overload(monkeypatch, should_refuse) -> None:
    """Fail calls with `OverloadError` in place of their success, whenever `should_refuse(call)` holds."""
    succeed = Call.succeed

    def end(call, body):
        if should_refuse(call):
            call.fail(OverloadError())
        else:
            succeed(call, body)

    monkeypatch.setattr(Call, "succeed", end)
