"""HTTP/1.1 calls over connections that are kept open.

The standard library has no HTTP client for asyncio, and http.client limits the time of each
read but not that of the whole answer. So both kinds of programs use this client.
"""

from __future__ import annotations

import contextlib
import functools
import os
import ssl
import time
from typing import Any, Callable, Dict, Mapping, NamedTuple, Optional, Tuple
from urllib.parse import urlsplit

from ._long_numbers import parse_json
from ._pool import Pool

_MOST = 64 << 20  # limit for the bytes of an answer
_KEPT_ELSEWHERE = 4  # idle connections to a node, once calls have moved to another


class NeverSent(Exception):
    """Nothing of the call was sent."""


class Unreadable(Exception):
    """The answer did not come from a node."""


class Headers:
    """The headers of an answer. Of two with one name, the first counts. http.client's parser
    is that for e-mail, and would take a third of a call's processor time."""

    def __init__(self, lines: bytes) -> None:
        self._text = "\n" + lines.decode("latin-1").replace("\r\n ", " ").replace("\r\n\t", " ") + "\n"
        self._lower = self._text.lower()  # of the same length, in Latin-1
        self._found: Dict[str, Optional[str]] = {}  # all calls of a batch ask for the same names

    def get(self, name: str, default: Any = None) -> Any:
        if name in self._found:
            value = self._found[name]
        else:
            at = self._lower.find(f"\n{name.lower()}:") + 1
            value = self._found[name] = self._text[at + len(name) + 1:self._text.index("\n", at)].strip(" \t\r") if at else None
        return default if value is None else value


class Answer(NamedTuple):
    status: int
    headers: Any  #: names are not case-sensitive
    body: bytes
    sent: float  #: when the call was sent, by the monotonic clock: a lease counts from here
    parsed: Any = None  #: in place of body, for an item of a batch

    def json(self) -> Any:
        return parse_json(self.body) if self.parsed is None else self.parsed


_split = functools.lru_cache(maxsize=256)(urlsplit)


class Trust:
    """The certificates for https:// endpoints. The files may be replaced at any time."""

    def __init__(self, ca_file: Optional[str], certificate: Optional[str]) -> None:
        self._ca, self._certificate = ca_file, certificate
        self._made: Tuple[object, Optional[ssl.SSLContext]] = (None, None)
        if ca_file or certificate:
            self.context()

    def context(self) -> ssl.SSLContext:
        files = [name for name in (self._ca, self._certificate) if name]
        # gevent replaces the class, often after a fork, and cannot use a context of the old one.
        stamp = [os.getpid(), ssl.SSLContext, *(os.stat(name).st_mtime_ns for name in files)]
        if self._made[1] is None or self._made[0] != stamp:
            try:
                made = ssl.create_default_context(cafile=self._ca)
            except ssl.SSLError as e:
                raise ssl.SSLError(e.errno, f"the CA file {self._ca} has no certificate in PEM format: {e}") from e
            made.minimum_version = ssl.TLSVersion.TLSv1_2
            if self._certificate:
                key = os.path.splitext(self._certificate)[0] + ".key"
                try:
                    made.load_cert_chain(self._certificate, key if os.path.exists(key) else None)
                except ssl.SSLError as e:
                    raise ssl.SSLError(e.errno, f"{self._certificate} is no client certificate with its key in it or in {key}: {e}") from e
            self._made = (stamp, made)
        return self._made[1]  # type: ignore[return-value]


class Http:
    """Sends calls, and keeps connections open for the next ones."""

    def __init__(self, world: Any, trust: Trust) -> None:
        self._world, self._trust = world, trust
        # By process, loop and node. After a fork the parent has the same connections, and both
        # processes would read each other's answers. A connection of another loop cannot be
        # used.
        self._pools: Dict[Tuple[int, Any, str], Pool] = {}

    async def send(self, method: str, base: str, path: str, headers: Mapping[str, str], body: bytes, deadline: float,
                   sending: Callable[[], None] = lambda: None, lane: str = "") -> Answer:
        """Makes one call. It calls sending before the first byte is written."""
        url = _split(base)
        fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        head = f"{method} {url.path}{path} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {len(body)}\r\n{fields}\r\n".encode("latin-1")
        pool = self._pool(base)
        stream = pool.idle(lane)
        if stream is None:
            self._trim(base)
            try:
                stream = await pool.wait(lane, deadline)
            except Exception as e:
                raise NeverSent(f"{base} cannot be reached: {str(e) or type(e).__name__}") from e
        sending()
        sent, reader, written = time.monotonic(), None, False
        try:
            # A proxy may refuse a large call with 413, and close the connection without reading the rest.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                await stream.write(head + body, deadline)
                written = True
            reader = _Reader(stream, deadline)
            status, told, data, reusable = await reader.answer()
        except ValueError as e:
            stream.close()
            raise Unreadable(f"{base} sent a response that is not HTTP: {e}") from e
        except BaseException as e:
            if isinstance(e, TimeoutError) and reader and not reader.began:
                pool.await_response(lane, stream, reader.discard)
            else:  # so the node also sees that a cancelled caller has left
                stream.close()
            raise
        if reusable and written:
            pool.put(lane, stream)
        else:
            stream.close()
        return Answer(status, told, data, sent)

    async def dismiss(self) -> None:
        """Ends the tasks that connect, or await overdue responses."""
        for key, pool in self._pools.copy().items():
            if key[:2] == (os.getpid(), self._world.place()):
                await pool.dismiss()

    def close(self) -> None:
        for key in list(self._pools):
            if pool := self._pools.pop(key, None):
                pool.close(key[:2] == (os.getpid(), self._world.place()))

    def _pool(self, base: str) -> Pool:
        """Returns the connections that can be used here. There is no lock, because a fork
        could copy a lock that is held."""
        here = (os.getpid(), self._world.place(), base)
        if pool := self._pools.get(here):
            return pool
        for key in list(self._pools):
            if (key[0] != here[0] or self._world.gone(key[1])) and (pool := self._pools.pop(key, None)):
                pool.close(here=False)
        return self._pools.setdefault(here, Pool(self._world, functools.partial(_connect, self._world, self._trust, base)))

    def _trim(self, base: str) -> None:
        """Closes most idle connections to other nodes, so that a fail-over does not add up files."""
        here = (os.getpid(), self._world.place())
        for key, pool in self._pools.copy().items():
            if key[:2] == here and key[2] != base:
                pool.trim(_KEPT_ELSEWHERE)


async def _connect(world: Any, trust: Trust, base: str, deadline: float) -> Any:
    url = _split(base)
    tls = trust.context() if url.scheme == "https" else None
    return await world.connect(url.hostname, url.port or (443 if tls else 80), tls, deadline)


class _Reader:
    """Reads one answer."""

    def __init__(self, stream: Any, deadline: float) -> None:
        self._stream, self._deadline, self._data = stream, deadline, b""
        self.began = False  #: a part of the answer was read

    async def discard(self, deadline: float) -> bool:
        """Reads an answer that has come too late, and reports whether the connection can be used again."""
        self._deadline = deadline
        return (await self.answer())[3]

    async def answer(self) -> Tuple[int, Any, bytes, bool]:
        status = 100
        while status < 200:
            first, _, head = (await self._until(b"\r\n\r\n")).partition(b"\n")
            line = first.split(None, 2)
            if len(line) < 2 or not line[0].startswith(b"HTTP/1.") or not line[1].isdigit():
                raise Unreadable("the server does not speak HTTP/1.1")
            status, headers = int(line[1]), Headers(head)
        length = headers.get("Content-Length")
        reusable = line[0] == b"HTTP/1.1" and str(headers.get("Connection", "")).lower() != "close"
        if headers.get("Transfer-Encoding", "").lower() == "chunked":
            body = await self._chunks()
        elif status in (204, 304):
            body = b""
        elif length is not None and length.isdigit():
            body = await self._exactly(int(length))
        else:
            body, reusable = await self._rest(), False
        return status, headers, body, reusable and not self._data

    async def _more(self) -> None:
        data = await self._stream.read(self._deadline)
        if not data:
            raise ConnectionError("the connection ended before the response was complete")
        self._data += data
        self.began = True

    async def _until(self, mark: bytes) -> bytes:
        while mark not in self._data:
            if len(self._data) > 1 << 16:
                raise Unreadable("the response headers are too large")
            await self._more()
        found, self._data = self._data.split(mark, 1)
        return found + mark

    async def _exactly(self, length: int) -> bytes:
        if length > _MOST:
            raise Unreadable("the response is too large")
        if length == len(self._data):
            whole, self._data = self._data, b""
            return whole
        parts, missing = [self._data], length - len(self._data)
        while missing > 0:
            self._data = b""
            await self._more()
            parts.append(self._data)
            missing -= len(self._data)
        whole = b"".join(parts)
        self._data = whole[length:]
        return whole[:length]

    async def _chunks(self) -> bytes:
        whole = b""
        while True:
            size = int((await self._until(b"\r\n")).split(b";")[0], 16)
            if size == 0:
                while await self._until(b"\r\n") != b"\r\n":
                    pass  # trailers
                return whole
            if len(whole) + size > _MOST:
                raise Unreadable("the response is too large")
            whole += (await self._exactly(size + 2))[:-2]

    async def _rest(self) -> bytes:
        try:
            while len(self._data) <= _MOST:
                await self._more()
        except ConnectionError:
            return self._data
        raise Unreadable("the response is too large")
