import pytest

from tests.tls_files import RealFiles


@pytest.fixture
def files(tmp_path):
    return RealFiles(tmp_path)
