"""What generated code builds on: the base of all errors, and an operation as a method."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any, Generic, ParamSpec, Self, TypeVar, overload

_Members = ParamSpec("_Members")
_Answer = TypeVar("_Answer")


class Error(Exception):
    """The base of all errors of the client.

    Attributes:
        unconfirmed: From a batch writer, the writes that it has given up, each as `{"PutRequest": {"Item": ...}}`
            or `{"DeleteRequest": {"Key": ...}}` with plain values.
    """

    unconfirmed: Sequence[Mapping[str, Any]] = ()


class NotExecuted(Error):
    """No router has answered in time, and the request has changed nothing."""


class OutcomeUnknown(Error):
    """A write may or may not take effect, and repeating it is not safe. Read to find out."""


class ServiceError(Error):
    """One of DynamoDB's errors. Each has a subclass of the same name.

    Attributes:
        code: The name, such as `ConditionalCheckFailedException`.
        message: DynamoDB's text.
        request_id: Names the request in the router's logs.
        members: What else it tells, with plain values: `Item`, `CancellationReasons` or `ThrottlingReasons`.
    """

    def __init__(
        self,
        code: str,
        message: str,
        request_id: str = "",
        members: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code, self.message, self.request_id = code, message, request_id
        self.members = members or {}

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" if self.message else self.code


class Blocking:
    """Marks a client whose operations return their answers."""


class Awaiting:
    """Marks a client whose operations return coroutines."""


class Operation(Generic[_Members, _Answer]):
    """A method of both clients. Type checkers take its keywords from the `TypedDict` of its request."""

    def __init__(
        self, name: str, _request: Callable[_Members, object], _answer: Callable[..., _Answer]
    ) -> None:
        self._name = name

    @overload
    def __get__(self, client: None, owner: object) -> Self: ...
    @overload
    def __get__(self, client: Blocking, owner: object) -> Callable[_Members, _Answer]: ...
    @overload
    def __get__(
        self, client: Awaiting, owner: object
    ) -> Callable[_Members, Coroutine[None, None, _Answer]]: ...
    def __get__(self, client: Any, owner: object) -> Any:
        return self if client is None else partial(client.call, self._name)
