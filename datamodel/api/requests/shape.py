"""The base of all request types."""

import msgspec


class Shape(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """A structure of the service model; members that may be absent are None by default."""
