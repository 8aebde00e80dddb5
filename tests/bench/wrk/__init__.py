"""The scripts of wrk. `rounds` runs `load.lua`, and `access` runs `prepared.lua`."""
