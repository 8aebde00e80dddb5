"""Clients that others wrote, as their users run them, unchanged, against a cluster: `make clients`.

Each client has one file that does with it what its documentation teaches (tables with indexes, streams, time to
live, models, entities, pages of a browser) and compares what comes back, value by value. `__main__.py` starts a
cluster, runs them all and says what held. Those in Python run in `make test-slow` too, but for the slowest
(`test_python_clients.py`); those in `javascript/` need node and npm, and are installed into a folder of the
environment; `terraform/` needs Terraform and its AWS provider.

What does not belong here: what the service answers to a single request (`tests/conformance/`), and clients of our
own. Read `checks.py` first.
A client that fails has found a bug of the cluster: nothing here is bent around one.
"""
