"""Triggers on `quorate local`, through the AWS protocol."""
