"""One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client.

A tracer changes no result: every call into it is inside `_ignore_errors`, and the work never is.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import re
from collections.abc import Iterator
from typing import Any

from ._version import __version__
from .errors import Error, Failed, NotStarted, Uncertain, Unrecorded

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except Exception:  # not installed, or it cannot load what its variables name
    trace = None  # type: ignore[assignment, unused-ignore]

_ignore_errors = contextlib.suppress(Exception)


class Span:
    """Collects what becomes of a call."""

    def __init__(self, span: Any) -> None:
        self.outcome = ""  #: the status of the key, or the code of a refusal
        self._span = span

    def calls(self, key: str, operation: str) -> None:
        """Notes which call this is. Keys may identify customers' orders, so only a hash is shown."""
        with _ignore_errors:
            self._span.update_name(_span_name_without_url_path(operation))
            self._span.set_attribute("onced.operation", operation)
            self._span.set_attribute("onced.key_hash", hashlib.sha256(str(key).encode("utf-8", "replace")).hexdigest()[:16])

    def granted(self, attempt: int) -> None:
        with _ignore_errors:
            self._span.set_attribute("onced.attempt", attempt)

    def replays(self, record: dict[str, Any]) -> None:
        """Links to the span that did the work."""
        self.outcome = record["status"]
        with _ignore_errors:
            self._span.set_attributes({"onced.replayed": True, "onced.attempt": record.get("attempt", 0)})
            work = trace.get_current_span(TraceContextTextMapPropagator().extract({"traceparent": record.get("traceparent") or ""})).get_span_context()
            if work.is_valid:
                self._span.add_link(work)  # missing before OpenTelemetry 1.23

    def raised(self, error: BaseException) -> None:
        """Notes the error that ends the call, unless the outcome is known."""
        self.outcome = self.outcome or _outcome_name_for_error(error)

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Makes this the current span. It records no exception, whose text may have a customer's name."""
        token = None
        with _ignore_errors:
            token = context.attach(trace.set_span_in_context(self._span))
        try:
            yield
        finally:
            if token is not None:
                with _ignore_errors:
                    context.detach(token)

    def end(self, error: BaseException | None = None) -> None:
        if error is not None:
            self.raised(error)
        outcome = self.outcome or "committed"
        with _ignore_errors:
            self._span.set_attribute("onced.outcome", outcome)
            if error is not None or outcome not in ("committed", "ran"):
                self._span.set_status(trace.Status(trace.StatusCode.ERROR, outcome))
        with _ignore_errors:
            self._span.end()

    @contextlib.contextmanager
    def around(self) -> Iterator[None]:
        """Is the current span of a block, and ends with it."""
        try:
            with self.active():
                yield
        except BaseException as e:
            self.end(e)
            raise
        self.end()


def start(namespace: str, operation: str = "") -> Span | None:
    """Returns None unless the program has set up an SDK. Many have only the API, as a dependency of their framework."""
    if trace is None:
        return None
    with _ignore_errors:
        provider = trace.get_tracer_provider()
        if type(provider).__module__ != trace.__name__:  # not a placeholder of the API, whose names differ between versions
            return Span(_tracer().start_span(_span_name_without_url_path(operation), attributes={"onced.namespace": namespace, "onced.replayed": False}))
    return None


def trace_headers() -> dict[str, str]:
    """Returns the headers that name the current span, if there is one."""
    headers: dict[str, str] = {}
    if trace is not None:
        with _ignore_errors:
            TraceContextTextMapPropagator().inject(headers)
    return headers


@functools.cache
def _tracer() -> Any:
    """A program can set its provider only once."""
    return trace.get_tracer("onced", __version__)


def _span_name_without_url_path(operation: str) -> str:
    """Leaves out the path of "POST /orders/7001/pay": a name stands for a class of calls, and a path may have ids."""
    if request := re.match(r"([A-Z-]+) ", operation):
        operation = request[1]
    return f"onced {operation}" if operation else "onced"


def _outcome_name_for_error(error: BaseException) -> str:
    for kind, outcome in (Failed, "failed"), (NotStarted, "released"), (Unrecorded, "unrecorded"):
        if isinstance(error, kind):
            return outcome
    if isinstance(error, Uncertain) and error.token:
        return "uncertain"
    return error.code if isinstance(error, Error) else "interrupted"
