"""The request header that carries the key, and the headers that look like one."""

from __future__ import annotations

import functools
import re

from .messages import HEADER_NAME_PATTERN, Headers, header_name


class KeyHeader:
    def __init__(self, name: str) -> None:
        if not isinstance(name, str) or not re.fullmatch(HEADER_NAME_PATTERN, name):
            raise ValueError(f"key_header: {name!r} is not the name of a header, such as X-Idempotency-Key")
        self.name = header_name(name)
        self.variable = "HTTP_" + name.upper().replace("-", "_")  #: in a WSGI environ
        self.spellings = (self.name, header_name(name.replace("_", "-")))  # WSGI does not tell them apart

    def lines(self, headers: Headers) -> list[str]:
        return [value for name, value in headers if name in self.spellings]

    def lookalikes(self, headers: Headers) -> list[str]:
        """Returns the names of the headers with which a caller may expect to be guarded."""
        return [name for name, _ in headers if name in self.spellings or _looks_like_idempotency_key_header(name)]


@functools.lru_cache(maxsize=512)
def _looks_like_idempotency_key_header(name: str) -> bool:
    letters = re.sub("[-_.]", "", name.lower())
    return "idempoten" in letters or letters in ("paypalrequestid", "repeatabilityrequestid")
