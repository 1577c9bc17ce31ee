"""The middleware for WSGI: Flask and others::

    from onced import Onced
    from onced.wsgi import Idempotent

    def who(environ):
        with app.request_context(environ):
            return session.get("user_id")  # Flask has verified its signature

    app.wsgi_app = Idempotent(app.wsgi_app, client=Onced(), caller=who)

The first POST, PUT, PATCH or DELETE with an Idempotency-Key is run, and every repetition gets
the same answer. A replay does not reach the application, so ``who`` must verify the caller itself.
"""

from __future__ import annotations

import http.client
import io
import time
from typing import Any, Callable, Dict, Iterable, Iterator, Optional, Union
from urllib.parse import quote

from ._guard.environ import headers_of, length_of, read, replace, sent_path
from ._guard.escapes import watch_flask
from ._guard.messages import named
from ._guard.method_field import MethodFieldCheck
from ._guard.routes import PATH_SAFE
from ._guard.stray import SearchedInput
from ._log import log
from ._world import run
from .client import Onced
from .errors import Refused
from .web import Guard, Request, Response, header_name


class Idempotent:
    """Guards a WSGI application. ``caller`` gets the environ. The other arguments are those
    of onced.web.Guard."""

    def __init__(self, app: Any, *, client: Onced, caller: Union[str, Callable[[Dict[str, Any]], Any]], **rules: Any) -> None:
        if not isinstance(client, Onced):
            raise TypeError("client: a WSGI application needs an Onced")
        self._app, self._guard = app, Guard(client, caller, **rules)
        watch_flask(app)

    def __call__(self, environ: Dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        prefix = environ.get("SCRIPT_NAME", "")
        method, path = environ["REQUEST_METHOD"], prefix + environ.get("PATH_INFO", "")
        if not self._guard.guards(method, path, self._guard.key_header.variable in environ, prefix=prefix, headers=lambda: headers_of(environ)):
            check = self._guard.method_field_check(method, path, lambda: headers_of(environ), prefix=prefix)
            if check:
                return self._pass_unless_refused(check, environ, start_response)
            search = self._guard.search(method, path, environ.get("QUERY_STRING", "").encode("latin-1", "replace"), prefix=prefix)
            if search and "wsgi.input" in environ:
                environ["wsgi.input"] = SearchedInput(environ["wsgi.input"], search)
            return self._app(environ, start_response)  # type: ignore[no-any-return]
        app, arrived = _Run(self._app), time.time()
        try:
            body = read(environ, self._guard.max_body)
        except Refused as e:
            return app.give(self._guard.refuse(e, headers_of(environ)), start_response)
        request = Request(method, quote(path.encode("latin-1"), PATH_SAFE), environ.get("QUERY_STRING", ""), headers_of(environ), body)
        changes: Dict[str, Optional[str]] = {}

        def unread() -> Dict[str, Any]:
            return {**environ, "wsgi.input": io.BytesIO(body), "CONTENT_LENGTH": str(len(body))}

        async def who() -> Any:
            return self._guard.caller(unread())  # type: ignore[operator]

        async def answer() -> Response:
            own = unread()
            replace(own, changes)
            try:
                return app.answer(own)
            finally:  # outer middleware looks for what the application has added
                environ.update({name: value for name, value in own.items() if not name.startswith(("HTTP_", "wsgi."))})

        try:
            sent = request._replace(path=sent_path(environ, request.path))
            return app.give(run(self._guard.serve(request, who, answer, prefix=prefix, sent=sent, changes=changes, arrived=arrived)), start_response)
        except BaseException:
            app.close()
            raise

    def _pass_unless_refused(self, check: MethodFieldCheck, environ: Dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        def start_unless_refused(*head: Any, **more: Any) -> Any:
            if check.refusal:  # the application has made an error page of it
                raise check.refusal
            return start_response(*head, **more)

        def refuse(refusal: Refused) -> Iterable[bytes]:
            return _Run(self._app).give(self._guard.refuse(refusal, headers_of(environ)), start_response)

        try:
            check.check_query(environ.get("QUERY_STRING", ""))
            if check.is_form and (length_of(environ) or environ.get("wsgi.input_terminated")):
                environ["wsgi.input"] = check.checked_input(environ["wsgi.input"], length_of(environ), self._guard.max_body)
        except Refused as e:
            return refuse(e)

        try:
            return self._app(environ, start_unless_refused)  # type: ignore[no-any-return]
        except Exception:
            if not check.refusal:
                raise
            return refuse(check.refusal)


class _Run:
    """One run of the application, and then the iterable for the server. What the application
    does after its answer is complete happens after that was sent."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self._status = ""
        self._names: Dict[str, str] = {}  # of the headers, as the application wrote them
        self._head: Optional[Response] = None
        self._body = bytearray()
        self._iterable: Any = None
        self._rest: Iterator[bytes] = iter(())

    def answer(self, environ: Dict[str, Any]) -> Response:
        try:
            self._iterable = self._app(environ, self._start)
            self._rest = iter(self._iterable)
            for data in self._rest:
                self._body += data
                if self._whole():
                    break
        except Exception:
            if not (self._body and self._whole()):
                raise
            log.exception("the application failed after its response was complete")
        if self._head is None:
            raise RuntimeError("the application ended without a response")
        return self._head._replace(body=bytes(self._body[:self._head.length()]))

    def _start(self, status: str, headers: Any, exc_info: Any = None) -> Callable[[bytes], None]:
        if exc_info and self._body:  # it is too late for an error page
            raise exc_info[1].with_traceback(exc_info[2])
        lines = list(headers)
        self._status, self._names = status, {header_name(name): name for name, _ in lines}
        self._head = Response(int(status.split()[0]), named(lines), b"")
        return self._body.extend

    def _whole(self) -> bool:
        length = self._head.length() if self._head else None
        return length is not None and len(self._body) >= length

    def give(self, response: Response, start_response: Callable[..., Any]) -> Iterable[bytes]:
        if not self._status.startswith(str(response.status)):
            self._status = f"{response.status} {http.client.responses.get(response.status, 'Status')}"
        start_response(self._status, [(self._names.get(name, name), value) for name, value in response.headers])
        self._body[:] = response.body
        return [response.body] if self._iterable is None or type(self._iterable) is list else self

    def __iter__(self) -> Iterator[bytes]:
        yield bytes(self._body)
        for _ in self._rest:
            pass

    def close(self) -> None:
        iterable, self._iterable = self._iterable, None
        if hasattr(iterable, "close"):
            iterable.close()
