"""The addresses of AWS's services in each of its partitions.

They serve to recognise AWS, and to reach it without loading botocore. A test holds them to botocore's.
"""

import re
from typing import Final
from urllib.parse import urlsplit

from runtime.aws_domains import domains_of

_TABLES_URL: Final = re.compile(
    r"https://(?:[\w-]+\.)?(?:dynamodb|ddb)(?P<fips>-fips)?\.(?P<region>[a-z0-9-]+)\.(?:vpce\.)?"
    r"(?P<domain>[a-z0-9.-]+)(?::443)?/?",
    re.ASCII,
)
"""DynamoDB's URL for a region, for an account, or behind an interface endpoint of a VPC."""


def aws_region_of(url: str) -> str:
    """Return the region of a URL of AWS's DynamoDB; empty for any other URL."""
    found = _TABLES_URL.fullmatch(url)
    return found["region"] if found and found["domain"] in domains_of(found["region"]) else ""


def streams_url_of(url: str) -> str:
    """Return where streams are served beside the tables at `url`. Only AWS has another host for them.

    The name of a VPC's interface endpoint for streams cannot be derived, so the region's public one stands in.
    """
    found, region = _TABLES_URL.fullmatch(url), aws_region_of(url)
    if not (found and region):
        return url
    fips, is_usual = found["fips"] or "", found["domain"] == domains_of(region)[0]
    if is_usual and region.startswith("us-gov-"):
        fips = ""  # the usual host meets FIPS there
    return f"https://streams{'.' if is_usual else '-'}dynamodb{fips}.{region}.{found['domain']}"


def is_at_aws(url: str, region: str, service: str) -> bool:
    """Return whether a URL is that of a service of AWS in a region, also over a private link."""
    ends = [f".{region}.{link}{domain}" for domain in domains_of(region) for link in ("", "vpce.")]
    found = re.fullmatch(r"https://([\w.-]+)(?::443)?/?", url, re.ASCII)
    return found is not None and service in found[1] and found[1].endswith(tuple(ends))


def proxy_for(url: str) -> str:
    """Return the proxy for a URL of AWS, or an empty text. botocore asks the same two functions."""
    from urllib.request import getproxies, proxy_bypass  # slow to import

    return "" if proxy_bypass(urlsplit(url).netloc) else getproxies().get("https", "")
