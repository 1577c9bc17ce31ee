// Concurrent calls are joined and queued, and each still ends as if it had gone alone.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import test from "node:test";
import { Conflict, Failed, NotStarted, Unavailable, onced } from "../dist/index.js";
import { rawJsonArrayItems } from "../dist/jsontext.js";
import { api, dice, endpoint, eventually, front, gate, never, newClient, newKey, throws, warnings } from "./support.js";

const PATIENT = { discovery: false, budget: 100_000, tryTimeout: 100_000, settleTimeout: 100_000 };
const many = (count, make) => Promise.all(Array.from({ length: count }, (_, i) => make(i)));
const isBatch = ({ op }) => op.startsWith("batch");
const opsOf = (call) => (isBatch(call) ? call.body.operations.map(({ op }) => op) : [call.op]);
const pay = (client, more) => client.once({ key: newKey(), ...more }, ({ key }) => key);

test("an idle client sends at once, and concurrent calls share requests", async (t) => {
  const { url, calls } = await front(t), client = onced(url, PATIENT);
  await pay(client);
  await pay(client, { wait: "1s" });
  assert.deepEqual(calls.splice(0).map(({ op }) => op), ["reserve", "commit", "reserve", "commit"]);
  await many(200, () => pay(client));
  assert.equal(calls.flatMap(opsOf).length, 400);
  assert.ok(calls.filter((call) => opsOf(call).includes("reserve")).length < 100);
});

test("a passed or replaced fetch sees each call, unless batch is set", async (t) => {
  const { url, calls } = await front(t), real = fetch;
  let seen = 0;
  const counted = (...args) => (seen++, real(...args));
  async function joins(options) {
    const client = onced(url, { ...PATIENT, ...options });
    [calls.length, seen] = [0, 0];
    await many(50, () => pay(client));
    return [calls.some(isBatch), seen === calls.length];
  }
  assert.deepEqual(await joins({ batch: false }), [false, false]);
  assert.deepEqual([await joins({ fetch: counted }), await joins({ fetch: counted, batch: true })], [[false, true], [true, true]]);
  globalThis.fetch = counted;
  t.after(() => (globalThis.fetch = real));
  assert.deepEqual([await joins({}), await joins({ batch: true })], [[false, true], [true, true]]);
});

test("the global dispatcher carries the calls", async (t) => {
  const { url, calls } = await front(t), name = Symbol.for("undici.globalDispatcher.1"), client = onced(url, PATIENT);
  await pay(client);
  const usual = globalThis[name]; // what setGlobalDispatcher replaces
  globalThis[name] = { dispatch: (request, handler) => usual.dispatch({ ...request, headers: { ...request.headers, "X-Seen": "1" } }, handler) };
  t.after(() => (globalThis[name] = usual));
  calls.length = 0;
  await many(20, () => pay(client));
  assert.deepEqual([calls.some(isBatch), calls.every(({ headers }) => headers["x-seen"])], [true, true]);
});

test("each call of a batch gets its own result, also beside bad ones", async (t) => {
  const said = warnings(t), client = await newClient({}, PATIENT), { namespace } = client.cluster.nodes, used = await pay(client), roll = dice(42);
  const { token } = await api("POST", `${namespace}/reserve`, '{"key":"big-number","requestHash":"sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b"}');
  await api("POST", `${namespace}/commit`, `{"key":"big-number","token":"${token}","response":12345678901234567891}`);
  const kinds = [
    async (i) => assert.equal(await client.once({ key: newKey() }, () => i), i),
    async () => assert.equal(await client.once({ key: used }, never), used),
    async () => assert.ok((await client.once({ key: "big-number" }, never)) > 1e19),
    async () => assert.equal((await client.once({ key: newKey() }, () => "x".repeat(30_000))).length, 30_000),
    () => assert.rejects(client.once({ key: used, request: 1 }, never), Conflict),
    () => assert.rejects(client.once({ key: "short" }, never), { code: "idempotency_key_invalid" }),
    (i) => assert.rejects(client.once({ key: newKey() }, throws(new Failed("no", i))), { response: i }),
    () => assert.rejects(client.once({ key: newKey() }, throws(new NotStarted())), NotStarted),
    () => assert.rejects(client.once({ key: newKey(), operation: "\ud800" }, never), { code: "invalid_request" }), // the node refuses its whole batch
  ];
  for (const count of [kinds.length - 1, kinds.length]) await many(150, (i) => kinds[roll(count)](i));
  assert.match(said.join(), /integer that JavaScript rounds/);
});

test("a replay that does not fit into its batch is fetched alone", async () => {
  const client = await newClient({}, PATIENT), key = newKey(), large = "x".repeat(60_000);
  await client.once({ key }, () => large);
  await many(40, async () => assert.equal(await client.once({ key }, never), large));
});

test("a node without joined batches gets single calls", async (t) => {
  const text = JSON.stringify({ status: 400, code: "invalid_request", detail: 'query: unknown parameter "joined"' });
  const { url, calls } = await front(t, (call, pass) => (isBatch(call) ? { status: 400, headers: { "Onced-Node": "n1" }, text } : pass())), client = onced(url, PATIENT);
  await many(50, () => pay(client));
  assert.ok(calls.splice(0).some(isBatch));
  await many(50, () => pay(client));
  assert.ok(!calls.some(isBatch));
});

for (const batch of [true, false]) {
  test(`renewals and outcomes pass claims that hang, batch: ${batch}`, async (t) => {
    const open = gate(), began = gate(), finish = gate();
    let hanging;
    const { url, calls } = await front(t, (call, pass) => (hanging >= 0 && opsOf(call).includes("reserve") ? (hanging++, open.then(pass)) : pass()));
    const client = onced(url, { ...PATIENT, batch, maxConnections: 8 });
    const first = client.once({ key: newKey(), lease: "3s" }, () => (began.open(), finish));
    await began;
    hanging = 0;
    const others = many(300, () => pay(client));
    await eventually(() => hanging >= 2);
    calls.length = 0;
    await eventually(() => calls.some(({ op }) => op === "extend"));
    finish.open(7);
    assert.deepEqual([await first, hanging], [7, 2]);
    open.open();
    await others;
  });

  test(`duplicates that wait hold up nobody, batch: ${batch}`, async (t) => {
    const { url, calls } = await front(t), client = onced(url, { ...PATIENT, batch, maxConnections: 8 }), key = newKey();
    let duplicates;
    await client.once({ key }, async () => {
      duplicates = many(30, () => client.once({ key, wait: "100s" }, never));
      await eventually(() => calls.flatMap(opsOf).length > 30);
      await many(5, () => pay(client, { wait: "100s" }));
      return 7;
    });
    assert.deepEqual(await duplicates, Array(30).fill(7));
  });
}

test("a call that ends in the queue was not sent, and one that leaves its batch does not end it", async (t) => {
  const open = gate(), { url, calls } = await front(t, (_, pass) => open.then(pass)), client = onced(url, { ...PATIENT, maxConnections: 8 });
  const inBatch = new AbortController(), inQueue = new AbortController(), key = newKey();
  const staying = many(3, () => pay(client)), leaving = client.once({ key, signal: inBatch.signal }, never);
  await eventually(() => calls.flatMap(opsOf).length === 4);
  const queued = client.once({ key: "never-sent", signal: inQueue.signal }, never);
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
  const { url } = await front(t, (call, pass) => {
    if (isBatch(call) && opsOf(call)[0] === "reserve") batch ??= call.body.operations.map(({ key }) => key);
    for (const { op = call.op, key } of call.body.operations ?? [call.body]) if (op === "extend") extended.add(key);
    return pass();
  });
  const client = onced(url, { ...PATIENT, budget: 1e6, tryTimeout: 1e6, settleTimeout: 1e6 });
  await many(30, () => client.once({ key: newKey(), lease: "60s" }, ({ key }) => {
    if (!batch?.includes(key)) return;
    if (skipped) later.push(extended.has(key));
    skipped = 60_000; // the first work of the batch blocks for a whole lease
  }));
  assert.deepEqual(later, batch.slice(1).map(() => true));
});

test("a shared signal has one listener, and none afterwards", async () => {
  const { signal } = new AbortController(), client = onced(endpoint, PATIENT), all = gate();
  let begun = 0;
  const counts = await many(30, () => client.once({ key: newKey(), signal }, async (attempt) => {
    attempt.signal.throwIfAborted();
    if (++begun === 30) all.open(getEventListeners(signal, "abort").length);
    return all;
  }));
  assert.deepEqual([counts[0], getEventListeners(signal, "abort").length], [1, 0]);
});

test("the items of any array of objects keep their text", () => {
  const roll = dice(7), text = () => Array.from({ length: roll(6) }, () => '"\\{}[],:é '[roll(10)]).join("");
  const object = (depth) => Object.fromEntries(Array.from({ length: roll(4) }, () => [text(), value(depth + 1)]));
  const value = (depth) => [text, () => -roll(99) / 7, () => null, () => object(depth), () => [value(depth + 1), {}]][roll(depth > 3 ? 3 : 5)]();
  for (let round = 0; round < 2000; round++) {
    const items = Array.from({ length: roll(5) }, () => JSON.stringify(object(0), null, roll(2)));
    assert.deepEqual(rawJsonArrayItems(`[ ${items.join(" ,")}]`), items);
  }
});
