"""The results of a guarded call besides a value.

Guarded code raises ``NotStarted`` and ``Failed`` to say what happened to its work. The call
raises all of these errors. Every error has a ``code``.
"""

from __future__ import annotations

from contextvars import ContextVar
from datetime import datetime
from typing import Any, Dict, Iterable, List, Optional

#: the verdicts that were made during a guarded request. A framework may catch them before the
#: guard sees them.
_verdicts: ContextVar[List[BaseException]] = ContextVar("onced_verdicts")


def _note(error: Optional[BaseException]) -> None:
    if isinstance(error, (NotStarted, Failed)):
        noted = _verdicts.get([])
        noted[:] = [*noted[-15:], error]


class Error(Exception):
    """The base class of all errors that onced raises."""

    code = "internal"
    key: Optional[str] = None  #: of the call that raised it


class NotStarted(Error):
    """The work certainly did not start and will not. The next caller runs it.

    A refused connection is such a case; a timeout after sending is not. With ``unbound``,
    the next caller may use the key for another request: this one was refused without any
    effect, for example because its card was declined or its caller was not signed in.
    """

    code = "not_started"

    def __init__(self, *args: object, unbound: bool = False) -> None:
        super().__init__(*args or ("the work did not start: the next caller runs it",))
        self.unbound = unbound
        _note(self)


class Failed(Error):
    """The work failed for good. Every caller gets this error, and the work does not run
    again.

    ``code`` is recorded, and so is ``response``, which may be any JSON.

    In a redrive an earlier attempt may have succeeded, so the key stays uncertain. Set
    ``all_attempts`` if the receiver has stored this failure under the effect id.
    """

    all_attempts = False

    def __init__(self, code: str = "failed", response: Any = None, *, replayed: bool = False, all_attempts: bool = False) -> None:
        super().__init__(code)
        self.code = code
        self.response = response
        self.replayed = replayed  #: an earlier attempt has failed, and nothing ran now
        self.all_attempts = all_attempts
        _note(self)


class Uncertain(Error):
    """Nobody knows whether the work was done, and it does not run again.

    Do not use a new key: that can do the work twice. Ask the service that does the work.
    Then record the answer with ``client.commit``, ``fail`` or ``release`` and the ``key``
    and ``token`` of this error, or with ``onced resolve``. If there is no token, an earlier
    attempt is uncertain, and this call ran nothing.
    """

    code = "idempotency_uncertain"

    def __init__(self, message: str, *, key: Optional[str] = None, token: Optional[str] = None, redrive_until: Optional[datetime] = None) -> None:
        super().__init__(message)
        self.key = key
        self.token = token
        self.redrive_until = redrive_until  #: until when another call redrives the key, if this one ran the work


class Unrecorded(Error):
    """The work has ended, but its outcome could not be recorded.

    ``value`` is what it returned, or ``__cause__`` what it raised. If the cluster was
    unavailable, the client keeps trying to record a result or a failure until it is closed. You
    can also call ``client.commit``, ``fail`` or ``release`` with the ``key`` and ``token`` of this error.
    """

    code = "unrecorded"

    def __init__(self, message: str, *, key: str = "", token: str = "", value: Any = None) -> None:
        super().__init__(message)
        self.key = key
        self.token = token
        self.value = value


class NotReplayable(Error):
    """The work was done before, but its result was not kept as it was: it was too large, could
    not be stored exactly, or had secrets that were redacted.

    After secret redaction, ``stored`` is the result as plain data, with ``"[REDACTED]"`` at the
    JSON pointers in ``redacted``. The pointer ``""`` stands for any place. Otherwise ``redacted`` is empty.
    """

    code = "not_replayable"

    def __init__(self, *args: object, stored: Any = None, redacted: Iterable[str] = ()) -> None:
        super().__init__(*args)
        self.stored = stored
        self.redacted = list(redacted)


class Refused(Error):
    """Nothing ran. ``code`` is the reason (docs/reference/api.md lists them)."""

    _record_key: Optional[str] = None  # the key that the node names, which may be one of formerKeys

    def __init__(self, code: str, detail: str = "", *, applied: Optional[str] = None, retry_after: float = 0.0,
                 record: Optional[Dict[str, Any]] = None, verdict: Optional[str] = None) -> None:
        super().__init__(f"{code}: {detail}" if detail else code)
        self.code = code
        self.applied = applied  #: with Unavailable: "no" if nothing was applied, otherwise "unknown"
        self.retry_after = retry_after  #: in seconds
        self.record = record  #: what the cluster shows of the key
        self.verdict = verdict  #: with Expired: "committed" or "failed". None: the key is too old to tell whether it ran


class InFlight(Refused):
    """Another call is doing the work. Call again later, or with ``wait``."""


class Conflict(Refused):
    """The key was used for another request or operation. This is a bug: do not retry."""


class Expired(Refused):
    """The key is too old to be replayed, and does not run again. ``verdict`` says whether its
    work was done."""


class Unavailable(Refused):
    """No node decided in time, so nothing ran. Call again later. With the code ``wrong_cluster``,
    the endpoints lead to another cluster than the client's."""


_CLASSES = {
    "idempotency_in_flight": InFlight, "idempotency_key_conflict": Conflict, "idempotency_key_expired": Expired,
    "idempotency_unavailable": Unavailable, "overloaded": Unavailable, "internal": Unavailable, "wrong_cluster": Unavailable,
}


def refused(code: str, detail: str = "", **told: Any) -> Refused:
    """Returns an error of the class for the code."""
    return _CLASSES.get(code, Refused)(code, detail, **told)
