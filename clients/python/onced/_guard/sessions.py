"""Warns of responses that open a session. A replay lacks their cookies, and a record shows their headers to its readers."""

from __future__ import annotations

import re
import threading

from .._log import log
from .answers import UNRECORDED_HEADERS
from .messages import Request, Response
from .routes import path_with_ids_masked

MAX_SESSION_WARNINGS = 20  #: of each kind. Callers choose the paths, and a handler may echo their headers
_SESSION_HEADER = re.compile("auth|token|session|secret|password|jwt", re.IGNORECASE)
_REPLAYED_OUTCOMES = ("committed", "failed", "unrecorded")


class SessionWarnings:
    """Each method takes a response as its first caller gets it, and is silent unless a retry will get a replay. No value is logged."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._warned_routes: set[str] = set()
        self._warned_headers: set[str] = set()

    def warn_of_headers(self, request: Request, response: Response) -> None:
        for name, _ in response.headers:
            if name in ("Set-Cookie", "Set-Cookie2"):
                self.warn_of_cookie(request, response)
            elif _SESSION_HEADER.search(name) and name not in UNRECORDED_HEADERS and _has_replayable_outcome_header(response):
                self._warn_once(self._warned_headers, name[:100],
                                f"the response header {name[:100]} of {_format_method_and_route(request)} looks like a session and is recorded, "
                                "so whoever may read stored responses can use it. If it is a secret, do not guard this route")

    def warn_of_cookie(self, request: Request, response: Response) -> None:
        if _has_replayable_outcome_header(response):
            self._warn_once(self._warned_routes, path_with_ids_masked(request.path),
                            f"{_format_method_and_route(request)} sets a cookie, which is never recorded, so a replay lacks it. "
                            "Do not guard a route that opens a session, such as a login or a guest's first item in the cart")

    def _warn_once(self, warned: set[str], cause: str, message: str) -> None:
        with self._lock:
            if cause in warned or len(warned) == MAX_SESSION_WARNINGS:
                return
            warned.add(cause)
            is_last = len(warned) == MAX_SESSION_WARNINGS
        log.warning("onced: %s%s", message, ". Further ones are not reported" if is_last else "")


def _has_replayable_outcome_header(response: Response) -> bool:
    return response.header("Onced-Outcome") in _REPLAYED_OUTCOMES


def _format_method_and_route(request: Request) -> str:
    return f"{request.method.upper()} {path_with_ids_masked(request.path)!r}"
