"""Lets a web framework respond to its own exception, such as Http404, when that has rolled a tx back."""

from __future__ import annotations

import functools
import sys

from .errors import NotStarted

_HTTP_ERRORS = (
    ("django.http", "Http404"), ("django.core.exceptions", "PermissionDenied"), ("django.core.exceptions", "BadRequest"),
    ("django.core.exceptions", "SuspiciousOperation"), ("rest_framework.exceptions", "APIException"),
    ("starlette.exceptions", "HTTPException"), ("werkzeug.exceptions", "HTTPException"),
)


def merge_not_started_with_http_cause(error: NotStarted) -> BaseException:
    """Returns error, or if its cause is a framework's exception, a copy of that which is also a NotStarted."""
    cause = error.__cause__
    if cause is None or not any(isinstance(cause, getattr(sys.modules.get(module), name, ())) for module, name in _HTTP_ERRORS):
        return error
    kind = type(cause) if isinstance(cause, NotStarted) else _subclass_with_not_started(type(cause))  # type: ignore[arg-type]
    both = kind.__new__(kind)
    both.args = cause.args
    vars(both).update({**vars(error), **vars(cause)})
    return both


@functools.lru_cache(maxsize=256)
def _subclass_with_not_started(kind: type[BaseException]) -> type[BaseException]:
    """The framework's class comes first, because Werkzeug has the status in ``code``."""
    return type(kind.__name__, (kind, NotStarted), {"__module__": kind.__module__})
