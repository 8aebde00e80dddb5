"""The domains of AWS's partitions. A test holds them to botocore's."""

from typing import Final

_DOMAINS: Final = {
    "cn-": ("amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    "eusc-": ("amazonaws.eu", "api.amazonwebservices.eu"),
    "eu-isoe-": ("cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    "us-iso-": ("c2s.ic.gov", "api.aws.ic.gov"),
    "us-isob-": ("sc2s.sgov.gov", "api.aws.scloud"),
    "us-isof-": ("csp.hci.ic.gov", "api.aws.hci.ic.gov"),
    "": ("amazonaws.com", "api.aws"),
}
"""By the beginning of the names of a partition's regions."""


def domains_of(region: str) -> tuple[str, str]:
    """Return a region's usual domain, and the one that also has IPv6."""
    return next(domains for start, domains in _DOMAINS.items() if region.startswith(start))


def aws_url(service: str, region: str) -> str:
    """Return the usual URL of a service, such as `s3`, in a region."""
    return f"https://{service}.{region}.{domains_of(region)[0]}"
