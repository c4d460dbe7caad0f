import pytest

from testing.harness.buckets import Minio


@pytest.fixture
def installed_minio():
    if not Minio.programs():
        pytest.skip("MinIO is not available: set MINIO_PREFIX")
