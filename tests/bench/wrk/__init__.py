"""The scripts of wrk."""
