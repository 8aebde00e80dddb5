"""Auto scaling: the acting admin measures consumption, and changes provisioned units.

`consumption` averages consumption by minute, and `scaler` is the reconciler over all scalable targets. The
decisions and their texts are in `services.scaling`, and the API is in `router.services.scaling`. Read
`scaler.py` first.
"""
