"""Celery tasks that run once, however often their message is delivered::

    from onced import Onced
    from onced.celery import once

    @app.task(bind=True, acks_late=True)
    @once(Onced(), key="{self.request.id}", caller="none")
    def send_invoice(self, order_id):
        ...

If another worker is running the task, or no node decides, the message is sent again later, for
as long as it takes. That does not count as a retry of the task. A task that calls retry
itself, or raises Reject, must say that nothing has happened yet::

    raise self.retry(exc=NotStarted())

``Ignore``, as from ``self.replace``, means that the task is done. A replacement has the same
task id, so its key needs a prefix of its own.
"""

from __future__ import annotations

import functools
import random
from contextvars import ContextVar
from typing import Any, Callable, NoReturn, Union

from celery import current_task, states
from celery.exceptions import Ignore, Reject, Retry

from ._arguments import Key, key_of
from ._given import check_client
from ._keys import Digested, convert_spellings, misnames, nobody
from ._log import warn_once
from ._results import Result
from ._returns import Converter
from ._tags import MARK
from .client import Onced
from .errors import Error, InFlight, NotStarted, Refused, Unavailable, Uncertain

_IGNORED = {MARK: "celery.ignore"}  # the response of a task that raised Ignore
_FOR_NOW = ("quota_exceeded", "too_many_requests", "idempotency_held", "upgrade_needed")
_WAITS = "onced_waits"  # the header that counts how often a message was put off
_LONGEST_PAUSE = 60  # seconds

_ran: ContextVar[bool] = ContextVar("onced_task_ran")


def once(client: Onced, *, key: Key, caller: Union[str, Callable[..., Any]], **options: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Makes a task run once for each key.

    key, options: those of Onced.once. The default ``correlation_id`` is the id of the task.
    caller: a function that gets the arguments and returns on whose behalf the task runs, as a
        value that never changes. Different callers can then use the same key. Use ``"none"`` if
        there is only one caller, or if keys are unique among all callers.
    """
    check_client(client)
    if caller != "none" and not callable(caller):
        raise TypeError('caller: name a function that tells on whose behalf a task runs, or "none"')
    options.setdefault("correlation_id", lambda *_, **__: current_task.request.id if current_task else None)
    if options.get("returns"):
        options["returns"] = Converter(options["returns"], skips=_ignored)

    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(function)
        def work(*args: Any, **kwargs: Any) -> Any:
            _ran.set(True)
            try:
                value = function(*args, **kwargs)
                if isinstance(value, Retry):  # from retry(throw=False)
                    raise value
                return value
            except Ignore as e:
                return Result({"response": _IGNORED}, e)
            except (Retry, Reject) as e:
                why = e.exc if isinstance(e, Retry) else e.reason
                if isinstance(why, NotStarted):
                    raise why from e  # releases the key
                raise

        name = key_of(function, key)

        def whose(*args: Any, **kwargs: Any) -> str:
            who = caller(*args, **kwargs)  # type: ignore[operator]
            identity = str(who or "")
            if nobody(identity) or misnames(who):
                raise ValueError(f"it is not known on whose behalf {function.__name__} runs: caller must return an id; nothing was run")
            return convert_spellings(name(*args, **kwargs), lambda sent: Digested(sent, identity))  # type: ignore[no-any-return]

        whose._onced_template = key  # type: ignore[attr-defined]
        guarded = client.once(key=whose if callable(caller) else key, **options)(work)

        @functools.wraps(function)
        def task(*args: Any, **kwargs: Any) -> Any:
            mark = _ran.set(False)
            try:
                value = guarded(*args, **kwargs)
            except Error as e:
                if _ran.get():
                    again = isinstance(e, NotStarted) or isinstance(e, Uncertain) and options.get("redrive_for")
                    for cause in e.__cause__, e.__cause__ and e.__cause__.__cause__:
                        if again and isinstance(cause, (Retry, Reject)):
                            raise cause from None
                elif _delivered():
                    if isinstance(e, (InFlight, Unavailable)) or isinstance(e, Refused) and e.code in _FOR_NOW:
                        _put_off(e)
                    if _stored_state() in states.READY_STATES:
                        raise Ignore(f"a duplicate of a task that has its result: {e}") from e
                raise
            else:
                if _ignored(value) or not _ran.get() and _delivered() and _stored_state() == states.SUCCESS:
                    raise value if isinstance(value, Ignore) else Ignore("a duplicate of a task that is done")
                return value
            finally:
                _ran.reset(mark)

        return task

    return decorate


def _ignored(value: Any) -> bool:
    return isinstance(value, Ignore) or isinstance(value, dict) and value == _IGNORED


def _delivered() -> bool:
    """Reports whether the running task came from a broker."""
    return bool(current_task) and not current_task.request.called_directly and not current_task.request.is_eager


def _stored_state() -> Any:
    """Returns the state of the running task in the result backend, if there is one to ask."""
    try:
        return current_task.backend.persistent and current_task.backend.get_task_meta(current_task.request.id, cache=False)["status"]
    except (AttributeError, NotImplementedError):
        return None


def _put_off(why: Refused) -> NoReturn:
    """Sends the message again. Task.retry would use up the task's retries, and write RETRY
    over the state that the holder of the key has stored."""
    request = current_task.request
    headers = dict(request.headers or {})
    waits = int(headers.get(_WAITS) or request.get(_WAITS) or 0)
    pause = min(max(1.0, why.retry_after, 1.5 ** min(waits, 20) * random.uniform(0.75, 1)), _LONGEST_PAUSE)
    if not isinstance(why, InFlight):
        warn_once("the task %s waits for the cluster: %s", current_task.name, why.code)
    try:
        current_task.signature_from_request(request, countdown=pause, headers={**headers, _WAITS: waits + 1}).apply_async()
    except Exception as e:
        raise Reject(e, requeue=True) from e
    raise Ignore(f"sent again in {pause:.0f} s: {why}")
