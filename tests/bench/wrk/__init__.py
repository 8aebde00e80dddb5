"""The scripts of wrk, and a server that shows the most that wrk can send."""
