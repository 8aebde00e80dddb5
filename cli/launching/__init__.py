"""The commands that start and stop something on this machine.

up.py               `quorate up`
down.py             `quorate down`
console.py          `quorate console`
function_runner.py  `quorate function-runner`
"""
