import pytest
from botocore.config import Config

from quorate.testing import local


@pytest.fixture(scope="package")
def enforcing():
    with local("--auth=enforce") as server:
        yield server


@pytest.fixture
def db(enforcing):
    enforcing.reset()
    return enforcing


@pytest.fixture
def kms(db):
    return db.kms_client(retries=0, config=Config(parameter_validation=False))


@pytest.fixture
def key(kms):
    """The ARN of a new key."""
    return kms.create_key()["KeyMetadata"]["Arn"]
