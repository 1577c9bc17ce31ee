"""Opens a TCP connection to a name with several addresses, some of which may not respond.

The next address is started after 250 ms, or when one has failed, and the first to connect is
used (RFC 8305). asyncio has an option for that, but uvloop and blocking sockets have none.
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import os
import selectors
import socket
import time
from typing import Any, Collection

_NEXT_ADDRESS_DELAY = 0.25  # seconds
_TIMEOUT_STEPS = 10
_CONNECTING_ERRNOS = (0, errno.EINPROGRESS, errno.EWOULDBLOCK)


def is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def connect(host: str, port: int, timeout: float, deadline: float) -> socket.socket:
    """Gives up at the deadline, or timeout seconds after the last address was started."""
    addresses = list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    error: OSError = TimeoutError("timed out")

    with selectors.DefaultSelector() as selector:
        try:
            timeout_at = deadline
            while addresses or selector.get_map():
                if addresses:
                    try:
                        selector.register(_start_nonblocking_connect(addresses.pop(0)), selectors.EVENT_WRITE)
                    except OSError as e:
                        error = e
                        continue
                    timeout_at = min(deadline, time.monotonic() + timeout)

                remaining = max(0.001, timeout_at - time.monotonic())
                ready = selector.select(min(remaining, _NEXT_ADDRESS_DELAY) if addresses else remaining)
                if not ready and time.monotonic() >= timeout_at:
                    raise TimeoutError("timed out")

                for key, _ in ready:
                    sock: Any = selector.unregister(key.fileobj).fileobj
                    code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                    if not code:
                        return sock  # type: ignore[no-any-return]
                    sock.close()
                    error = OSError(code, os.strerror(code))
            raise error
        finally:
            for key in list(selector.get_map().values()):
                selector.unregister(key.fileobj).fileobj.close()  # type: ignore[union-attr]


def _start_nonblocking_connect(address: Any) -> socket.socket:
    sock = socket.socket(*address[:3])
    sock.setblocking(False)
    code = sock.connect_ex(address[4])
    if code not in _CONNECTING_ERRNOS:
        sock.close()
        raise OSError(code, os.strerror(code))
    return sock


async def first_done(tasks: Collection[asyncio.Task[Any]], timeout: float) -> set[asyncio.Task[Any]]:
    """Waits for the first of the tasks, and returns those that are done. The time is counted in
    steps, and a step that comes late counts once: a blocked loop must not make a healthy node
    look unreachable."""
    for _ in range(_TIMEOUT_STEPS):
        done = (await asyncio.wait(tasks, timeout=timeout / _TIMEOUT_STEPS, return_when=asyncio.FIRST_COMPLETED))[0]
        if done:
            return done
    return set()


async def connect_async(host: str, port: int, timeout: float) -> socket.socket:
    """Like connect. The caller watches the deadline."""
    loop = asyncio.get_running_loop()
    addresses = list(await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    error: BaseException = TimeoutError("timed out")
    tries: dict[asyncio.Task[None], socket.socket] = {}

    try:
        while addresses or tries:
            if addresses:
                address = addresses.pop(0)
                try:
                    sock = socket.socket(*address[:3])
                except OSError as e:
                    error = e
                    continue
                sock.setblocking(False)
                tries[loop.create_task(loop.sock_connect(sock, address[4]))] = sock

            done = await first_done(tries, _NEXT_ADDRESS_DELAY if addresses else timeout)
            if not done and not addresses:
                raise TimeoutError("timed out")

            for task in done:
                failure = task.exception()
                if failure is None:
                    return tries.pop(task)
                tries.pop(task).close()
                error = failure
        raise error
    finally:
        for task, sock in tries.items():
            _cancel_connect_and_close_socket(task, sock)


def _cancel_connect_and_close_socket(task: asyncio.Task[None], sock: socket.socket) -> None:
    """Closes the socket only when the loop has stopped watching it."""
    def close_socket(_: object) -> None:
        sock.close()
        if not task.cancelled():
            task.exception()

    task.cancel()
    task.add_done_callback(close_socket)
