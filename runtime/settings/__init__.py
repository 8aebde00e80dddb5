"""How a setting is declared and parsed, and the settings themselves, by feature.

`setting.py` defines a setting, and `flags.py` reads it from flags and variables, with the units of `units.py`.
`runtime.process.all_settings` lists the settings of all processes. `protections.py` refuses combinations that
would leave a protection out. Read `setting.py` first.
"""
