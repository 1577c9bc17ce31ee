"""What the exceptions of a handler mean, also those that its framework catches."""

from __future__ import annotations

import contextlib
import sys
from typing import Any, Iterator, List, Optional

from .._values import json_bytes
from ..errors import Error, _verdicts
from .messages import Response, named

#: the modules in which frameworks turn the exception of a handler into a response. A verdict
#: that is caught anywhere else says nothing, so that a 500 is a doubt.
_ERROR_HANDLING_MODULES = frozenset((
    "flask.app", "django.core.handlers.base", "django.core.handlers.exception", "rest_framework.views",
    "starlette.middleware.base", "starlette.middleware.errors", "starlette.middleware.exceptions", "starlette._exception_handler",
))


@contextlib.contextmanager
def watching() -> Iterator[List[BaseException]]:
    """Collects the NotStarted and Failed of the code inside."""
    noted: List[BaseException] = []
    reset_token = _verdicts.set(noted)
    try:
        yield noted
    finally:
        _verdicts.reset(reset_token)


def escaped(noted: List[BaseException]) -> Optional[Error]:
    """Returns the verdict that has left the handler. A traceback begins at the frame that
    caught its exception. No hook of a framework sees those that an error handler takes."""
    caught = {e for e in noted if e.__traceback__ and e.__traceback__.tb_frame.f_globals.get("__name__") in _ERROR_HANDLING_MODULES}
    verdict = caught.pop() if len(caught) == 1 else None
    return verdict if isinstance(verdict, Error) and verdict.key is None else None


def unwrap_exception_group(error: BaseException) -> object:
    """Returns the only error in the exception groups of older versions of Starlette, or error."""
    inner: Any = error
    while isinstance(getattr(inner, "exceptions", None), tuple) and len(inner.exceptions) == 1:
        inner, = inner.exceptions
    return inner


def unwrapped(error: BaseException, noted: List[BaseException]) -> BaseException:
    """Returns the verdict that is in such a group, or error."""
    verdict = escaped(noted)
    return verdict if verdict and verdict is unwrap_exception_group(error) else error


def answer_in(error: Any) -> Optional[Response]:
    """Returns the response that an exception of a framework stands for."""
    def is_http_exception_of_module(module: str) -> bool:
        return isinstance(error, getattr(sys.modules.get(module), "HTTPException", ()))

    with contextlib.suppress(Exception):  # then it is an exception like any other
        if is_http_exception_of_module("werkzeug.exceptions"):
            response = error.get_response()
            return Response(response.status_code, named(response.headers), response.get_data())
        if is_http_exception_of_module("starlette.exceptions"):
            headers = named((error.headers or {}).items())
            if is_http_exception_of_module("fastapi.exceptions"):
                return Response(error.status_code, [*headers, ("Content-Type", "application/json")], json_bytes({"detail": error.detail}))
            return Response(error.status_code, [*headers, ("Content-Type", "text/plain; charset=utf-8")], error.detail.encode())
    return None
