"""The spans of calls, with OpenTelemetry's SDK and the cluster at ONCED_ENDPOINTS."""

import asyncio
import contextvars
import hashlib
import io
import os
import secrets
import unittest
import wsgiref.util
from unittest import mock

from onced import AsyncOnced, Error, Failed, NotStarted, Onced, Uncertain
from onced.wsgi import Idempotent
from opentelemetry import context, trace
from opentelemetry.sdk.trace import Span, Tracer, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

ENDPOINTS = os.environ["ONCED_ENDPOINTS"]
exported = InMemorySpanExporter()


def setUpModule():
    with Onced(ENDPOINTS, budget=60) as client:  # a call before the SDK is set up must not turn the spans off
        client.once(key=secrets.token_hex(8), operation="early")(lambda: 1)()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exported))
    trace.set_tracer_provider(provider)


def exported_span_outcomes():
    return [(span.attributes["onced.outcome"], span.attributes["onced.replayed"], span.status.is_ok) for span in exported.get_finished_spans()]


class Spans(unittest.TestCase):
    def setUp(self):
        exported.clear()
        self.key = secrets.token_hex(8)
        self.client = self.enterContext(Onced(ENDPOINTS, budget=60))

    def test_a_replay_links_to_the_work(self):
        inside = []
        charge = self.client.once(key=self.key, operation="charge")(lambda: inside.append(trace.get_current_span().get_span_context()))
        with trace.get_tracer("shop").start_as_current_span("request") as request:
            charge()
        charge()
        work, _, replay = exported.get_finished_spans()
        self.assertEqual((work.name, work.parent, [work.context]), ("onced charge", request.get_span_context(), inside))
        want = {"onced.namespace": "default", "onced.operation": "charge", "onced.key_hash": hashlib.sha256(self.key.encode()).hexdigest()[:16],
                "onced.attempt": 1, "onced.outcome": "committed", "onced.replayed": False}
        self.assertEqual([dict(work.attributes), dict(replay.attributes)], [want, {**want, "onced.replayed": True}])
        self.assertEqual([link.context.span_id for link in replay.links], [work.context.span_id])

    def test_errors_are_outcomes_without_their_text(self):
        def work(key, error):
            raise error

        guarded = self.client.once(key="{key}", request=lambda key, error: 1)(work)
        for key, error in ("a", NotStarted("Ann")), ("a", Failed("Ann")), ("a", None), ("b", OSError("Ann")):
            self.assertRaises(Error, guarded, self.key + key, error)
        self.assertRaises(Error, self.client.once(key=self.key + "a", operation="other")(self.fail))
        self.assertEqual(exported_span_outcomes(), [("released", False, False), ("failed", False, False), ("failed", True, False), ("uncertain", False, False),
                                                    ("idempotency_key_conflict", False, False)])
        self.assertNotIn("Ann", "".join(span.to_json() for span in exported.get_finished_spans()))

    def test_each_asyncio_call_has_its_own_span(self):
        async def main():
            async with AsyncOnced(ENDPOINTS, budget=60) as client:
                charge = client.once(key=self.key + "{order}", operation="charge")(lambda order: asyncio.sleep(0))
                await asyncio.gather(*map(charge, range(3)))
                return [await client.get(f"{self.key}{order}") for order in range(3)]

        records = asyncio.run(main())
        self.assertEqual(exported_span_outcomes(), [("committed", False, True)] * 3)
        self.assertEqual({record["traceparent"].split("-")[2] for record in records}, {f"{span.context.span_id:016x}" for span in exported.get_finished_spans()})

    def test_a_claim_block_has_a_span_with_its_outcome(self):
        for _ in range(2):
            with self.client.claim(self.key) as claim:
                if claim.mine:
                    claim.commit(1)
        with self.assertRaises(Error), self.client.claim(self.key + "b"):
            pass
        self.assertEqual(exported_span_outcomes(), [("committed", False, True), ("committed", True, True), ("uncertain", False, False)])

    def test_the_middleware_has_a_span_for_each_request(self):
        def app(environ, start_response):
            start_response(environ["HTTP_X_STATUS"], [])
            return [b""]

        guarded = Idempotent(app, client=self.client, caller="none", release_statuses=[429])
        for status, path in ("429 Busy", "/pay"), ("200 OK", "/pay"), ("200 OK", "/pay"), ("200 OK", "/refund"):
            environ = {"REQUEST_METHOD": "POST", "PATH_INFO": path, "SCRIPT_NAME": "", "HTTP_IDEMPOTENCY_KEY": self.key, "HTTP_X_STATUS": status, "wsgi.input": io.BytesIO()}
            wsgiref.util.setup_testing_defaults(environ)
            list(guarded(environ, lambda *_: None))
        self.assertEqual(exported_span_outcomes(), [("released", False, False), ("committed", False, True), ("committed", True, True),
                                                    ("idempotency_key_conflict", False, False)])
        self.assertEqual(exported.get_finished_spans()[0].name, "onced POST")
        self.assertEqual(exported.get_finished_spans()[0].attributes["onced.operation"], "POST /pay")

    def test_a_failing_tracer_changes_no_result(self):
        span_methods = "update_name", "set_attribute", "set_attributes", "add_link", "set_status", "get_span_context", "end"
        others = (Tracer, "start_span"), (trace, "get_tracer_provider"), (context, "attach"), (context, "detach")
        for owner, method in [*((Span, method) for method in span_methods), *others]:
            with self.subTest(method), mock.patch.object(owner, method, side_effect=TypeError("the tracer broke")):
                contextvars.copy_context().run(self.check_results, self.key + method)

    def check_results(self, key):
        receipts = iter([1, 2])
        charge = self.client.once(key=key, operation="charge")(lambda: next(receipts))
        self.assertEqual([charge(), charge()], [1, 1])
        with self.client.claim(key + "block") as claim:
            claim.commit(1)
        with self.assertRaises(Uncertain) as raised:
            self.client.once(key=key + "broken", operation="divide")(lambda: 1 / 0)()
        self.assertIsInstance(raised.exception.__cause__, ZeroDivisionError)


if __name__ == "__main__":
    unittest.main()
