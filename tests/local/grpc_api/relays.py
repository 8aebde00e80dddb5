"""A gRPC proxy that notes what passes, and can hold answers back while its connections go on answering pings."""

import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc

from proto.dynamodb_pb2 import PipelineRequest, WatchRequest
from quorate.client import CHANNEL_OPTIONS


class Relay(grpc.GenericRpcHandler):
    """Passes every call to one server.

    Attributes:
        calls: The method and the client's socket of each call so far.
        open_calls: Those that have not ended.
        operations: The names of the requests in pipelines.
        answering: Clear it to hold all answers back. Requests are still executed.
        knows_heartbeats: Whether a watch's wish for heartbeats is passed on.
    """

    def __init__(self, target):
        self.calls, self.open_calls, self.operations = [], set(), []
        self.answering, self.knows_heartbeats = threading.Event(), True
        self.answering.set()
        self._channel = grpc.insecure_channel(target, CHANNEL_OPTIONS)
        self._threads = ThreadPoolExecutor(200)
        options = [("grpc.http2.max_ping_strikes", 0), ("grpc.so_reuseport", 0)]
        self._server = grpc.server(self._threads, [self], options=options)
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def close(self):
        self.answering.set()
        self._server.stop(None).wait()
        self._threads.shutdown()
        self._channel.close()

    def lead_to(self, target):
        """Break the calls off, and pass later ones to another server."""
        former, self._channel = self._channel, grpc.insecure_channel(target, CHANNEL_OPTIONS)
        former.close()

    def peers(self, method):
        """Return the client's socket for each call of a method."""
        return [peer for name, peer in self.calls if name == method]

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(partial(self._pass, details.method))

    def _requests(self, method, requests):
        try:
            for data in requests:
                if method == "Pipeline":
                    self.operations += [c.operation for c in PipelineRequest.FromString(data).calls]
                if method == "Watch" and not self.knows_heartbeats:
                    request = WatchRequest.FromString(data)
                    request.ClearField("heartbeat_ms")
                    yield request.SerializeToString()
                else:
                    yield data
        except grpc.RpcError:  # the client has cancelled
            return

    def _pass(self, path, requests, context):
        method = path.rpartition("/")[2]
        self.calls.append((method, context.peer()))
        call = self._channel.stream_stream(path)(
            self._requests(method, requests), metadata=context.invocation_metadata()
        )
        self.open_calls.add(call)
        call.add_done_callback(self.open_calls.discard)
        if not context.add_callback(call.cancel):
            call.cancel()
        try:
            for answer in call:
                self.answering.wait()
                yield answer
        except grpc.RpcError as error:
            context.set_trailing_metadata(error.trailing_metadata())
            context.abort(error.code(), error.details())
