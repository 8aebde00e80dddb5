"""KMS through boto3, against `quorate local`."""
