"""DAX in the catalog: its `rows`, and the `requests` and rules (`control`) of its control API. Pure."""
