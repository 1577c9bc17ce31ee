// The spans of calls, with OpenTelemetry's SDK.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import test from "node:test";
import { Failed, NotStarted, onced } from "../dist/index.js";
import { idempotent } from "../dist/web.js";
import { endpoint, load, never, newKey, request, throws } from "./support.js";

const client = onced(endpoint, { budget: 60_000 }); // before the SDK is set up
const { SpanStatusCode, trace } = load("@opentelemetry/api");
const { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } = load("@opentelemetry/sdk-trace-node");
const exported = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exported)] }).register();
test.beforeEach(() => exported.reset());

const outcomes = () => exported.getFinishedSpans().map(({ attributes, status }) => [attributes["onced.outcome"], attributes["onced.replayed"], status.code !== SpanStatusCode.ERROR]);

test("a replay links to the work", async () => {
  const key = newKey(), charge = () => client.once({ key, operation: "charge" }, () => trace.getActiveSpan().spanContext().spanId);
  const [parent, inside] = await trace.getTracer("shop").startActiveSpan("request", async (span) => [span.spanContext().spanId, await charge()]);
  await charge();
  const [work, replay] = exported.getFinishedSpans();
  assert.deepEqual([work.name, work.parentSpanContext.spanId, work.spanContext().spanId], ["onced charge", parent, inside]);
  const want = {
    "onced.namespace": "default", "onced.operation": "charge", "onced.key_hash": createHash("sha256").update(key).digest("hex").slice(0, 16),
    "onced.attempt": 1, "onced.outcome": "committed", "onced.replayed": false,
  };
  assert.deepEqual([work.attributes, replay.attributes], [want, { ...want, "onced.replayed": true }]);
  assert.deepEqual(replay.links.map((link) => link.context.spanId), [inside]);
});

test("errors are outcomes, without their text", async () => {
  const key = newKey();
  for (const [suffix, error] of [["a", new NotStarted("Ann")], ["a", new Failed("Ann")], ["a"], ["b", new Error("Ann")]]) {
    await assert.rejects(client.once({ key: key + suffix }, throws(error)));
  }
  await assert.rejects(client.once({ key: `${key}a`, operation: "other" }, never));
  assert.deepEqual(outcomes(), [["released", false, false], ["failed", false, false], ["failed", true, false], ["uncertain", false, false], ["idempotency_key_conflict", false, false]]);
  assert.doesNotMatch(JSON.stringify(exported.getFinishedSpans().map(({ attributes, status, events }) => [attributes, status, events])), /Ann/);
});

test("each call of a batch keeps its own span, unless the option names another", async () => {
  const keys = Array.from({ length: 20 }, newKey);
  const spans = await Promise.all(keys.map((key) => client.once({ key }, () => trace.getActiveSpan().spanContext().spanId)));
  assert.deepEqual(await Promise.all(keys.map(async (key) => (await client.get(key)).traceparent.split("-")[2])), spans);
  const key = newKey(), own = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  await onced(endpoint, { budget: 60_000, traceparent: () => own }).once({ key }, () => 1);
  assert.equal((await client.get(key)).traceparent, own);
});

test("the middleware", async () => {
  const key = newKey();
  for (const [status, path] of [[429, "/pay"], [200, "/pay"], [200, "/pay"], [200, "/refund"]]) {
    await idempotent(client, { caller: "none", uncertainStatuses: [] }, () => new Response(null, { status }))(request(key, { path }));
  }
  await client.idle();
  assert.deepEqual(outcomes(), [["released", false, false], ["committed", false, true], ["committed", true, true], ["idempotency_key_conflict", false, false]]);
  assert.equal(exported.getFinishedSpans()[0].name, "onced POST /pay");
});
