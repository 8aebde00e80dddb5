"""The wire protocols of AWS: JSON, REST-JSON, the query protocol, and Smithy RPC v2 CBOR.

Lives here: how a request names its operation, and how members and errors become bytes and back. Never here: HTTP,
the model of any service, or the constraints on a request's members.

    base.py          what every protocol offers
    aws_json.py      JSON 1.0 and 1.1
    rest_json.py     JSON behind methods and paths
    query.py         forms in, XML out
    rpc_v2_cbor.py   Smithy RPC v2 CBOR
    cbor.py          reads CBOR
    forms.py         reads forms
    writing.py       writes values as JSON, CBOR and XML
    shapes.py        a service model, and the limits of a body
    errors.py        the errors that protocols raise, and the query protocol's error codes
    steps.py         long work as a generator that yields every millisecond or two

A further protocol is one more subclass of `WireProtocol`. Read `base.py` first.
"""
