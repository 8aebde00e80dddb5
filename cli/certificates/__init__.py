"""Issues certificates for `quorate certs`. Running processes never import this, and never see an authority's key.

Read first: `directory.py`.
"""
