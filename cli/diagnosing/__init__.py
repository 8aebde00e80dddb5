"""The commands that find out what is wrong with a cluster.

parser.py    the flags of `quorate doctor`
doctor/      its checks
bundle/      its support bundle
reaching.py  asks all processes through an admin, or directly if no admin can
slow_requests.py  `quorate slow-requests`; `slow_requests_parser.py` has its flags
"""
