"""Resource policies of tables and streams: how they are stored (`rows.py`), and which are taken (`requests.py`)."""
