"""One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client."""

from __future__ import annotations

import contextlib
import functools
import hashlib
from collections.abc import Iterator
from typing import Any

from ._version import __version__
from .errors import Error, Failed, NotStarted, Uncertain, Unrecorded

try:
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    trace = None  # type: ignore[assignment, unused-ignore]


class Span:
    """Collects what becomes of a call."""

    def __init__(self, span: Any) -> None:
        self.outcome = ""  #: the status of the key, or the code of a refusal
        self._span = span

    def calls(self, key: str, operation: str) -> None:
        """Notes which call this is. Keys may identify customers' orders, so only a hash is shown."""
        self._span.update_name(_name(operation))
        self._span.set_attribute("onced.operation", operation)
        self._span.set_attribute("onced.key_hash", hashlib.sha256(str(key).encode("utf-8", "replace")).hexdigest()[:16])

    def granted(self, attempt: int) -> None:
        self._span.set_attribute("onced.attempt", attempt)

    def replays(self, record: dict[str, Any]) -> None:
        """Links to the span that did the work."""
        self.outcome = record["status"]
        self._span.set_attributes({"onced.replayed": True, "onced.attempt": record.get("attempt", 0)})
        work = trace.get_current_span(TraceContextTextMapPropagator().extract({"traceparent": record.get("traceparent") or ""})).get_span_context()
        if work.is_valid and hasattr(self._span, "add_link"):  # since OpenTelemetry 1.23
            self._span.add_link(work)

    def raised(self, error: BaseException) -> None:
        """Notes the error that ends the call, unless the outcome is known."""
        self.outcome = self.outcome or _outcome_of(error)

    def active(self) -> contextlib.AbstractContextManager[Any]:
        """Makes this the current span. It records no exception, whose text may have a customer's name."""
        using: contextlib.AbstractContextManager[Any] = trace.use_span(self._span, record_exception=False, set_status_on_exception=False)
        return using

    def end(self, error: BaseException | None = None) -> None:
        if error is not None:
            self.raised(error)
        outcome = self.outcome or "committed"
        self._span.set_attribute("onced.outcome", outcome)
        if error is not None or outcome not in ("committed", "ran"):
            self._span.set_status(trace.Status(trace.StatusCode.ERROR, outcome))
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
    provider = trace.get_tracer_provider()
    if type(provider).__module__ == trace.__name__:  # a placeholder of the API, whose names differ between versions
        return None
    return Span(_tracer().start_span(_name(operation), attributes={"onced.namespace": namespace, "onced.replayed": False}))


@functools.cache
def _tracer() -> Any:
    """A program can set its provider only once."""
    return trace.get_tracer("onced", __version__)


def _name(operation: str) -> str:
    return f"onced {operation}" if operation else "onced"


def _outcome_of(error: BaseException) -> str:
    for kind, outcome in (Failed, "failed"), (NotStarted, "released"), (Unrecorded, "unrecorded"):
        if isinstance(error, kind):
            return outcome
    if isinstance(error, Uncertain) and error.token:
        return "uncertain"
    return error.code if isinstance(error, Error) else "interrupted"
