"""The rows of DAX. `services.dax` has the control API that changes them."""
