"""The middleware for Django::

    MIDDLEWARE += ["onced.django.Idempotent"]  # after the one that sets the user
    ONCED = {"caller": "shop.auth.who", "paths": ["/payments/"]}

    # shop/auth.py
    def who(request):
        return request.user.pk

The first POST, PUT, PATCH or DELETE with an Idempotency-Key is run, and every repetition gets
the same answer. ``ONCED`` has the arguments of onced.web.Guard. Its member ``client`` has those of
onced.Onced, with the endpoints as a list in ``endpoints``, or is an Onced.

If ``who`` returns nothing for a view of Django REST framework, the view's authenticators are
run, and ``who`` is asked again.
"""

from __future__ import annotations

import contextlib
import copy
import io
import time
from typing import TYPE_CHECKING, Any, AsyncIterator, Callable, Dict, Iterator, List, Optional, Tuple, TypeVar, overload

from asgiref.sync import async_to_sync
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, RequestDataTooBig
from django.http import HttpResponse, RawPostDataException, UnreadablePostError
from django.urls import Resolver404, resolve
from django.utils.module_loading import import_string

from ._guard import environ
from ._guard.escapes import note_escape
from ._guard.messages import GUARD, named
from ._guard.method_field import MethodFieldCheck
from ._guard.stray import MOST_SEARCHED
from ._nodes import nodes_of
from ._tx import isolated
from ._tx_django import Django
from ._world import run
from .client import Key, Onced
from .errors import Refused, _note
from .web import Guard, Request, Response, header_name, nobody

if TYPE_CHECKING:
    from ._decorators import Converted, Recorded

T = TypeVar("T")


class Idempotent:
    """Guards the views. The settings are read when the server starts."""

    def __init__(self, get_response: Callable[[Any], Any]) -> None:
        rules = dict(getattr(settings, "ONCED", {}))
        if "caller" not in rules:
            raise ValueError('ONCED["caller"]: name a function that tells who sent a request, or "none" if there is one caller alone')
        caller = rules.pop("caller")
        if isinstance(caller, str) and caller != "none":
            caller = import_string(caller)
        client, endpoints = rules.pop("client", {}), rules.pop("endpoints", None)
        if not isinstance(client, Onced):
            try:
                options = dict(client)
            except (TypeError, ValueError):
                raise TypeError('ONCED["client"]: use an Onced, or its arguments as in {"endpoints": ["http://127.0.0.1:4747"]}, '
                                f"not {type(client).__name__}") from None
            endpoints = options.pop("endpoints", endpoints)
            given = [] if endpoints is None else [nodes_of(endpoints) if isinstance(endpoints, str) else endpoints]
            client = Onced(*given, **options)
        self._get_response, self._guard = get_response, Guard(client, caller, **rules)

    def __call__(self, request: Any) -> Any:
        meta, prefix = request.META, request.path.removesuffix(request.path_info) if request.path.endswith(request.path_info) else ""
        prefix = prefix or meta.get("SCRIPT_NAME", "")
        if not self._guard.guards(request.method, request.path, self._guard.key_header.variable in meta, prefix=prefix, headers=lambda: environ.headers_of(meta)):
            check = self._guard.method_field_check(request.method, request.path, lambda: environ.headers_of(meta), prefix=prefix)
            if check:
                return self._pass_unless_refused(check, request)
            search = self._guard.search(request.method, request.path, meta.get("QUERY_STRING", "").encode("latin-1", "replace"), prefix=prefix)
            if search:
                search.feed(_small_body(request))
            return self._get_response(request)
        arrived = time.time()
        try:
            body = _body(request, self._guard.max_body)
        except Refused as e:
            return _response(self._guard.refuse(e, environ.headers_of(meta)))
        path, query = request.get_full_path().split("?")[0], meta.get("QUERY_STRING", "")
        asked = Request(request.method, path, query, named(line for line in request.headers.items() if line[1]), request.body)
        sent = Request(request.method, environ.sent_path(meta, path), query, environ.headers_of(meta), body)
        changes: Dict[str, Optional[str]] = {}
        own: List[Tuple[Any, Response]] = []  # the view's response, and what the guard got of it

        async def who() -> Any:
            return _caller(self._guard.caller, request)

        async def answer() -> Response:
            before = _replace(request, changes)
            try:
                given = self._get_response(request)
                head = Response(given.status_code, named(given.items()), b"")
                own.append((given, head._replace(body=_content(given, head.length()))))
                return own[0][1]
            finally:
                _replace(request, {name: value for name, value in before.items() if name in (GUARD, "Accept-Encoding")})

        modified_before = _session_is_modified(request)
        response = run(self._guard.serve(asked, who, answer, prefix=prefix, sent=sent, changes=changes, arrived=arrived))
        # Django keeps cookies apart from the headers, and its SessionMiddleware sets its own outside of the guard.
        if own and (own[0][0].cookies or _session_is_modified(request) and not modified_before):
            self._guard.session_warnings.warn_of_cookie(sent, response)
        if not own or response.body is not own[0][1].body:
            return _response(response)
        given, headers = own[0][0], dict(response.headers)
        for name, value in list(given.items()):
            if headers.get(header_name(name)) != value:
                del given[name]
        for name, value in headers.items():
            given.setdefault(name, value)
        return given

    def _pass_unless_refused(self, check: MethodFieldCheck, request: Any) -> Any:
        try:
            check.check_query(request.META.get("QUERY_STRING", ""))
            if check.is_form:
                _check_form(check, request, self._guard.max_body)
            response = self._get_response(request)
            if check.refusal:  # Django has made an error page of it
                raise check.refusal
        except Refused as e:
            return _response(self._guard.refuse(e, environ.headers_of(request.META)))
        return response

    def process_exception(self, request: Any, exception: BaseException) -> None:
        _note(exception)
        note_escape(exception, getattr(request.resolver_match, "func", None))


def _session_is_modified(request: Any) -> bool:
    return bool(getattr(getattr(request, "session", None), "modified", False))


def _check_form(check: MethodFieldCheck, request: Any, held_back: int) -> None:
    """Is never the first to read request.POST: the view could then neither read the body nor choose its upload handlers."""
    if hasattr(request, "_body"):
        check.check_chunk(request.body, last=True)
    elif request._read_started:
        for name, values in request.POST.lists():
            for value in values:
                check.check_field(name, value)
    else:
        length = environ.length_of(request.META)
        request._stream = check.checked_input(request._stream, length, held_back)
        if length and "wsgi.input" in request.META:
            request.META["wsgi.input"] = request._stream


def _small_body(request: Any) -> bytes:
    """Returns the body if it is short and no upload. Django keeps it for the view."""
    with contextlib.suppress(Exception):  # the view meets the same error
        if (environ.length_of(request.META) or 0) in range(1, MOST_SEARCHED) and not request.content_type.startswith("multipart/"):
            return bytes(request.body)
    return b""


def _body(request: Any, limit: int) -> bytes:
    """Returns the whole body, and leaves it for the view."""
    length = environ.length_of(request.META)
    try:
        if (length or 0) > max(limit, settings.DATA_UPLOAD_MAX_MEMORY_SIZE or 0):
            raise Refused("request_too_large", f"the body is larger than the {limit} bytes that are guarded")
        body: bytes = request.body
    except RequestDataTooBig as e:
        raise Refused("request_too_large", "the body is larger than DATA_UPLOAD_MAX_MEMORY_SIZE") from e
    except UnreadablePostError as e:
        raise Refused("invalid_request", "the body could not be read; nothing was run") from e
    except RawPostDataException as e:
        raise ImproperlyConfigured("another middleware has read the body, as request.POST does: put onced.django.Idempotent before it, "
                                   "or have it read request.body first") from e
    if len(body) < (length or 0):
        raise environ.cut(len(body))
    if length is None and not body and "wsgi.input" in request.META:
        # Django does not see a chunked body, but a view can read it from the server.
        body = environ.read(request.META, limit)
        request.META["wsgi.input"] = io.BytesIO(body)
    return body


def _replace(request: Any, headers: Dict[str, Optional[str]]) -> Dict[str, Optional[str]]:
    with contextlib.suppress(AttributeError):
        del request.headers  # a cached property
    return environ.replace(request.META, headers)


def _caller(function: Any, request: Any) -> Any:
    """Asks who sent a request. REST framework would authenticate it only in the view."""
    try:
        caller = function(request)
    except Exception:
        signed_in = _authenticated(request)
        if signed_in is None:
            raise
    else:
        signed_in = _authenticated(request) if nobody(str(caller or "")) else None
        if signed_in is None:
            return caller
    return function(signed_in)


def _authenticated(request: Any) -> Any:
    """Returns a copy of the request with the user that its REST framework view finds, or None.
    On the request itself, the view would take that user for one with a session."""
    try:
        match = resolve(request.path_info, getattr(request, "urlconf", None))
    except Resolver404:
        return None
    if not hasattr(getattr(match.func, "cls", None), "get_authenticators"):
        return None
    from rest_framework.exceptions import APIException

    signed_in = copy.copy(request)
    vars(signed_in).update(vars(request), resolver_match=match, read=io.BytesIO(request.body).read)  # the view needs the stream unread
    view = match.func.cls(**match.func.initkwargs)
    view.action_map = getattr(match.func, "actions", {})
    view.setup(signed_in, *match.args, **match.kwargs)
    view.request = view.initialize_request(signed_in, *match.args, **match.kwargs)
    try:
        return signed_in if view.request.successful_authenticator else None
    except APIException:
        return None


def _content(response: Any, length: Optional[int]) -> bytes:
    """Returns the body of a view's response, which can still be sent afterwards."""
    if not response.streaming:
        return bytes(response.content[:length])
    body, stream = bytearray(), response.streaming_content

    def again() -> Iterator[bytes]:
        yield bytes(body)
        yield from stream

    async def collect() -> None:
        async for data in stream:
            body.extend(data)

    async def collected() -> AsyncIterator[bytes]:
        yield bytes(body)

    if getattr(response, "is_async", False):
        async_to_sync(collect)()
        response.streaming_content = collected()
    else:
        for data in stream:
            body.extend(data)
            if length is not None and len(body) >= length:
                break
        response.streaming_content = again()
    return bytes(body[:length])


def _response(response: Response) -> Any:
    given = HttpResponse(response.body, status=response.status)
    del given["Content-Type"]
    for name, _ in response.headers:
        given[name] = response.header(name)  # Django has one line for each name
    return given


@overload
def tx(client: Onced, *, key: Key, using: Optional[str] = None, returns: Callable[..., T], **options: Any) -> Converted[T]: ...


@overload
def tx(client: Onced, *, key: Key, using: Optional[str] = None, returns: None = None, **options: Any) -> Recorded: ...


def tx(client: Onced, *, key: Key, using: Optional[str] = None, **options: Any) -> Any:
    """Like ``Onced.tx``, for the PostgreSQL database with the alias ``using``. It refuses to
    run inside ``atomic``, so test it with a TransactionTestCase. It refuses a write on another alias."""
    if not isinstance(client, Onced):
        raise TypeError("client: Django's transactions need an Onced")
    return client._decorator(isolated(lambda *_, **__: Django(using), options.pop("isolation", None)), key=key, **options)
