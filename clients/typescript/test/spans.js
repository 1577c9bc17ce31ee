// The spans of calls, with OpenTelemetry's SDK.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import test from "node:test";
import { Failed, NotStarted, onced } from "../dist/index.js";
import { idempotent } from "../dist/web.js";
import { endpoint, requireModule, mustNotRun, newKey, newKeyedRequest, throwing } from "./support.js";

const client = onced(endpoint, { budget: 60_000 }); // before the SDK is set up
const { SpanStatusCode, trace } = requireModule("@opentelemetry/api");
const { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } = requireModule("@opentelemetry/sdk-trace-node");
const spanExporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(spanExporter)] }).register();
test.beforeEach(() => spanExporter.reset());

const spanOutcomes = () => spanExporter.getFinishedSpans().map(({ attributes, status }) => [attributes["onced.outcome"], attributes["onced.replayed"], status.code !== SpanStatusCode.ERROR]);

test("a replay links to the work", async () => {
  const key = newKey(), charge = () => client.once({ key, operation: "charge" }, () => trace.getActiveSpan().spanContext().spanId);
  const [parent, inside] = await trace.getTracer("shop").startActiveSpan("request", async (span) => [span.spanContext().spanId, await charge()]);
  await charge();
  const [work, replay] = spanExporter.getFinishedSpans();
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
    await assert.rejects(client.once({ key: key + suffix }, throwing(error)));
  }
  await assert.rejects(client.once({ key: `${key}a`, operation: "other" }, mustNotRun));
  assert.deepEqual(spanOutcomes(), [["released", false, false], ["failed", false, false], ["failed", true, false], ["uncertain", false, false], ["idempotency_key_conflict", false, false]]);
  assert.doesNotMatch(JSON.stringify(spanExporter.getFinishedSpans().map(({ attributes, status, events }) => [attributes, status, events])), /Ann/);
});

test("each call of a batch keeps its own span, unless the option names another", async () => {
  const keys = Array.from({ length: 20 }, newKey);
  const spans = await Promise.all(keys.map((key) => client.once({ key }, () => trace.getActiveSpan().spanContext().spanId)));
  assert.deepEqual(await Promise.all(keys.map(async (key) => (await client.get(key)).traceparent.split("-")[2])), spans);
  const key = newKey(), own = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  await onced(endpoint, { budget: 60_000, traceparent: () => own }).once({ key }, () => 1);
  assert.equal((await client.get(key)).traceparent, own);
});

test("the middleware makes a span with the outcome of each request", async () => {
  const key = newKey();
  for (const [status, path] of [[429, "/pay"], [200, "/pay"], [200, "/pay"], [200, "/refund"]]) {
    await idempotent(client, { caller: "none", releaseStatuses: [429] }, () => new Response(null, { status }))(newKeyedRequest(key, { path }));
  }
  await client.idle();
  assert.deepEqual(spanOutcomes(), [["released", false, false], ["committed", false, true], ["committed", true, true], ["idempotency_key_conflict", false, false]]);
  assert.equal(spanExporter.getFinishedSpans()[0].name, "onced POST");
  assert.equal(spanExporter.getFinishedSpans()[0].attributes["onced.operation"], "POST /pay");
});

async function assertCallsStillWork(of) {
  const key = newKey(), broke = new Error("the work broke");
  let charges = 0;
  const charge = () => of.once({ key, operation: "charge" }, () => ++charges);
  assert.deepEqual([await charge(), await charge()], [1, 1]);
  await assert.rejects(of.once({ key: newKey() }, throwing(broke)), (e) => e.cause === broke);
  const pay = idempotent(of, { caller: "none" }, () => new Response(`receipt ${++charges}`)), order = newKey();
  for (let i = 0; i < 2; i++) assert.equal(await (await pay(newKeyedRequest(order))).text(), "receipt 2");
  await of.idle();
}

test("a tracer changes no result", async (t) => {
  const tracer = trace.getTracer("onced");
  const spans = Object.getPrototypeOf(tracer.startSpan("sample")), tracers = Object.getPrototypeOf(tracer);
  const broken = throwing(new TypeError("the tracer broke")), { startActiveSpan } = tracers;
  const faults = [
    ...["spanContext", "isRecording", "updateName", "setAttributes", "setStatus", "addLink", "end"].map((method) => [method, spans, method, broken]),
    ["getTracer", NodeTracerProvider.prototype, "getTracer", broken],
    ["before the work", tracers, "startActiveSpan", broken],
    ["after the work has begun", tracers, "startActiveSpan", function (...args) { startActiveSpan.apply(this, args); broken(); }],
  ];
  for (const [name, owner, method, fault] of faults) {
    await t.test(name, async (t) => {
      const { mock } = t.mock.method(owner, method, fault);
      await assertCallsStillWork(client);
      assert.ok(mock.callCount() > 0);
    });
  }
  for (const traceparent of [broken, () => "two\nlines", () => 7]) await assertCallsStillWork(onced(endpoint, { budget: 60_000, traceparent }));
});
