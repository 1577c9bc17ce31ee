"""Notes the errors that leave a handler and that an error handler turns into a response. The status
of that response does not say whether the work ran: an SDK may fail with 429 after the charge."""

from __future__ import annotations

import inspect
import sys
import traceback
from typing import Any

from ..errors import Failed, NotStarted, _verdicts
from .thrown import _DISPATCHERS

#: the errors with which a handler chooses its response
_HTTP_ERRORS = frozenset((
    "starlette.exceptions.HTTPException", "fastapi.exceptions.RequestValidationError", "werkzeug.exceptions.HTTPException",
    "django.http.response.Http404", "django.http.multipartparser.MultiPartParserError", "django.core.exceptions.PermissionDenied",
    "django.core.exceptions.BadRequest", "django.core.exceptions.SuspiciousOperation", "rest_framework.exceptions.APIException",
))


class Escaped(Exception):
    """Stands for such an error among the verdicts of a request. Its argument is the error's class."""


def note_escape(error: BaseException, handler: Any) -> None:
    """Notes an error that a framework has caught, if the handler may have run before it."""
    if isinstance(error, (NotStarted, Failed)) and error.key is None:
        return
    if any(f"{kind.__module__}.{kind.__name__}" in _HTTP_ERRORS for kind in type(error).__mro__):
        return
    if _after_start(error, handler):
        _verdicts.get([]).append(Escaped(type(error).__name__))


def _after_start(error: BaseException, handler: Any) -> bool:
    """An error of a decorator or dependency, as of authentication, has not passed through the handler.
    One that a dependency raises afterwards has passed through its exit."""
    code = getattr(inspect.unwrap(handler), "__code__", None)
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    return code is None or any(frame.f_code is code or frame.f_code.co_name in ("__exit__", "__aexit__") for frame in frames)


def note_asgi(error: BaseException | None, scope: Any) -> None:
    """Notes the error that Starlette is handling while it sends a response."""
    if error and error.__traceback__ and error.__traceback__.tb_frame.f_globals.get("__name__") in _DISPATCHERS:
        note_escape(error, scope.get("endpoint"))


def watch_flask(app: Any) -> None:
    """Watches the Flask application behind a WSGI application, if there is one. No signal of Flask
    shows the errors that have an error handler."""
    for _ in range(8):  # layers of middleware
        app = getattr(app, "__self__", app)
        if hasattr(app, "handle_user_exception"):
            break
        app = getattr(app, "app", None) or getattr(app, "wsgi_app", None)
    flask, handle = sys.modules.get("flask"), getattr(app, "handle_user_exception", None)
    if flask is None or handle is None:
        return

    def noting(error: Exception) -> Any:
        note_escape(error, app.view_functions.get(flask.request.endpoint))
        return handle(error)

    app.handle_user_exception = noting
