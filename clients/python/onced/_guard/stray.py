"""Finds a key in the query or body of a request that passes unguarded for lack of one."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

MOST_SEARCHED = 64 << 10  #: bytes of a body

#: a name, and the start of a text or number: in JSON, in GraphQL inside JSON, in a query or form, and in a multipart form
_KEY_LIKE_FIELD = re.compile(rb'(?:%5B|(?<![\w%-]))([\w-]{0,32}dempoten[\w-]{0,24})(?:\\?"?\s{0,9}:\s{0,9}(?:\\?"[^"\\]|\d)|(?:]|%5D)?=[^&]|]?"\r\n)', re.IGNORECASE)


def field_in(text: bytes) -> str | None:
    """Returns the name of a field that looks like a key. The text may be the beginning of a body."""
    if b"dempoten" not in text and b"DEMPOTEN" not in text:  # much faster
        return None
    found = _KEY_LIKE_FIELD.search(text)
    return found[1].decode() if found else None


class Search:
    """Searches a body while the application reads it, and reports the first such field."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report, self._bytes_left, self._tail = report, MOST_SEARCHED, b""

    def feed(self, data: bytes) -> bytes:
        if self._bytes_left > 0 and data:
            text = self._tail + data[:self._bytes_left]
            name = field_in(text)
            self._bytes_left, self._tail = 0 if name else self._bytes_left - len(data), text[-128:]
            if name:
                self._report(name)
        return data

    def receiver(self, receive: Callable[[], Any]) -> Callable[[], Awaitable[Any]]:
        """Returns the receive function for an ASGI application."""
        async def receive_and_scan_body_for_key() -> Any:
            message = await receive()
            self.feed(message.get("body", b""))
            return message

        return receive_and_scan_body_for_key


class SearchedInput:
    """The input stream for a WSGI application."""

    def __init__(self, stream: Any, search: Search) -> None:
        self._stream, self._search = stream, search

    def read(self, *size: Any) -> bytes:
        return self._search.feed(self._stream.read(*size))

    def readline(self, *size: Any) -> bytes:
        return self._search.feed(self._stream.readline(*size))

    def __iter__(self) -> Iterator[bytes]:
        return map(self._search.feed, self._stream)

    def __getattr__(self, name: str) -> Any:
        if name == "readinto":  # WSGI does not require it, so frameworks fall back on read
            raise AttributeError(name)
        return getattr(self._stream, name)
