"""The middleware for ASGI: Starlette, FastAPI and others::

    from onced import AsyncOnced
    from onced.asgi import Idempotent

    async def who(request):
        user = await verify(request.headers.get("Authorization"))  # your own check of the token
        return user and user.id

    app.add_middleware(Idempotent, client=AsyncOnced(), caller=who)

A replay runs no dependency of the route, so ``who`` must verify the caller itself.

The first POST, PUT, PATCH or DELETE with an Idempotency-Key is run, and every repetition gets
the same answer. It continues if its caller disconnects. Its answer is sent only when it is complete
and recorded, so do not include paths with streams in ``paths``.

A dependency of FastAPI ends after the response, unless it has ``scope="function"``. It may commit
then, so on its routes the key is recorded only when the application has returned.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import sys
import time
from typing import Any, Awaitable, Callable, Dict, Iterable, List, MutableMapping, Optional, Tuple, Union

from ._guard.answers import for_first_caller
from ._guard.dependencies import ends_after_response
from ._guard.environ import cut
from ._guard.escapes import note_asgi, watched_scope
from ._guard.messages import named
from ._guard.method_field import MethodFieldCheck
from .client import AsyncOnced
from .errors import Refused, _note
from .web import Guard, Headers, Request, Response

Message = MutableMapping[str, Any]

#: with these, a part of an answer would not pass through the guard
_BYPASSES = ("http.response.pathsend", "http.response.zerocopysend", "http.response.trailers")
_PATIENCE = 0.25  # seconds that a complete response waits for the dependencies, which end after the background tasks


class Idempotent:
    """Guards an ASGI application. ``caller`` gets a Starlette Request, and may be a
    coroutine function. The other arguments are those of onced.web.Guard."""

    def __init__(self, app: Any, *, client: AsyncOnced, caller: Union[str, Callable[[Any], Any]], **rules: Any) -> None:
        if not isinstance(client, AsyncOnced):
            raise TypeError("client: an ASGI application needs an AsyncOnced")
        self._app, self._guard = app, Guard(client, caller, **rules)

    async def __call__(self, scope: Message, receive: Callable[[], Any], send: Callable[[Message], Any]) -> None:
        if scope["type"] != "http":
            return await self._app(scope, receive, send)  # type: ignore[no-any-return]
        headers, prefix = _decoded(scope["headers"]), scope.get("root_path") or getattr(self._app, "root_path", "") or ""
        if not self._guard.guards(scope["method"], scope["path"], bool(self._guard.key_header.lines(headers)), prefix=prefix, headers=lambda: headers):
            check = self._guard.method_field_check(scope["method"], scope["path"], lambda: headers, prefix=prefix)
            if check:
                return await self._pass_unless_refused(check, scope, receive, send)
            search = self._guard.search(scope["method"], scope["path"], scope.get("query_string", b""), prefix=prefix)
            return await self._app(scope, search.receiver(receive) if search else receive, send)  # type: ignore[no-any-return]
        arrived = time.time()
        try:
            body = await self._read(receive, dict(headers).get("Content-Length", ""))
        except Refused as e:
            with contextlib.suppress(OSError):  # the caller may be gone
                await _give(self._guard.refuse(e, headers), send)
            return None
        path = (scope.get("raw_path") or scope["path"].encode()).split(b"?")[0].decode("latin-1")
        request = Request(scope["method"], path, scope.get("query_string", b"").decode("latin-1"), headers, body)
        run = _Run(self._app, scope, body, receive, send)
        had_session = _has_session(scope)

        async def whole_body() -> Message:
            return {"type": "http.request", "body": body}

        async def who() -> Any:
            from starlette.requests import Request as Starlette

            identity = self._guard.caller(Starlette(scope, whole_body))  # type: ignore[operator]
            return await identity if inspect.isawaitable(identity) else identity

        try:
            # If the caller disconnects, the run still continues until its outcome is recorded.
            served = self._guard.serve(request, who, run.answer, prefix=prefix, changes=run.changes, checks=run.checks, arrived=arrived)
            response = await self._guard.world.finish(served)
            if _has_session(scope) and not had_session:  # Starlette's SessionMiddleware sets the cookie outside of the guard
                self._guard.session_warnings.warn_of_cookie(request, response)
            await run.give(response)
        finally:
            run.sent.set()
        await run.ended()

    async def _pass_unless_refused(self, check: MethodFieldCheck, scope: Message, receive: Callable[[], Any], send: Callable[[Message], Any]) -> None:
        responding = False

        async def send_unless_refused(message: Message) -> None:
            nonlocal responding
            if responding or not check.refusal:
                responding = True
                await send(message)

        try:
            check.check_query(scope.get("query_string", b"").decode("latin-1"))
            await self._app(scope, await check.checked_receive(receive, self._guard.max_body) if check.is_form else receive, send_unless_refused)
        except Exception:
            if responding or not check.refusal:
                raise
        if check.refusal and not responding:
            with contextlib.suppress(OSError):  # the caller may be gone
                await _give(self._guard.refuse(check.refusal, _decoded(scope["headers"])), send)

    async def _read(self, receive: Callable[[], Any], length: str) -> bytes:
        body = bytearray()
        while len(body) <= self._guard.max_body:
            message = await receive()
            if message["type"] != "http.request":
                raise cut(len(body))
            body += message.get("body", b"")
            if not message.get("more_body"):
                break
        if not body and length.strip(" 0"):
            raise cut(0)
        return bytes(body)


def _has_session(scope: Message) -> bool:
    session = scope.get("session")
    return isinstance(session, dict) and len(session) > 0  # other kinds of session may be loaded by a look at them


def _decoded(lines: Iterable[Tuple[bytes, bytes]]) -> Headers:
    return named((name.decode("latin-1"), value.decode("latin-1")) for name, value in lines)


def _encoded(headers: Iterable[Tuple[str, Optional[str]]]) -> Any:
    return [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in headers if value is not None]


async def _give(response: Response, send: Callable[[Message], Any]) -> None:
    await send({"type": "http.response.start", "status": response.status, "headers": _encoded(response.headers)})
    await send({"type": "http.response.body", "body": response.body})


class _Run:
    """One run of the application."""

    def __init__(self, app: Any, scope: Message, body: bytes, receive: Callable[[], Any], send: Callable[[Message], Any]) -> None:
        self.changes: Dict[str, Optional[str]] = {}
        self.checks: List[Callable[[], Awaitable[None]]] = []
        self.sent = asyncio.Event()  # the caller has the answer, or will not get it
        self._app, self._scope, self._outer_receive, self._outer_send = app, scope, receive, send
        self._unread = [body]
        self._head: Optional[Response] = None
        self._body = bytearray()
        self._whole = asyncio.Event()
        self._task: Any = None
        self._own_scope = scope
        self._error_page = False  # the response is made of an exception, or reports one
        self._ends_later = False  # the effect is not durable before the application has returned
        self._given = False

    async def answer(self) -> Response:
        """Returns the answer as soon as it is complete. The caller does not wait for what
        the application does after that, such as a background task, unless a dependency is open."""
        kept = [line for line in _decoded(self._scope["headers"]) if line[0] not in self.changes]
        own = {"headers": _encoded([*kept, *self.changes.items()]),
               "extensions": {name: value for name, value in (self._scope.get("extensions") or {}).items() if name not in _BYPASSES}}
        scope = self._own_scope = watched_scope({**self._scope, **own})
        self._task = asyncio.ensure_future(self._start(scope))
        whole = asyncio.ensure_future(self._whole.wait())
        try:
            await asyncio.wait({self._task, whole}, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self._task.cancel()  # the claim is lost. An application that finishes anyway has its outcome recorded
            await asyncio.wait({self._task, whole}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            whole.cancel()
            self._scope.update({name: value for name, value in scope.items() if name not in own})  # outer middleware looks for the route
        if self._head is None or not self._whole.is_set():
            task, self._task = self._task, None
            task.result()  # raises what the application raised
            raise RuntimeError("the application ended without a complete response")
        response = self._head._replace(body=bytes(self._body[:self._head.length()]))
        if self._ends_later:
            await self._returned(response)
        return response

    async def _returned(self, response: Response) -> None:
        """Waits until the application has returned. If that takes long, the caller gets the response before it is recorded."""
        task, self._task = self._task, None
        try:
            await asyncio.wait({task}, timeout=_PATIENCE)
            if not task.done():
                with contextlib.suppress(Exception):  # the caller may be gone, which says nothing about the effect
                    await self.give(for_first_caller(response, "unrecorded"))
                self.sent.set()
                await asyncio.wait({task})
        except asyncio.CancelledError:
            task.cancel()  # the claim is lost
            await asyncio.wait({task})
        try:
            task.result()
        except Exception as e:  # wrapped, so that it passes neither for a verdict nor for a response
            raise RuntimeError("the application failed after its response, so a dependency may not have committed") from e

    async def give(self, response: Response) -> None:
        if not self._given:
            self._given = True
            await _give(response, self._outer_send)

    async def _start(self, scope: Message) -> None:
        for check in self.checks:  # other handlers may have blocked the loop since the claim
            await check()
        await self._app(scope, self._receive, self._send)

    async def ended(self) -> None:
        if self._task:
            await self._task

    async def _receive(self) -> Any:
        if self._unread:
            return {"type": "http.request", "body": self._unread.pop(), "more_body": False}
        await self._whole.wait()  # the application is not told if the caller disconnects, so that the run continues
        await self.sent.wait()
        return await self._outer_receive()

    async def _send(self, message: Message) -> None:
        if self._whole.is_set():
            return
        ended = False
        if message["type"] == "http.response.start":
            _note(sys.exc_info()[1])  # an error page is sent while its exception is handled
            note_asgi(sys.exc_info()[1], self._own_scope)
            self._head = Response(message["status"], _decoded(message.get("headers", ())), b"")
            self._error_page = message["status"] >= 500 or sys.exc_info()[1] is not None
            self._ends_later = not self._error_page and ends_after_response(self._own_scope)
        elif message["type"] != "http.response.body":
            await self._outer_send(message)  # such as early hints
            return
        elif self._head is None:
            raise RuntimeError("the application sent a body before its status")
        else:
            self._body += message.get("body", b"")
            ended = not message.get("more_body")
        length = self._head.length()
        if ended or length is not None and len(self._body) >= length:
            self._whole.set()
            if self._error_page:  # Starlette raises the exception again, and the guard must first see who caught it
                await self.sent.wait()
