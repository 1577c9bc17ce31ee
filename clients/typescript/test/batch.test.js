// Concurrent calls are batched and queued, and each still ends as if it had gone alone.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import test from "node:test";
import { Conflict, Failed, NotStarted, Unavailable, onced } from "../dist/index.js";
import { rawJsonArrayItems } from "../dist/jsontext.js";
import { callNamespaceApi, seededRandomInts, endpoint, eventually, startProxy, newGate, mustNotRun, newClient, newKey, throwing, captureWarnings } from "./support.js";

const LONG_TIMEOUTS = { discovery: false, budget: 100_000, tryTimeout: 100_000, settleTimeout: 100_000 };
const runConcurrently = (count, make) => Promise.all(Array.from({ length: count }, (_, i) => make(i)));
const isBatch = ({ op }) => op.startsWith("batch");
const opsOf = (call) => (isBatch(call) ? call.body.operations.map(({ op }) => op) : [call.op]);
const callWithNewKey = (client, more) => client.once({ key: newKey(), ...more }, ({ key }) => key);

test("an idle client sends at once, and concurrent calls share requests", async (t) => {
  const { url, calls } = await startProxy(t), client = onced(url, LONG_TIMEOUTS);
  await callWithNewKey(client);
  await callWithNewKey(client, { wait: "1s" });
  assert.deepEqual(calls.splice(0).map(({ op }) => op), ["reserve", "commit", "reserve", "commit"]);
  await runConcurrently(200, () => callWithNewKey(client));
  assert.equal(calls.flatMap(opsOf).length, 400);
  assert.ok(calls.filter((call) => opsOf(call).includes("reserve")).length < 100);
});

test("a passed or replaced fetch sees each call, unless batch is set", async (t) => {
  const { url, calls } = await startProxy(t), real = fetch;
  let seen = 0;
  const counted = (...args) => (seen++, real(...args));
  async function joins(options) {
    const client = onced(url, { ...LONG_TIMEOUTS, ...options });
    [calls.length, seen] = [0, 0];
    await runConcurrently(50, () => callWithNewKey(client));
    return [calls.some(isBatch), seen === calls.length];
  }
  assert.deepEqual(await joins({ batch: false }), [false, false]);
  assert.deepEqual([await joins({ fetch: counted }), await joins({ fetch: counted, batch: true })], [[false, true], [true, true]]);
  globalThis.fetch = counted;
  t.after(() => (globalThis.fetch = real));
  assert.deepEqual([await joins({}), await joins({ batch: true })], [[false, true], [true, true]]);
});

test("the global dispatcher carries the calls", async (t) => {
  const { url, calls } = await startProxy(t), name = Symbol.for("undici.globalDispatcher.1"), client = onced(url, LONG_TIMEOUTS);
  await callWithNewKey(client);
  const usual = globalThis[name]; // what setGlobalDispatcher replaces
  globalThis[name] = { dispatch: (request, handler) => usual.dispatch({ ...request, headers: { ...request.headers, "X-Seen": "1" } }, handler) };
  t.after(() => (globalThis[name] = usual));
  calls.length = 0;
  await runConcurrently(20, () => callWithNewKey(client));
  assert.deepEqual([calls.some(isBatch), calls.every(({ headers }) => headers["x-seen"])], [true, true]);
});

test("each call of a batch gets its own result, also beside bad ones", async (t) => {
  const logged = captureWarnings(t), client = await newClient({}, LONG_TIMEOUTS), { namespace } = client.cluster.nodes, used = await callWithNewKey(client), randomInt = seededRandomInts(42);
  const { token } = await callNamespaceApi("POST", `${namespace}/reserve`, '{"key":"big-number","requestHash":"sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b"}');
  await callNamespaceApi("POST", `${namespace}/commit`, `{"key":"big-number","token":"${token}","response":12345678901234567891}`);
  const kinds = [
    async (i) => assert.equal(await client.once({ key: newKey() }, () => i), i),
    async () => assert.equal(await client.once({ key: used }, mustNotRun), used),
    async () => assert.equal(await client.once({ key: "big-number" }, mustNotRun), 12345678901234567891n),
    async () => assert.equal((await client.once({ key: newKey() }, () => "x".repeat(30_000))).length, 30_000),
    () => assert.rejects(client.once({ key: used, request: 1 }, mustNotRun), Conflict),
    () => assert.rejects(client.once({ key: "short" }, mustNotRun), { code: "idempotency_key_invalid" }),
    (i) => assert.rejects(client.once({ key: newKey() }, throwing(new Failed("no", i))), { response: i }),
    () => assert.rejects(client.once({ key: newKey() }, throwing(new NotStarted())), NotStarted),
    () => assert.rejects(client.once({ key: newKey(), operation: "\ud800" }, mustNotRun), { code: "invalid_request" }), // the node refuses its whole batch
  ];
  for (const count of [kinds.length - 1, kinds.length]) await runConcurrently(150, (i) => kinds[randomInt(count)](i));
  assert.deepEqual(logged, []);
});

test("a replay that does not fit into its batch is fetched alone", async () => {
  const client = await newClient({}, LONG_TIMEOUTS), key = newKey(), large = "x".repeat(60_000);
  await client.once({ key }, () => large);
  await runConcurrently(40, async () => assert.equal(await client.once({ key }, mustNotRun), large));
});

test("a node that refuses a batch gets single calls", async (t) => {
  const text = JSON.stringify({ status: 400, code: "invalid_request" });
  const { url, calls } = await startProxy(t, (call, pass) => (isBatch(call) ? { status: 400, headers: { "Onced-Node": "n1" }, text } : pass())), client = onced(url, LONG_TIMEOUTS);
  await runConcurrently(50, () => callWithNewKey(client));
  assert.ok(calls.some(isBatch));
});

for (const batch of [true, false]) {
  test(`renewals and outcomes pass claims that hang, batch: ${batch}`, async (t) => {
    const open = newGate(), began = newGate(), finish = newGate();
    let hanging;
    const { url, calls } = await startProxy(t, (call, pass) => (hanging >= 0 && opsOf(call).includes("reserve") ? (hanging++, open.then(pass)) : pass()));
    const client = onced(url, { ...LONG_TIMEOUTS, batch, maxConnections: 8 });
    const first = client.once({ key: newKey(), lease: "3s" }, () => (began.open(), finish));
    await began;
    hanging = 0;
    const others = runConcurrently(300, () => callWithNewKey(client));
    await eventually(() => hanging >= 2);
    calls.length = 0;
    await eventually(() => calls.some(({ op }) => op === "extend"));
    finish.open(7);
    assert.deepEqual([await first, hanging], [7, 2]);
    open.open();
    await others;
  });

  test(`duplicates that wait hold up nobody, batch: ${batch}`, async (t) => {
    const { url, calls } = await startProxy(t), client = onced(url, { ...LONG_TIMEOUTS, batch, maxConnections: 8 }), key = newKey();
    let duplicates;
    await client.once({ key }, async () => {
      duplicates = runConcurrently(30, () => client.once({ key, wait: "100s" }, mustNotRun));
      await eventually(() => calls.flatMap(opsOf).length > 30);
      await runConcurrently(5, () => callWithNewKey(client, { wait: "100s" }));
      return 7;
    });
    assert.deepEqual(await duplicates, Array(30).fill(7));
  });
}

test("a call that ends in the queue was not sent, and one that leaves its batch does not end it", async (t) => {
  const open = newGate(), { url, calls } = await startProxy(t, (_, pass) => open.then(pass)), client = onced(url, { ...LONG_TIMEOUTS, maxConnections: 8 });
  const inBatch = new AbortController(), inQueue = new AbortController(), key = newKey();
  const staying = runConcurrently(3, () => callWithNewKey(client)), leaving = client.once({ key, signal: inBatch.signal }, mustNotRun);
  await eventually(() => calls.flatMap(opsOf).length === 4);
  const queued = client.once({ key: "never-sent", signal: inQueue.signal }, mustNotRun);
  await eventually(() => getEventListeners(inQueue.signal, "abort").length);
  for (const caller of [inBatch, inQueue]) caller.abort();
  await Promise.all([assert.rejects(leaving, Unavailable), assert.rejects(queued, { applied: "no" })]);
  open.open();
  await staying;
  await client.idle();
  assert.equal((await client.get(key)).status, "released");
  assert.doesNotMatch(JSON.stringify(calls), /never-sent/);
});

test("work that blocks does not let the next of its batch start after its lease", async (t) => {
  const real = performance.now.bind(performance), extended = new Set(), later = [];
  let skipped = 0, batch;
  t.mock.method(performance, "now", () => real() + skipped);
  const { url } = await startProxy(t, (call, pass) => {
    if (isBatch(call) && opsOf(call)[0] === "reserve") batch ??= call.body.operations.map(({ key }) => key);
    for (const { op = call.op, key } of call.body.operations ?? [call.body]) if (op === "extend") extended.add(key);
    return pass();
  });
  const client = onced(url, { ...LONG_TIMEOUTS, budget: 1e6, tryTimeout: 1e6, settleTimeout: 1e6 });
  await runConcurrently(30, () => client.once({ key: newKey(), lease: "60s" }, ({ key }) => {
    if (!batch?.includes(key)) return;
    if (skipped) later.push(extended.has(key));
    skipped = 60_000; // the first work of the batch blocks for a whole lease
  }));
  assert.deepEqual(later, batch.slice(1).map(() => true));
});

test("a shared signal has one listener, and none afterwards", async () => {
  const { signal } = new AbortController(), client = onced(endpoint, LONG_TIMEOUTS), all = newGate();
  let begun = 0;
  const counts = await runConcurrently(30, () => client.once({ key: newKey(), signal }, async (attempt) => {
    attempt.signal.throwIfAborted();
    if (++begun === 30) all.open(getEventListeners(signal, "abort").length);
    return all;
  }));
  assert.deepEqual([counts[0], getEventListeners(signal, "abort").length], [1, 0]);
});

test("the items of any array of objects keep their text", () => {
  const randomInt = seededRandomInts(7), text = () => Array.from({ length: randomInt(6) }, () => '"\\{}[],:é '[randomInt(10)]).join("");
  const object = (depth) => Object.fromEntries(Array.from({ length: randomInt(4) }, () => [text(), value(depth + 1)]));
  const value = (depth) => [text, () => -randomInt(99) / 7, () => null, () => object(depth), () => [value(depth + 1), {}]][randomInt(depth > 3 ? 3 : 5)]();
  for (let round = 0; round < 2000; round++) {
    const items = Array.from({ length: randomInt(5) }, () => JSON.stringify(object(0), null, randomInt(2)));
    assert.deepEqual(rawJsonArrayItems(`[ ${items.join(" ,")}]`), items);
  }
});
