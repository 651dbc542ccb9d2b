"""The explorer answers over HTTP. Unlike the tests in a browser, this one needs only the extra `explorer`."""

from urllib.request import ProxyHandler, build_opener

import pytest

from tests.checker.checking.explorer.servers import served


@pytest.mark.slow
def test_the_page_is_served() -> None:
    with served() as url, build_opener(ProxyHandler({})).open(url, timeout=60) as response:
        assert b"<title>" in response.read()
