"""Which key a command signs with, towards an endpoint or an admin, and how it is renewed in mid-run.

It is the first of these:

1. the profile that a flag names;
2. for a side of a copy, its own variables, `QUORATE_FROM_...` or `QUORATE_TO_...`;
3. the file of `--credentials`;
4. AWS's variables;
5. the profile of `AWS_PROFILE` or `AWS_DEFAULT_PROFILE`, or the default one of a file that a variable names;
6. the root key, if the command calls an admin, or the endpoint of `--admin` or `--data-dir`;
7. the default profile, and for AWS itself the rest of the SDK's chain;
8. for an endpoint that is not AWS's, the key `test`: emulators want a signature, and take any.

What the user has chosen never gives way to the root key: if it cannot be used while that is at hand, the command
fails. Without a root key it goes on, because the cluster may be open.

Variables and plain keys are read here, since botocore is slow to import; all else is its job (`sdk_chain.py`). For
another address than AWS's, a profile that no flag names may be meant for AWS. It starts the SDK's chain only if it
leads STS away from AWS, so that an emulator never waits for AWS, a sign-on or a metadata address. Failures are
`StoreRefused`, as for the keys of S3, whose readers this module shares.
"""

import configparser
import math
import os
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from cli.connecting.aws_hosts import aws_region_of
from datamodel.signatures.signing import AccessKey
from runtime.aws_domains import domains_of
from runtime.objects.credentials import decode_text
from runtime.objects.s3_service import (
    DEFAULT_REGION,
    ENDPOINT_VARIABLE,
    OWN,
    RenewedKey,
    S3Key,
    key_of_profile,
    key_of_variables,
)
from runtime.objects.store import StoreRefused
from runtime.process.key_files import BadKey, read_access_key

if TYPE_CHECKING:
    from cli.connecting.sdk_chain import SdkChain

RENEWAL_S: Final = 5.0
"""The least time between two searches for a new key. All threads fail at once, and a search may run a program."""
_OF_THE_SDK: Final = ("role_arn", "sso_session", "sso_start_url")
"""The settings of a profile that win over its plain key in the SDK's chain."""
_OF_A_KEY: Final = (*_OF_THE_SDK, "aws_access_key_id", "credential_process")
"""The settings with which a profile says who signs."""
_OF_AWS: Final = ("sso_session", "sso_start_url", "credential_source")
"""The settings of a profile that need a sign-on or a metadata address."""
HOST_SETTINGS: Final = (
    *("use_fips_endpoint", "use_dualstack_endpoint", "services"),
    *("endpoint_url", "endpoint_url_dynamodb", "endpoint_url_dynamodb_streams"),
    *("endpoint_url_kms", "endpoint_url_application_auto_scaling"),
)
"""The settings of a profile that choose AWS's hosts. In capitals and after `AWS_`, they are the variables."""

Load = Callable[[], Callable[[], AccessKey]]
"""Searches for a key, and returns a function for its current value. Both raise `StoreRefused`."""


class NoKey(StoreRefused):
    """No key was found for an address that is not AWS's, where none may be needed."""


class Credentials:
    """A key that may change while the command runs. Threads share one.

    Attributes:
        origin: Where the key comes from, for messages.
        is_renewable: Whether a new key can appear. The variables of a running process cannot change.
        has_worked: Whether an endpoint has ever accepted the key. Only then is a new one worth waiting for.
    """

    def __init__(self, load: Load, origin: str, *, is_renewable: bool = True) -> None:
        """Search for the key for the first time. Raises `StoreRefused`."""
        self.origin = origin
        self.is_renewable = is_renewable
        self.has_worked = False
        self._load = load
        self._current = load()
        self._renewing = threading.Lock()
        self._renewed_at = -math.inf
        self._failure = ""
        self._current()

    @classmethod
    def fixed(cls, key: AccessKey, origin: str = "the given key") -> "Credentials":
        """Return credentials that stay the same."""
        return cls(lambda: lambda: key, origin, is_renewable=False)

    def key(self, now_s: float) -> AccessKey:
        """Return the key to sign with; `now_s` is monotonic. Raises `StoreRefused` while none can be had."""
        if not self._failure:
            try:
                return self._current()
            except StoreRefused as error:
                self._failure = str(error)
        self.renew(now_s)
        if failure := self._failure:
            raise StoreRefused(f"{self.origin}: {failure}")
        return self._current()

    def renew(self, now_s: float) -> None:
        """Search for the key again, unless that was just done. `key` then returns it, or says why it cannot."""
        with self._renewing:
            if now_s - self._renewed_at < RENEWAL_S:
                return
            self._renewed_at = now_s
            try:
                current = self._load()
                current()
            except StoreRefused as error:
                self._failure = str(error)
            else:
                self._current, self._failure = current, ""


class Profiles:
    """AWS's two files of profiles, where the variables say that they are."""

    def __init__(self, given: Mapping[str, str]) -> None:
        """Create it from the variables that are set."""
        self._given = given
        home = given.get("HOME") or given.get("USERPROFILE", "")
        self._keys_file = given.get("AWS_SHARED_CREDENTIALS_FILE") or f"{home}/.aws/credentials"
        self._config_file = given.get("AWS_CONFIG_FILE") or f"{home}/.aws/config"
        self._usual = given.get(profile_variable(given), "default")

    def region(self, profile: str | None) -> str:
        """Return the region of a profile, by default the usual one; empty if it has none."""
        return self._settings(profile or self._usual).get("region", "")

    def ca_bundle(self, profile: str | None) -> str:
        """Return the file with further authorities that a variable or the profile names; empty if none does."""
        return ca_bundle_of(self._given, self._own_bundle(profile))

    def preferring(self, profile: str) -> "Profiles":
        """Return the same profiles, but with this one's `ca_bundle` before the variable, also towards STS."""
        bundle = self._own_bundle(profile)
        return Profiles({**self._given, "AWS_CA_BUNDLE": bundle}) if bundle else self

    def _own_bundle(self, profile: str | None) -> str:
        return os.path.expanduser(self._settings(profile or self._usual).get("ca_bundle", ""))

    def aws_urls(self, profile: str | None, region: str) -> tuple[str, str]:
        """Return the URLs of AWS's tables and streams that the user's settings ask for; empty for the usual ones.

        Raises `StoreRefused` if there are such settings and botocore cannot read them.
        """
        if (chain := self._chain_for_hosts(profile, region)) is None:
            return "", ""
        own, by_rules = chain.urls("dynamodb")
        of_streams = chain.urls("dynamodbstreams")[0]
        # One URL for all services may be that of the tables, where AWS serves no streams.
        return own if aws_region_of(own) else by_rules, "" if of_streams == own else of_streams

    def aws_service_url(self, profile: str | None, region: str, service: str) -> str:
        """Return the same for another service, such as `kms`."""
        chain = self._chain_for_hosts(profile, region)
        own, by_rules = chain.urls(service) if chain else ("", "")
        return own or by_rules

    def _chain_for_hosts(self, profile: str | None, region: str) -> "SdkChain | None":
        """Return None if no setting concerns hosts, so that botocore need not be loaded."""
        settings = self._settings(profile or self._usual)
        if not any(
            name in settings or f"AWS_{name.upper()}" in self._given for name in HOST_SETTINGS
        ):
            return None
        from cli.connecting.sdk_chain import SdkChain

        files = self._keys_file, self._config_file
        return SdkChain(profile, files, region, self._given, is_aws=True)

    def of_side(
        self,
        side: str,
        profile: str | None,
        region: str,
        *,
        is_aws: bool,
        file: Path | None = None,
        root_files: Sequence[str] | None = None,
    ) -> Credentials:
        """Return what `search` finds for an endpoint, or else the key `test`. Raises as that does."""
        try:
            return self.search(
                side, profile, region, is_aws=is_aws, file=file, root_files=root_files
            )
        except NoKey as error:
            return Credentials.fixed(S3Key("test", "test"), str(error))

    def search(
        self,
        side: str,
        profile: str | None,
        region: str,
        *,
        is_aws: bool,
        file: Path | None = None,
        root_files: Sequence[str] | None = None,
    ) -> Credentials:
        """Return the first credentials in the order of this module.

        Args:
            side: `from` or `to`; empty for a command that has no variables of its own.
            profile: What a flag names.
            region: The region whose STS is asked for a role.
            is_aws: Whether the key is for AWS.
            file: What `--credentials` names.
            root_files: The files that may have the root key; None if no root key is to be used.

        Raises:
            NoKey: There is none, and the address is not AWS's.
            StoreRefused: What the user has named cannot be used. The text says what to do.
            BadKey: The same of `file`.
        """
        if profile:
            return self._of_profile(profile, region, is_aws=is_aws)
        try:
            if (found := self._before_profiles(side, file, root_files)) is not None:
                return found
            if not is_aws:
                return self._of_usual_profile(side, region)
        except NoKey as error:
            if root_files is None or self._of_root(root_files) is None:
                raise
            chooser = self._profile_chooser() or "AWS's variables"
            raise StoreRefused(f"{error}. Mend that, or unset {chooser} to sign as root") from None
        try:
            return self._of_profile(None, region, is_aws=True)
        except StoreRefused as error:
            raise StoreRefused(
                f"no key for AWS: give {flag_of(side, 'profile')}, or set {_prefix_of(side)}ACCESS_KEY_ID and"
                f" its secret ({error})"
            ) from None

    def signs_by_usual_profile(
        self, side: str, file: Path | None, root_files: Sequence[str] | None
    ) -> bool:
        """Return whether `search` takes the usual profile for another address than AWS's, if no flag names one.

        It asks no STS. Raises `BadKey` as `search` does.
        """
        with suppress(StoreRefused):
            if self._before_profiles(side, file, root_files) is not None:
                return False
            if not self._leads_away_from_aws(self._usual, self.region(None) or DEFAULT_REGION):
                key_of_profile(self._keys_file, self._usual)
            return True
        return False

    def _before_profiles(
        self, side: str, file: Path | None, root_files: Sequence[str] | None
    ) -> Credentials | None:
        """Return the first key that counts for more than the usual profile's."""
        if side and (found := self._of_variables(_prefix_of(side))):
            return found
        if file is not None:
            return _of_file(file)
        try:
            found = self._of_variables("AWS_")
        except StoreRefused as error:
            if root_files is None:
                raise
            raise NoKey(f"no key was found: {error}") from None
        if found or root_files is None or self._profile_chooser():
            return found
        return self._of_root(root_files)

    def _profile_chooser(self) -> str:
        """Return the variable with which the user has chosen a profile; empty if there is none.

        The default profile in the usual files is no choice: it is there for AWS, whatever the user works on.
        """
        given = self._given
        if profile_variable(given) in given:
            return profile_variable(given)
        if given.get("AWS_SHARED_CREDENTIALS_FILE", os.devnull) != os.devnull:
            return "AWS_SHARED_CREDENTIALS_FILE"
        settings = _section(given.get("AWS_CONFIG_FILE", os.devnull), "default", "profile default")
        return "AWS_CONFIG_FILE" if settings.keys() & _OF_A_KEY else ""

    def _of_variables(self, prefix: str) -> Credentials | None:
        key = key_of_variables(self._given, prefix)
        return None if key is None else Credentials.fixed(key, f"{prefix}ACCESS_KEY_ID")

    def _of_root(self, files: Sequence[str]) -> Credentials | None:
        for file in files:
            with suppress(BadKey):
                return _of_file(Path(file))
        with suppress(StoreRefused):
            return self._of_variables("QUORATE_ROOT_")
        return None

    def _of_usual_profile(self, side: str, region: str) -> Credentials:
        """Return the usual profile's credentials for another address than AWS's. Raises `NoKey`."""
        name = self._usual
        is_led_away = self._leads_away_from_aws(name, region)
        try:
            if is_led_away:
                return self._of_profile(name, region, is_aws=False)
            return self._of_keys_file(name)
        except StoreRefused as error:
            reason = str(error)
        if not is_led_away and any(each in self._settings(name) for each in _OF_THE_SDK):
            reason = f"it may be meant for AWS, so it is used only with {flag_of(side, 'profile')}"
        elif not (self._profile_chooser() or is_led_away):
            raise NoKey("no key was found")
        reason = reason.removeprefix(f"the profile {name}: ")
        raise NoKey(f"no key was found in the profile {name}: {reason}")

    def _leads_away_from_aws(self, name: str, region: str) -> bool:
        """Whether a profile has another STS than AWS's, and needs neither a sign-on nor a metadata address."""
        given, own = self._given, self._settings(name)
        url = given.get("AWS_ENDPOINT_URL_STS") or given.get("AWS_ENDPOINT_URL")
        url = url or own.get("endpoint_url", "")
        with suppress(ValueError):
            host = urlsplit(url).hostname or ""
            if not own or not (host or "services" in own) or host.endswith(domains_of(region)):
                return False
        names = [name]
        for each in names:  # which grows by the profiles from which roles are assumed
            settings = self._settings(each)
            if any(setting in settings for setting in _OF_AWS):
                return False
            if (source := settings.get("source_profile", each)) not in names:
                names.append(source)
        return True

    def of_exports(self) -> Credentials | None:
        """Return the SDK's credentials for a bucket of exports; None if an object store's own rules find a key."""
        given, profile = self._given, self._given.get(f"{OWN}PROFILE")
        names = [f"{OWN}USE_ROLE", f"{OWN}ACCESS_KEY_ID", f"{OWN}CREDENTIALS_FILE"]
        if not profile:
            names += ["AWS_ACCESS_KEY_ID", ENDPOINT_VARIABLE, "AWS_ENDPOINT_URL"]
        if any(name in given for name in names):
            return None
        regions = (given.get(f"{OWN}REGION"), region_of(given), self.region(profile))
        region = next(filter(None, regions), DEFAULT_REGION)
        try:
            return self._of_sdk(profile, region, is_aws=ENDPOINT_VARIABLE not in given)
        except StoreRefused as error:
            raise StoreRefused(
                f"no credentials for S3: give --from-profile, or set {OWN}ACCESS_KEY_ID and its secret ({error})"
            ) from None

    def _of_profile(self, profile: str | None, region: str, *, is_aws: bool) -> Credentials:
        """Return the credentials of a profile. With None they are the usual profile's, else the machine's."""
        found = self._of_sdk(profile, region, is_aws=is_aws)
        return found or self._of_keys_file(profile or self._usual)

    def _of_sdk(self, profile: str | None, region: str, *, is_aws: bool) -> Credentials | None:
        """Return what the SDK's chain gives, or None if the profile's plain key is to be used."""
        name = profile or self._usual
        settings = self._settings(name)
        is_pod = profile is None and "AWS_WEB_IDENTITY_TOKEN_FILE" in self._given
        if not (is_pod or any(each in settings for each in _OF_THE_SDK)):
            try:
                key_of_profile(self._keys_file, name)
            except StoreRefused as error:
                if "aws_access_key_id" in _section(self._keys_file, name):
                    raise  # a key with a mistake in it
                if (profile or name != "default") and not settings:
                    raise StoreRefused(
                        f"the profile {name}: {error}; nor can that profile be read from {self._config_file}"
                    ) from None
            else:
                return None
        from cli.connecting.sdk_chain import SdkChain

        files = (self._keys_file, self._config_file)
        origin = f"the profile {name}" if settings else "the AWS SDK's chain"
        try:
            chain = SdkChain(profile, files, region, self._given, is_aws=is_aws)
            return Credentials(chain.load, origin)
        except StoreRefused as error:
            raise StoreRefused(f"{origin}: {error}" if settings else str(error)) from None

    def _of_keys_file(self, name: str) -> Credentials:
        def load() -> Callable[[], AccessKey]:
            key = key_of_profile(self._keys_file, name)
            return lambda: key

        return Credentials(load, f"the profile {name}")

    def _settings(self, name: str) -> dict[str, str]:
        headings = (f"profile {name}", f'profile "{name}"', *(["default"] * (name == "default")))
        return _section(self._config_file, *headings) | _section(self._keys_file, name)


def _prefix_of(side: str) -> str:
    return f"QUORATE_{side.upper()}_" if side else "AWS_"


def _of_file(path: Path) -> Credentials:
    """Return the default profile of a credentials file. Raises `BadKey`."""
    key = read_access_key(path)
    text = key.key_id + key.secret + (key.token or "")
    if not (key.key_id and key.secret and text.isascii() and text.isprintable()):
        raise BadKey(f"{path}: the key has characters that no key has")
    return Credentials.fixed(key, str(path))


class _ExportsKey:
    """Credentials as the `RenewedKey` of an object store."""

    def __init__(self, credentials: Credentials, monotonic_s: Callable[[], float]) -> None:
        self.renewal_count = 0
        self._credentials = credentials
        self._monotonic_s = monotonic_s
        self._key = self._current()

    def read(self) -> S3Key:
        """Return the current key; while none can be had, the last one."""
        with suppress(StoreRefused):
            key = self._current()
            self.renewal_count += key != self._key
            self._key = key
        return self._key

    def _current(self) -> S3Key:
        key = self._credentials.key(self._monotonic_s())
        return S3Key(key.key_id, key.secret, key.token)


def key_for_exports(
    environment: Mapping[str, str], monotonic_s: Callable[[], float]
) -> RenewedKey | None:
    """Return the key for a bucket of exports if it comes from the SDK's chain. Raises `StoreRefused`."""
    credentials = Profiles(variables_of(environment)).of_exports()
    return None if credentials is None else _ExportsKey(credentials, monotonic_s)


def profile_variable(given: Mapping[str, str]) -> str:
    """Return the variable that names the usual profile. Of the two, version 2 of the AWS CLI prefers this one."""
    return "AWS_PROFILE" if "AWS_PROFILE" in given else "AWS_DEFAULT_PROFILE"


def flag_of(side: str, name: str) -> str:
    """Return a side's flag, such as `--to-region`; for the empty side, `--region`."""
    return f"--{side}-{name}" if side else f"--{name}"


def region_of(environment: Mapping[str, str]) -> str:
    """The region that AWS's variables name; empty if none does."""
    names = ("AWS_REGION", "AWS_DEFAULT_REGION")
    return next(filter(None, (environment.get(name, "").strip() for name in names)), "")


def ca_bundle_of(given: Mapping[str, str], of_profile: str = "") -> str:
    """Return the file with authorities to trust, chosen in botocore's order; empty if none is named.

    `REQUESTS_CA_BUNDLE` is often set for other programs, which also take a folder. It counts only if it is a file.
    """
    shared = given.get("REQUESTS_CA_BUNDLE", "")
    return given.get("AWS_CA_BUNDLE") or of_profile or (shared if os.path.isfile(shared) else "")


def variables_of(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that are set, without the blanks around their values."""
    return {name: text.strip() for name, text in environment.items() if text.strip()}


def _section(file: str, *headings: str) -> dict[str, str]:
    """Return the settings under some headings. A file that cannot be read has none: whoever needs it says why."""
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    with suppress(OSError, ValueError, configparser.Error):
        parser.read_string(decode_text(Path(file).expanduser().read_bytes()))
    return {
        name: value
        for heading in parser.sections()
        if " ".join(heading.split()) in headings
        for name, value in parser[heading].items()
    }
