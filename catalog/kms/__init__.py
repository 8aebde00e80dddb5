"""The rows of KMS (`rows.py`) and of encryption at rest (`encryption_rows.py`).

The API of KMS is in `services.kms`.
"""
