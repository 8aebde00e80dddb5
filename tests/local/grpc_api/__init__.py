"""What gRPC has beside AWS's operations: tokens, the pipeline, pages, watches and the Python client."""
