"""The statuses that free a key. A handler may have passed one on from another service, after its effect."""

from __future__ import annotations

from collections.abc import Iterable

from .._log import log
from .routes import MAX_WARNINGS, path_with_ids_masked

RELEASING = (401, 403, 407, 425, 429)


class Statuses:
    def __init__(self, uncertain: Iterable[int] | None) -> None:
        given = list(uncertain) if isinstance(uncertain, Iterable) and not isinstance(uncertain, str) else [uncertain]
        if uncertain is not None and not all(isinstance(status, int) and 400 <= status < 500 for status in given):
            raise ValueError(f"uncertain_statuses is {uncertain!r}: use a list of numbers from 400 to 499, such as [429]")
        self._configured = uncertain is not None
        self._uncertain = frozenset(given)
        self._warned: set[tuple[str, str, int]] = set()

    def is_uncertain(self, status: int) -> bool:
        return status in self._uncertain

    def warn_of_release(self, method: str, path: str, status: int) -> None:
        """Warns once for each route and status that a key was freed, until the user sets uncertain_statuses."""
        cause = (method, path_with_ids_masked(path), status)
        if self._configured or cause in self._warned or len(self._warned) >= MAX_WARNINGS:
            return
        self._warned.add(cause)
        log.warning("onced: %s %r responded with %d, so the key is released and a retry runs again. If the handler can pass on a %d from another "
                    "service after its effect, respond with 502 instead, or set uncertain_statuses=[%d]. Otherwise set uncertain_statuses=[] to end "
                    "this warning%s", *cause, status, status, ". Further routes are not reported" if len(self._warned) >= MAX_WARNINGS else "")
