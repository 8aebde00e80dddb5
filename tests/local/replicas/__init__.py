"""What requests can and cannot do to replicas, seen through the API."""
