"""Lambda's API: functions, event source mappings, and what functions have printed. Read `service.py` first."""
