"""The wire protocol of DAX, as AWS's open clients speak it. Pure.

A connection carries CBOR values without framing (`cbor`). Keys, items and expressions are byte strings with CBOR
again (`items`, `expressions`). `methods` has the requests, and `answers` the parts of answers.
"""
