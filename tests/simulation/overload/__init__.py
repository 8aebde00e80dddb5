"""A cluster that gets more requests than it can serve.

`play.py` has the plots, `costs.py` the time that work takes, `requests.py` what is asked, `clients.py` who asks,
`checks.py` what must hold, and `mutations.py` the planted bugs. `test_later_work.py` has scenes with
indexes and streams.
"""
