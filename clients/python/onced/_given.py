"""Reads the endpoints and clients that programs pass."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from ._nodes import nodes_of

_WITH_PATH = re.compile(r"\s*(\w+://)?[^/,]*[^/,:]/[^:]*")  # one URL, even if its path has a comma


def endpoints_of(given: object) -> list[str]:
    """Returns the endpoints in a text, which may have several with commas, or in a list of such."""
    if isinstance(given, str):
        return [given] if _WITH_PATH.fullmatch(given) else nodes_of(given) or [""]
    if not isinstance(given, Iterable) or isinstance(given, (bytes, Mapping)):
        raise TypeError(f'endpoints: pass texts such as "http://127.0.0.1:4747", or a list of them, not {type(given).__name__}')
    return [endpoint for item in given for endpoint in endpoints_of(item)]


def check_client(client: object) -> None:
    """Refuses what is passed for a client by mistake. It lets proxies and mocks pass."""
    if client is None or issubclass(type(client), (str, list, tuple, set, dict, type)):
        raise TypeError(f'client: pass a client such as Onced("http://127.0.0.1:4747"), not {type(client).__name__}')
