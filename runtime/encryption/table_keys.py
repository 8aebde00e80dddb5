"""Finds KMS keys among the key services of a router or an admin, and generates, unwraps and rewraps table keys."""

from copy import copy as shallow_copy
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from catalog.access_rows import CLUSTER, KeyringRow
from catalog.kms.encryption_rows import TableKey
from catalog.kms.rows import KmsAlias, KmsGrant, KmsKey
from catalog.tables.encryption import BUILT_IN, MANAGED_ALIAS, KeyName
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.built_in import BuiltInKms, provide_managed_key
from runtime.encryption.key_pairs import public_key
from runtime.encryption.key_service import Context, KeyRefused, KeyService, KeyServiceAway
from runtime.process.key_files import BadKey
from runtime.process.platform import Platform
from runtime.settings import encryption as settings
from runtime.settings.addresses import is_loopback
from runtime.settings.setting import set_by
from services.kms.directory import KeyDirectory
from services.kms.errors import InvalidArn, NotFound

KMS: Final = "kms"
VAULT: Final = "vault"


@dataclass(frozen=True, slots=True)
class KeyServiceOptions:
    """The settings of the outside key services. Raises `BadKey` if one is incomplete or unprotected."""

    kms_endpoint: str = set_by(settings.KMS_ENDPOINT)
    kms_region: str = set_by(settings.KMS_REGION)
    kms_credentials: Path | None = set_by(settings.KMS_CREDENTIALS_FILE)
    vault_transit: str = set_by(settings.VAULT_TRANSIT)
    vault_token: Path | None = set_by(settings.VAULT_TOKEN_FILE)
    ca_file: Path | None = set_by(settings.KEY_SERVICE_CA)
    plain_http: str = set_by(settings.KEY_SERVICE_PLAIN_HTTP)

    def __post_init__(self) -> None:
        if bool(self.kms_endpoint) != bool(self.kms_credentials):
            raise BadKey("--kms-endpoint and --kms-credentials-file go together")
        if bool(self.vault_transit) != bool(self.vault_token):
            raise BadKey("--vault-transit and --vault-token-file go together")
        if self.vault_transit and "/v1/" not in self.vault_transit:
            raise BadKey(
                "--vault-transit needs the engine's path, as in https://vault:8200/v1/transit"
            )
        for url in map(urlsplit, (self.kms_endpoint, self.vault_transit)):
            is_exposed = url.scheme == "http" and not is_loopback(url.hostname or "")
            if is_exposed and self.plain_http != settings.ON:
                raise BadKey(
                    f"the keys of tables would travel to {url.hostname} in plain text: use https://. If "
                    f"something else encrypts the way, give {settings.KEY_SERVICE_PLAIN_HTTP.flag} on"
                )


def encryption_context(table_name: str, account_id: str) -> Context:
    """Return the context of a table's calls to KMS. It is DynamoDB's, so that the same key policies fit."""
    return {"aws:dynamodb:tableName": table_name, "aws:dynamodb:subscriberId": account_id}


class TableKeys:
    """A router's or an admin's client of all key services. Every coroutine may raise a `KeyServiceError`."""

    def __init__(
        self,
        catalog: CatalogClient,
        secret_cipher: SecretCipher,
        platform: Platform,
        options: KeyServiceOptions,
        region: str,
        account_id: str,
    ) -> None:
        self._catalog, self._secret_cipher, self._platform = catalog, secret_cipher, platform
        self._view, self._region, self._account_id = catalog.view, region, account_id
        self._cipher = KmsCipher(secret_cipher.master_keys, platform.random_bytes)
        self._services: dict[str, KeyService] = {
            BUILT_IN: BuiltInKms(self.directory, self._cipher, platform.random_bytes)
        }
        if options.kms_endpoint or options.vault_transit:
            self._add_outside_services(options)

    def _add_outside_services(self, options: KeyServiceOptions) -> None:
        from runtime.encryption import outside  # `quorate local` starts faster without it

        client = outside.JsonClient(self._platform.http, options.ca_file, self._platform.wall_clock)
        if options.kms_credentials is not None:
            region = options.kms_region or self._region
            self._services[KMS] = outside.AwsKms(
                client, options.kms_endpoint, region, options.kms_credentials
            )
        if options.vault_token is not None:
            self._services[VAULT] = outside.VaultTransit(
                client, options.vault_transit, options.vault_token, self.directory().arn
            )

    def apart(self, view: CatalogView) -> "TableKeys":
        """Return these key services with the built-in keys of another catalog, and with no master key remembered.

        `provide` and `find` use this cluster's catalog, so they are not for the result.
        """
        other, random_bytes = shallow_copy(self), self._platform.random_bytes
        other._view, other._cipher = view, KmsCipher(self._secret_cipher.master_keys, random_bytes)
        built_in = BuiltInKms(other.directory, other._cipher, random_bytes)
        other._services = self._services | {BUILT_IN: built_in}
        return other

    def directory(self) -> KeyDirectory:
        """Return the built-in keys as this process knows them."""
        rows, now_ms = self._view.rows, int(self._platform.wall_clock() * 1000)
        return KeyDirectory(
            self._region, self._account_id, now_ms, rows(KmsKey), rows(KmsAlias), rows(KmsGrant)
        )

    async def provide(self, reference: str) -> None:
        """Create the AWS managed key if this names it. Raises `KeyringLocked` or `CatalogUnavailable`."""
        directory = self.directory()
        if reference in (MANAGED_ALIAS, directory.arn(MANAGED_ALIAS)):
            await provide_managed_key(
                self._catalog, self._secret_cipher, directory, self._platform.random_bytes
            )

    async def find(self, reference: str, table_name: str) -> KeyName:
        """Return the KMS key with this id, ARN or alias, after proving that it can wrap and unwrap a table key.

        The built-in KMS is searched first. A reference that it does not know goes to an outside service.

        Raises:
            KeyServiceError, CatalogUnavailable: The key cannot be used now.
        """
        await self._catalog.fetch(KeyringRow, CLUSTER)
        await self._catalog.catch_up()
        try:
            await self.provide(reference)
        except KeyringLocked as error:
            raise KeyRefused("KeyUnavailableException", str(error)) from None
        try:
            service, is_managed = (
                BUILT_IN,
                self.directory().key(reference, allows_alias=True).is_managed,
            )
        except (NotFound, InvalidArn) as error:
            is_vault = reference.rpartition(":key/")[2].startswith("vault/")
            service, is_managed = VAULT if is_vault else KMS, False
            if service not in self._services:
                raise KeyRefused(error.code, error.message) from None
        # Generate a table key as a trial, and discard it. The answer also resolves an alias to the key's ARN.
        return (await self._generate(reference, KeyName("", service, is_managed), table_name))[
            0
        ].kms_key

    async def generate(self, kms_key: KeyName, table_name: str) -> tuple[TableKey, bytes]:
        """Return a new table key, and its secret."""
        reference = kms_key.key_id if kms_key.service == BUILT_IN else kms_key.arn
        key, secret = await self._generate(reference, kms_key, table_name)
        return replace(key, kms_key=kms_key), secret

    async def _generate(
        self, reference: str, like: KeyName, table_name: str
    ) -> tuple[TableKey, bytes]:
        context = encryption_context(table_name, self._account_id)
        arn, secret, wrapped = await self._service(like).generate(reference, context)
        key = TableKey(
            public_key(secret), wrapped, replace(like, arn=arn), table_name, self._account_id
        )
        # Unwrap it at once: a policy may allow GenerateDataKey and deny Decrypt, and the data would be lost.
        return key, await self.unwrap(key)

    async def unwrap(self, key: TableKey, copy: KmsKey | None = None) -> bytes:
        """Return a table key's secret. `copy` is its KMS key, if that is a built-in one of another cluster."""
        service = self._service(key.kms_key)
        if copy is not None:
            directory = replace(
                self.directory(), keys={copy.key_id: copy}, region=key.kms_key.arn.split(":")[3]
            )
            service = BuiltInKms(lambda: directory, self._cipher, self._platform.random_bytes)
        context = encryption_context(key.table_name, key.account_id)
        secret = await service.unwrap(key.kms_key.arn, key.wrapped, context)
        if public_key(secret) != key.public:
            raise KeyServiceAway(
                f"{key.kms_key.arn} has returned a secret that does not match the table key"
            )
        return secret

    async def rewrap(self, key: TableKey, kms_key: KeyName) -> TableKey:
        """Return the same table key under another KMS key, or under the newest version of its own."""
        context = encryption_context(key.table_name, key.account_id)
        wrapped = await self._service(kms_key).wrap(kms_key.arn, await self.unwrap(key), context)
        rewrapped = replace(key, wrapped=wrapped, kms_key=kms_key)
        # Prove that the result can be unwrapped, because it is about to replace the old wrapping.
        await self.unwrap(rewrapped)
        return rewrapped

    def _service(self, kms_key: KeyName) -> KeyService:
        if kms_key.service not in self._services:
            flag = settings.VAULT_TRANSIT if kms_key.service == VAULT else settings.KMS_ENDPOINT
            raise KeyServiceAway(f"{kms_key.arn} needs {flag.flag}, which this process lacks")
        return self._services[kms_key.service]
