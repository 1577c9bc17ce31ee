"""Requests and responses, independent of the framework."""

from __future__ import annotations

import functools
import secrets
from typing import Iterable, List, NamedTuple, Optional, Sequence, Tuple

from .._values import is_correlation_id

KEY, GUARD, TTL = "Idempotency-Key", "Onced-Guard", "Onced-Ttl"
CORRELATION_ID, RECORD, OMITTED = "X-Correlation-Id", "Onced-Record", "Onced-Response-Omitted"
REQUEST_ID = "X-Request-Id"
OVERRIDES = ("X-Http-Method-Override", "X-Http-Method", "X-Method-Override")
HEADER_NAME_PATTERN = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"

Headers = List[Tuple[str, str]]


class Request(NamedTuple):
    """A request, independent of the framework."""

    method: str
    path: str  #: as it was sent
    query: str
    headers: Headers  #: names in the form Http-Header
    body: bytes

    def lines(self, name: str) -> List[str]:
        return [value for other, value in self.headers if other == name]


class Response(NamedTuple):
    """A complete response."""

    status: int
    headers: Headers
    body: bytes

    def header(self, name: str) -> str:
        return ", ".join(value for other, value in self.headers if other == name)

    def without(self, *names: str) -> Response:
        return self._replace(headers=[line for line in self.headers if line[0] not in names])

    def length(self) -> Optional[int]:
        """Returns after how many bytes a caller has the whole body, if the head says so."""
        text = "0" if self.status in (204, 304) else self.header("Content-Length").strip()
        return int(text) if text.isdecimal() else None


@functools.lru_cache(maxsize=512)
def header_name(name: str) -> str:
    """Returns the name of a header in the form Http-Header."""
    return "-".join(part.capitalize() for part in name.split("-"))


def named(lines: Iterable[Tuple[str, str]]) -> Headers:
    return [(header_name(name), str(value)) for name, value in lines]


def correlation_of(headers: Headers, key_headers: Sequence[str] = (), identity: str = "") -> str:
    """Returns the id under which proxies and the service log a request, or a new one. It is never
    from one of key_headers, and never the caller's identity."""
    for header in (CORRELATION_ID, REQUEST_ID):
        sent = "\n".join(value for name, value in headers if name == header)
        if header not in key_headers and sent != identity and is_correlation_id(sent):
            return sent
    return secrets.token_hex(16)


def as_utf8(text: str) -> Optional[str]:
    """Reads the bytes of a header, which servers pass on as Latin-1, as UTF-8."""
    try:
        return text.encode("latin-1").decode("utf-8")
    except UnicodeError:
        return None
