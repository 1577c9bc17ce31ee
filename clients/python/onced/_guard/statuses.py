"""Which refusals free a key. A status alone does not: a handler may have passed it on from another service, after its effect."""

from __future__ import annotations

from collections.abc import Iterable

from .._log import log
from .bearer_token import has_expired_jwt
from .messages import Request, Response, header_name
from .routes import MAX_WARNINGS, path_with_ids_masked

#: the header by which a service shows that a refusal is its own
SIGN_HEADERS = {401: "WWW-Authenticate", 403: "WWW-Authenticate", 407: "Proxy-Authenticate", 425: "Retry-After", 429: "Retry-After"}
#: such a request may have come from anybody, so it must not bind the key
CALLER_REFUSALS = (401, 403, 407)


class Statuses:
    def __init__(self, release: Iterable[int] | None, uncertain: Iterable[int] | None) -> None:
        self.release = _parse_statuses("release_statuses", release, 599)
        self.uncertain = _parse_statuses("uncertain_statuses", uncertain, 499)
        if both := self.release & self.uncertain:
            raise ValueError(f"release_statuses and uncertain_statuses both have {min(both)}: keep it in uncertain_statuses if it can follow an effect")
        self._warned: set[tuple[str, str, int]] = set()

    def is_bare_refusal(self, request: Request, response: Response, arrived: float) -> bool:
        """Reports whether a response refuses a request, and nothing shows that the service itself did so."""
        status = response.status
        if status not in SIGN_HEADERS or status in self.release:
            return False
        if response.header("Idempotent-Replayed").lower() == "true":  # its signs are about an earlier request
            return True
        if response.header(header_name(SIGN_HEADERS[status])).strip(", \t"):
            return False
        return not (status == 401 and has_expired_jwt(request, arrived))

    def warn_of_bare_refusal(self, request: Request, status: int) -> None:
        """Warns once for each route and status."""
        method, route, _ = cause = (request.method.upper(), path_with_ids_masked(request.path), status)
        if cause in self._warned or len(self._warned) >= MAX_WARNINGS:
            return
        self._warned.add(cause)
        log.warning("onced: a key of %s %r is uncertain: %s%s", method, route, bare_refusal_reason(status),
                    ". Further routes are not reported" if len(self._warned) >= MAX_WARNINGS else "")


def bare_refusal_reason(status: int) -> str:
    """All guards word it alike, and their probes recognise it."""
    return (f"the service responded with {status} without {SIGN_HEADERS[status]}. To release such keys, send that header, "
            f"or set release_statuses=[{status}]. That line runs the work twice if a {status} can follow an effect")


def _parse_statuses(setting: str, statuses: Iterable[int] | None, highest: int) -> frozenset[int]:
    if statuses is None:
        return frozenset()
    given = list(statuses) if isinstance(statuses, Iterable) and not isinstance(statuses, str) else None
    if given is None or not all(isinstance(status, int) and 400 <= status <= highest for status in given):
        raise ValueError(f"{setting} is {statuses!r}: use a list of numbers from 400 to {highest}, such as [429]")
    return frozenset(given)
