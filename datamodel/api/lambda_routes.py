"""The routes of Lambda's API that are served. A test compares them with the service model."""

import re
from typing import Final

from datamodel.protocols.rest_json import RestJson, Route

ANY_PATH: Final = re.compile(rb"/20\d\d-\d\d-\d\d/")
"""How every path of Lambda begins, served or not."""

_FUNCTION: Final = "/2015-03-31/functions/{FunctionName}"
_MAPPINGS: Final = "/2015-03-31/event-source-mappings"
_CONCURRENCY: Final = "functions/{FunctionName}/concurrency"

PROTOCOL: Final = RestJson(
    {
        "CreateFunction": Route("POST /2015-03-31/functions", 201),
        "ListFunctions": Route("GET /2015-03-31/functions"),
        "GetFunction": Route(f"GET {_FUNCTION}"),
        "DeleteFunction": Route(f"DELETE {_FUNCTION}", 204),
        "GetFunctionConfiguration": Route(f"GET {_FUNCTION}/configuration"),
        "UpdateFunctionConfiguration": Route(f"PUT {_FUNCTION}/configuration"),
        "UpdateFunctionCode": Route(f"PUT {_FUNCTION}/code"),
        "Invoke": Route(f"POST {_FUNCTION}/invocations"),
        "ListVersionsByFunction": Route(f"GET {_FUNCTION}/versions"),
        "GetFunctionCodeSigningConfig": Route(
            "GET /2020-06-30/functions/{FunctionName}/code-signing-config"
        ),
        "PutFunctionConcurrency": Route(f"PUT /2017-10-31/{_CONCURRENCY}"),
        "GetFunctionConcurrency": Route(f"GET /2019-09-30/{_CONCURRENCY}"),
        "DeleteFunctionConcurrency": Route(f"DELETE /2017-10-31/{_CONCURRENCY}", 204),
        "CreateEventSourceMapping": Route(f"POST {_MAPPINGS}", 202),
        "ListEventSourceMappings": Route(f"GET {_MAPPINGS}"),
        "GetEventSourceMapping": Route(f"GET {_MAPPINGS}/{{UUID}}"),
        "UpdateEventSourceMapping": Route(f"PUT {_MAPPINGS}/{{UUID}}", 202),
        "DeleteEventSourceMapping": Route(f"DELETE {_MAPPINGS}/{{UUID}}", 202),
        "ListTags": Route("GET /2017-03-31/tags/{Resource}"),
        "TagResource": Route("POST /2017-03-31/tags/{Resource}", 204),
        "UntagResource": Route("DELETE /2017-03-31/tags/{Resource}", 204),
    }
)
