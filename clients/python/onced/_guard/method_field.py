"""Refuses a POST whose field _method names a guarded method, because middleware inside the guard may give it that method.

The beginning of a form is searched before the application is called, and the rest while it reads.
It never gets the end of a refused field.
"""

from __future__ import annotations

import io
import re
from collections import deque
from collections.abc import Awaitable, Callable, Collection
from typing import Any
from urllib.parse import unquote_plus

from .._log import warn_once
from ..errors import Refused

_FIELD_START = 4096  # bytes of each field that are kept, with the headers of a part
_CHUNK = 64 << 10
_BOUNDARY = re.compile(r'\s*multipart/.*?;\s*boundary\s*=\s*(?:"([^"]+)|([^;\s]+))', re.IGNORECASE)  # frameworks accept more than the digest's parser
_PART_NAME = re.compile(r';\s*name\s*=\s*"?([^";\r\n]*)', re.IGNORECASE)
_JSON_TYPE = re.compile("[/+]json", re.IGNORECASE)
_BLANK_LINE = re.compile(r"\r?\n\r?\n")


class MethodFieldCheck:
    """Checks one request. Its methods raise Refused."""

    def __init__(self, methods: Collection[str], content_type: str, warn_of_json: Callable[[], None]) -> None:
        boundary = _BOUNDARY.match(content_type)
        self.is_form = bool(boundary) or content_type.partition(";")[0].strip().lower() in ("", "application/x-www-form-urlencoded")
        self.refusal: Refused | None = None
        self._methods, self._unfinished = methods, ""
        self._is_json, self._warn_of_json = bool(_JSON_TYPE.search(content_type)), warn_of_json
        self._separator = "\n--" + (boundary[1] or boundary[2]) if boundary else "&"
        self._check_piece = self._check_part if boundary else self.check_urlencoded

    def check_field(self, name: str, value: str) -> None:
        method = value.strip().upper()
        if name.strip().lower() == "_method" and method in self._methods:
            warn_once("a POST is refused, because its _method names a guarded method: add POST to methods")
            self.refusal = Refused("invalid_request", f"_method would make a guarded method of an unguarded POST: send the request as {method}")
            raise self.refusal

    def check_query(self, query: str) -> None:
        """Checks the query. If that lets JSON pass, which is not searched, it warns."""
        self.check_urlencoded(query)
        if self._is_json:
            self._warn_of_json()

    def check_urlencoded(self, text: str) -> None:
        for field in text.split("&"):
            name, _, value = field.partition("=")
            self.check_field(unquote_plus(name), unquote_plus(value))

    def _check_part(self, part: str) -> None:
        head, *value = _BLANK_LINE.split(part, maxsplit=1)
        for name in _PART_NAME.findall(head):
            self.check_field(unquote_plus(name), unquote_plus("".join(value)))

    def check_chunk(self, data: bytes, *, last: bool) -> None:
        """Checks the fields that end in these bytes of the form."""
        if self.refusal:
            raise self.refusal
        pieces = (self._unfinished + data.decode("latin-1")).split(self._separator)
        rest, overlap = "" if last else pieces.pop(), len(self._separator)
        self._unfinished = rest if len(rest) <= _FIELD_START + overlap else rest[:_FIELD_START] + "\0" + rest[-overlap:]
        for piece in pieces:
            if len(piece) > len("_method="):
                self._check_piece(piece[:_FIELD_START])

    def checked_input(self, stream: Any, length: int | None, held_back: int) -> io.BufferedReader:
        """Returns the input stream for a WSGI application or Django."""
        return io.BufferedReader(_CheckedInput(self, stream, length, held_back))

    async def checked_receive(self, receive: Callable[[], Any], held_back: int) -> Callable[[], Awaitable[Any]]:
        """Returns the receive function for an ASGI application."""
        async def receive_and_check() -> Any:
            message = await receive()
            self.check_chunk(message.get("body", b""), last=not message.get("more_body"))
            return message

        async def receive_held_first() -> Any:
            return held.popleft() if held else await receive_and_check()

        start, message = bytearray(), await receive_and_check()
        while message.get("more_body") and len(start) <= held_back:
            start += message.get("body", b"")
            message = await receive_and_check()
        held = deque([{"type": "http.request", "body": bytes(start), "more_body": True}, message] if start else [message])
        return receive_held_first


class _CheckedInput(io.RawIOBase):
    def __init__(self, check: MethodFieldCheck, stream: Any, length: int | None, held_back: int) -> None:
        self._check, self._stream, self._held = check, stream, bytearray()
        self._bytes_left = 1 << 63 if length is None else length
        try:
            while self._bytes_left and len(self._held) <= held_back:
                self._read_chunk()
        except Exception as e:  # each server has its own for a connection that breaks
            raise check.refusal or Refused("invalid_request", "the body could not be read; nothing was run") from e

    def _read_chunk(self) -> None:
        data = self._stream.read(min(self._bytes_left, _CHUNK))
        self._bytes_left = self._bytes_left - len(data) if data else 0
        self._check.check_chunk(data, last=not self._bytes_left)
        self._held += data

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self._check.refusal:
            raise self._check.refusal
        if self._bytes_left and not self._held:
            self._read_chunk()
        size = min(len(buffer), len(self._held))
        buffer[:size] = self._held[:size]
        del self._held[:size]
        return size
