"""Notes the errors that leave a handler and that an error handler turns into a response. The status
of that response does not say whether the work ran: an SDK may fail with 429 after the charge."""

from __future__ import annotations

import contextlib
import sys
from typing import Any

from ..errors import Failed, NotStarted, _note, _verdicts
from .before_handler import was_raised_before_handler
from .thrown import _ERROR_HANDLING_MODULES, unwrap_exception_group

#: the errors with which a handler chooses its response
_HTTP_ERRORS = frozenset((
    "starlette.exceptions.HTTPException", "fastapi.exceptions.RequestValidationError", "werkzeug.exceptions.HTTPException",
    "django.http.response.Http404", "django.http.multipartparser.MultiPartParserError", "django.core.exceptions.PermissionDenied",
    "django.core.exceptions.BadRequest", "django.core.exceptions.SuspiciousOperation", "rest_framework.exceptions.APIException",
))


class Escaped(Exception):
    """Stands for such an error among the verdicts of a request. Its argument is the error's class."""


class Early(Exception):
    """Stands for an error that was raised before the handler, as by a dependency that authenticates."""


def note_escape(error: BaseException, handler: Any) -> None:
    """Notes an error that a framework has caught, if the handler may have run before it."""
    if isinstance(error, (NotStarted, Failed)) and error.key is None:
        return
    if was_raised_before_handler(error, handler):
        _verdicts.get([]).append(Early())
    elif not any(f"{kind.__module__}.{kind.__name__}" in _HTTP_ERRORS for kind in type(error).__mro__):
        _verdicts.get([]).append(Escaped(type(unwrap_exception_group(error)).__name__))


def note_asgi(error: BaseException | None, scope: Any) -> None:
    """Notes the error that Starlette is handling while it sends a response."""
    if error and error.__traceback__ and error.__traceback__.tb_frame.f_globals.get("__name__") in _ERROR_HANDLING_MODULES:
        note_escape(error, scope.get("endpoint"))


def watched_scope(scope: dict[str, Any]) -> dict[str, Any]:
    """Returns the scope for an application. A BaseHTTPMiddleware sends the response from another task, where the error cannot be seen."""
    return _ErrorTrackingASGIScope(scope) if "starlette._exception_handler" in sys.modules else scope


class _ErrorTrackingASGIScope(dict[str, Any]):
    """Starlette keeps its error handlers in the scope, since 0.28."""

    def __setitem__(self, name: str, value: Any) -> None:
        if name == "starlette.exception_handlers":
            by_class, *others = value
            value = (_ErrorTrackingHandlerDict(by_class, self), *others)
        super().__setitem__(name, value)


class _ErrorTrackingHandlerDict(dict[Any, Any]):
    """Notes the error for which a handler is looked up."""

    def __init__(self, handlers: dict[Any, Any], scope: _ErrorTrackingASGIScope) -> None:
        super().__init__(handlers)
        self._scope = scope

    def __getitem__(self, kind: Any) -> Any:
        note_asgi(sys.exc_info()[1], self._scope)
        return super().__getitem__(kind)


def watch_flask(app: Any) -> None:
    """Watches the Flask applications behind a WSGI application. Before 2.3, Flask may lack signals,
    and then only one is found, behind middleware that shows it."""
    for _ in range(8):  # layers of middleware
        app = getattr(app, "__self__", app)
        if hasattr(app, "handle_user_exception") and "flask" in sys.modules:
            _hook_flask_error_handler(app)
            break
        app = getattr(app, "app", None) or getattr(app, "wsgi_app", None)
    with contextlib.suppress(KeyError, RuntimeError):  # there is no Flask, or one without signals
        sys.modules["flask"].request_started.connect(_hook_flask_errors_if_guarded)
        sys.modules["flask"].got_request_exception.connect(_record_unhandled_flask_error)


def _hook_flask_errors_if_guarded(app: Any, **_: Any) -> None:
    if _verdicts.get(None) is not None:
        _hook_flask_error_handler(app)


def _hook_flask_error_handler(app: Any) -> None:
    """No signal shows the errors that have an error handler. An extension may since have put its own method in front."""
    handle = app.handle_user_exception
    if getattr(handle, "__module__", None) == __name__:
        return

    def record_and_handle_error(error: Exception) -> Any:
        note_escape(error, app.view_functions.get(sys.modules["flask"].request.endpoint))
        return handle(error)

    app.handle_user_exception = record_and_handle_error


def _record_unhandled_flask_error(app: Any, exception: BaseException, **_: Any) -> None:
    """Also gets the errors of after_request."""
    _note(exception)
    note_escape(exception, app.view_functions.get(sys.modules["flask"].request.endpoint))
