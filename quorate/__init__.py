"""Quorate, an open DynamoDB that you run yourself, as seen by programs that use it.

Lives here, and may be counted on from release to release:

- `quorate.__version__`;
- `quorate.dynamodb_pb2` and `quorate.dynamodb_pb2_grpc`: the generated client of the gRPC service, made from
  `proto/dynamodb.proto`;
- `quorate.client`: a typed client with `quorate.errors` and `quorate.shapes`, and what the generated one needs;
- `quorate.testing`, and the fixtures of `quorate.pytest_plugin`: a DynamoDB for tests.

The client needs `grpcio` and `protobuf` and nothing else; importing `quorate` itself needs nothing. The cluster is
started with the `quorate` command, whose code (`launcher.py`) is not for importing. Neither are `_local/`, which
is `quorate local`, and `_client/`, which has the typed client's parts.
"""

from typing import Final

# The only place where the version is written by hand for Python; tests/packaging compares what must repeat it.
__version__: Final = "1.0.0rc3"
