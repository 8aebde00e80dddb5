"""Keys from the AWS SDK's chain: single sign-on, roles, web identity, processes, containers and instances.

This is the only module of the commands that imports botocore, so it is loaded only when needed. botocore gets the
key and renews it before it expires, and it chooses AWS's hosts. The requests themselves stay with `endpoints.py`.
"""

import re
import tempfile
import weakref
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import botocore.httpsession
import botocore.session
from botocore.config import Config
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.endpoint_provider import EndpointProvider
from botocore.exceptions import SSOError, TokenRetrievalError

from cli.connecting.aws_hosts import is_at_aws
from runtime.objects.s3_service import S3Key
from runtime.objects.store import StoreRefused

TIMEOUT_S: Final = 10
"""For one request to STS or to single sign-on. Other requests wait meanwhile, and the caller tries again."""
_OF_THE_MACHINE: Final = ("container-role", "iam-role")
"""botocore's providers that ask a metadata address."""


class SdkChain:
    """The chain for one profile, or for none."""

    def __init__(
        self,
        profile: str | None,
        files: tuple[str, str],
        region: str,
        given: Mapping[str, str],
        *,
        is_aws: bool,
    ) -> None:
        """Create it, and ask nobody yet. Raises `StoreRefused`.

        Args:
            profile: The profile that the user has named for this side, which then wins over the variables.
            files: The paths of AWS's credentials file and of its config file.
            region: The region whose STS is asked.
            given: The variables that are set. botocore reads those of the process too.
            is_aws: Whether the key is for AWS. Only then may the machine's own role stand in.
        """
        if "AWS_DEFAULT_PROFILE" in given:
            profile = profile or given.get("AWS_PROFILE")  # as in `credentials.profile_variable`
        self._profile = profile
        self._given = given
        self._settings: dict[str, Any] = {
            "credentials_file": files[0],
            "config_file": files[1],
            "region": region,
        }
        self._left_out = () if is_aws else _OF_THE_MACHINE
        own_urls = {"AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SSO"} & set(given)
        if is_aws and "AWS_ENDPOINT_URL" in given and not own_urls:
            # That variable leads the application to Quorate, which must not get AWS's tokens.
            self._settings["ignore_configured_endpoint_urls"] = True
        if bundle := given.get("AWS_CA_BUNDLE"):
            self._settings["ca_bundle"] = self._with_public_authorities(bundle)

    def session(self) -> Any:
        """Return a new session, which has read no file and remembers no key."""
        session = botocore.session.Session(profile=self._profile)
        for name, value in self._settings.items():
            session.set_config_variable(name, value)
        retries = {"total_max_attempts": 2}
        session.set_default_client_config(
            Config(connect_timeout=TIMEOUT_S, read_timeout=TIMEOUT_S, retries=retries)
        )
        return session

    def urls(self, service: str) -> tuple[str, str]:
        """Return the URL at AWS that the user has set for a service, if any, and the one of botocore's rules.

        A URL elsewhere leads the application to Quorate, so it is not what `aws` means. Raises `StoreRefused`.
        """
        with _as_refusal():
            session, region = self.session(), self._settings["region"]
            configs = session.full_config, session.get_scoped_config()
            own = ConfiguredEndpointProvider(*configs, service, self._given).provide() or ""
            ignored = configs[1].get("ignore_configured_endpoint_urls", "")
            if self._given.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", ignored).lower() == "true":
                own = ""
            loader = session.get_component("data_loader")
            rules = loader.load_service_model(service, "endpoint-rule-set-1")
            found = EndpointProvider(rules, loader.load_data("partitions")).resolve_endpoint(
                Region=region,
                UseFIPS=bool(session.get_config_variable("use_fips_endpoint")),
                UseDualStack=bool(session.get_config_variable("use_dualstack_endpoint")),
            )
            return own if is_at_aws(own, region, service.removesuffix("streams")) else "", found.url

    def load(self) -> Callable[[], S3Key]:
        """Walk the chain anew, and return a function for the current key. Both raise `StoreRefused`."""
        with _as_refusal():
            session = self.session()
            for name in self._left_out:
                session.get_component("credential_provider").remove(name)
            found = session.get_credentials()
        if found is None:
            raise StoreRefused("the AWS SDK finds no credentials")

        def current() -> S3Key:
            with _as_refusal():
                key = found.get_frozen_credentials()
                if not re.fullmatch(r"[!-~]+", key.access_key + (key.token or "")):
                    # They go into headers, and the error of such a header would show them.
                    raise ValueError("the key's id or token has a blank or a foreign character")
            return S3Key(key.access_key, key.secret_key, key.token)

        return current

    def _with_public_authorities(self, bundle: str) -> str:
        """Return a file with the bundle and the usual authorities.

        botocore would trust the bundle alone, which is often that of the other side's private certificate.
        """
        try:
            usual = Path(botocore.httpsession.get_cert_path(True)).read_bytes()
            content = Path(bundle).read_bytes() + b"\n" + usual
            with tempfile.NamedTemporaryFile(
                prefix="quorate-", suffix=".pem", delete=False
            ) as file:
                weakref.finalize(self, Path(file.name).unlink, missing_ok=True)
                file.write(content)
        except OSError as error:
            raise StoreRefused(f"AWS_CA_BUNDLE: {error}") from None
        return file.name


@contextmanager
def _as_refusal() -> Iterator[None]:
    """Turn any failure into one printable line. Providers pass on whatever a file or a program raises."""
    try:
        yield
    except Exception as error:  # noqa: BLE001
        text = " ".join(str(error).split()) or type(error).__name__
        if isinstance(error, SSOError | TokenRetrievalError) and "sso login" not in text:
            text += "; run `aws sso login` with that profile"
        raise StoreRefused("".join(filter(str.isprintable, text))) from None
