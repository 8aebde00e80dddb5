"""An admin's part of `quorate usage`. Routers sum the units that they serve themselves.

keeper.py   sums the provisioned units and the bytes of each table
service.py  the call `Usage`
"""
