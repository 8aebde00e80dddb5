"""The methods of `quorate.v1.DynamoDB`, which `grpc_server.py` serves.

Every request becomes the JSON body of the AWS API and goes through `dispatch`, so gRPC and HTTP decide everything
alike. Read `execution.py` first, then `pipeline.py`, which carries many requests in one call.
"""
