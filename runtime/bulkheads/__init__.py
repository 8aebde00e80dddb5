"""Keeps what lies outside the cluster from stopping a process: each thing gets bounded threads and a bounded queue.

Read `threads.py` first. `resolver.py` looks host names up in such threads, and `log_queue.py` writes the log.
`reloading.py` reads certificates and keys again for callers that cannot await.
"""
