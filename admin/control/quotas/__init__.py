"""The quotas of `quorate quota`. `catalog/quotas/` has their rules, and routers enforce them.

sizes.py    measures the bytes of prefixes, and notes in the catalog which are full
service.py  the admin service's methods that set, remove and list quotas
"""
