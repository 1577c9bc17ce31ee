"""Reads the endpoints and clients that programs pass."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping

from ._log import warn_once
from ._nodes import nodes_of

_URL_WITH_PATH = re.compile(r"\s*(\w+://)?[^/,]*[^/,:]/[^:]*")  # one URL, even if its path has a comma


class _Unnamed(str):
    """A default that can be told from the same text as an argument."""


UNNAMED_NAMESPACE: str = _Unnamed("default")


def env(name: str) -> str | None:
    """Returns a variable without the white space around it, such as the line break that ends a secret."""
    return os.environ.get(name, "").strip() or None


def endpoints_of(given: object) -> list[str]:
    """Returns the endpoints in a text, which may have several with commas, or in a list of such."""
    if isinstance(given, str):
        return [given] if _URL_WITH_PATH.fullmatch(given) else nodes_of(given) or [""]
    if not isinstance(given, Iterable) or isinstance(given, (bytes, Mapping)):
        raise TypeError(f'endpoints: pass texts such as "http://127.0.0.1:4747", or a list of them, not {type(given).__name__}')
    return [endpoint for item in given for endpoint in endpoints_of(item)]


def default_endpoints(given_empty: bool) -> list[str]:
    """An empty list is usually a missing setting. It must not lead to the default address, where
    a development cluster may grant keys that have run in production."""
    nodes = nodes_of(os.environ.get("ONCED_ENDPOINTS", ""))
    if given_empty and not nodes:
        raise ValueError("endpoints: the list is empty. Name a node, or pass no list to use the default")
    if given_empty:
        warn_once("the list of endpoints is empty, so ONCED_ENDPOINTS is used")
    return nodes or ["http://127.0.0.1:4747"]


def namespace_of(given: str) -> str:
    """To obey ONCED_NAMESPACE would move the keys of programs that are in production."""
    if given is not UNNAMED_NAMESPACE:
        return given
    if (ignored := env("ONCED_NAMESPACE")) not in (None, "default"):
        raise ValueError(f'ONCED_NAMESPACE is {ignored!r}, but this client does not read that variable. If this program has already run, pass '
                         'namespace="default": its keys are there, and in any other namespace the retry of an earlier call runs again. '
                         f"A new program can pass namespace={ignored!r}")
    return "default"


def check_client(client: object) -> None:
    """Refuses what is passed for a client by mistake. It lets proxies and mocks pass."""
    if client is None or issubclass(type(client), (str, list, tuple, set, dict, type)):
        raise TypeError(f'client: pass a client such as Onced("http://127.0.0.1:4747"), not {type(client).__name__}')
