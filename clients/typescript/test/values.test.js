// Keys, requests and results of wrapped functions.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import test from "node:test";
import { runInNewContext, runInThisContext } from "node:vm";
import { canonical, digest } from "../dist/canonical.js";
import { Conflict, Failed, NotReplayable, NotStarted, Uncertain, keyOf, onced } from "../dist/index.js";
import { canonicalizeJsonText, rawJsonMember } from "../dist/jsontext.js";
import { Cluster } from "../dist/oncedtest.js";
import { randomId } from "../dist/platform.js";
import { requestDigest, tryRequestDigestSync } from "../dist/request.js";
import { resultOf } from "../dist/result.js";
import { untag } from "../dist/tags.js";
import { callNamespaceApi, seededRandomInts, endpoint, requireModule, mustNotRun, newClient, newKey, startProxy, throwing, captureWarnings } from "./support.js";

const client = onced(endpoint);
const formDataWith = (value) => {
  const data = new FormData();
  data.append("a", value);
  return data;
};
async function runAndReplay(value, by = client) {
  const key = newKey();
  return [await by.once({ key }, () => value), await by.once({ key }, mustNotRun).catch((e) => e)];
}
class Money {
  #cents;
  currency = "EUR";
  constructor(cents) { this.#cents = cents; }
  cents() { return this.#cents; }
}

test("the tags are those of the other languages", async () => {
  const { results, data, requests } = requireModule("../../vectors/values.json");
  for (const { json, javascript } of results.filter((row) => row.javascript)) {
    assert.deepEqual(resultOf(runInThisContext(javascript), assert.fail).json, json);
    assert.deepEqual(untag(json), runInThisContext(javascript));
  }
  for (const json of data) assert.deepEqual(untag(json), json);
  for (const { json, javascript } of requests.filter((row) => row.javascript)) assert.equal(await requestDigest(runInThisContext(javascript), assert.fail), await digest(json));
});

test("a key takes any printable id", async () => {
  const pay = new Cluster().client().wrap(newKey, { key: ({ id }) => `pay:${id}`, request: () => null }), receipts = new Set();
  const ids = [7, "ann@example.com", "Zoë", "gid://shop/Order/1", "arn:aws:s3:::a/b", "x".repeat(999)];
  for (const id of [...ids, ...ids]) receipts.add(await pay({ id }));
  assert.equal(receipts.size, ids.length);
  for (const id of [{}, "", " ", "a\nb", "a@b:undefined", Promise.resolve(1)]) await assert.rejects(pay({ id }), { code: "idempotency_key_invalid" });
  await assert.rejects(client.once({ key: "pay:7" }, mustNotRun), /keyOf/);
  assert.equal(await new Cluster().client().wrap(() => "paid", { key: ({ id }) => id })({ id: 7 }), "paid");
  const text = `${newKey()}@`;
  await assert.rejects(client.wrap(throwing(), { key: () => text })({}), { key: await keyOf(text) });
});

test("a key in which an id is missing is refused before the claim", async () => {
  const cluster = new Cluster(), client = cluster.client(), pool = { totalCount: 0, connect: mustNotRun };
  for (const key of [
    "pay:undefined", "undefined:7001", "shop:undefined:7001", "order-undefined", "charge_undefined", "orders/undefined/pay", "undefined", "payment:null", "order-null",
    "shop:NaN:7001", "job:Invalid Date", "payment:", ":payment", `pay:${{}}`, `pay:${Promise.resolve()}:7001`,
  ]) {
    for (const call of [client.once({ key }, mustNotRun), client.tx(pool, { key }, mustNotRun), client.wrap(mustNotRun, { key: () => key })({}), keyOf(key)].map((call) => call.catch((e) => e))) {
      assert.match((await call).message, /^idempotency_key_invalid: .*(an id is missing|default text)/, key);
    }
    assert.equal(cluster.status(key), undefined);
  }
  for (const key of [
    "bug:undefined_behaviour_7", "post:what-is-undefined-behaviour", "order:annulled", "migration:0007_not_null", "check:not-null", "pay:V1StGXR8_Z5jdHi6B-NaN",
    "mail:null@example.com", "user:Null", "Billing::Charge:7", "file:/dev/null",
  ]) {
    assert.equal(await client.once({ key: await keyOf(key) }, () => key), key);
  }
});

test("containers in a request count by their content", async () => {
  for (const make of [
    (n) => new Map([[{ n }, 1]]), (n) => [new Set([new Set([n])])], (n) => new URLSearchParams({ n }), (n) => new Headers({ n }), formDataWith,
    (n) => formDataWith(new Blob([n])), (n) => new DataView(Uint8Array.of(0, n).buffer, 1), (n) => new RegExp(n), (n) => runInNewContext(`new Set([${n}])`),
    (n) => new Map(n === "1" ? [] : [["a", 1]]), (n) => ({ toJSON: () => new Set([n]) }), (n) => new URLSearchParams(n === "1" ? "a=1&a=2" : "a=2&a=1"),
  ]) {
    const fake = new Cluster().client(), key = newKey();
    await fake.once({ key, request: make("1") }, () => 1);
    assert.equal(await fake.once({ key, request: make("1") }, mustNotRun), 1);
    await assert.rejects(fake.once({ key, request: make("2") }, mustNotRun), Conflict, String(make));
  }
  assert.equal(await requestDigest([new Set([1, 2]), new URLSearchParams("a=1&b=2")]), await requestDigest([new Set([2, 1]), new URLSearchParams("b=2&a=1")]));
});

test("standard values are replayed with their types", async (t) => {
  const logged = captureWarnings(t);
  for (const value of [
    { id: 2n ** 70n, at: new Date(0), raw: Buffer.from("ab") }, new Map([["__proto__", new Set([new Date(1)])]]), [NaN, Uint8Array.of(1, 2).subarray(1)],
    { $onced: "object", value: { $onced: 1n } }, [Int16Array.of(1, -2), Float64Array.of(NaN, 0.1), BigUint64Array.of(2n ** 63n)],
  ]) assert.deepEqual(await runAndReplay(value), [value, value]);
  for (const value of [formDataWith("1"), new Headers({ a: "1" })]) {
    const [, again] = await runAndReplay(value);
    assert.deepEqual([again.constructor, [...again]], [value.constructor, [["a", "1"]]]);
  }
  const key = newKey(), response = new Set([1n]);
  for (const run of [throwing(new Failed("declined", response)), mustNotRun]) await assert.rejects(client.once({ key }, run), { response });
  assert.deepEqual(logged, []);
});

test("a result that cannot be stored exactly goes to the first caller with a warning, and to no retry", async (t) => {
  const logged = captureWarnings(t), circle = {};
  circle.a = circle.b = circle;
  for (const [value, warning] of [
    [new Response("paid"), /Response.*NotReplayable/], [new Money(1), /Money.*toJSON/], [Object.assign(new Money(1), { at: new Date(0) }), /Money/],
    [new (class Receipt { at = new Date(0); get year() { return 1970; } })(), /Receipt/], [new Error("declined"), /Error/], [Promise.resolve(1), /Promise/],
    [mustNotRun, /function/], [Symbol("paid"), /symbol/], ["a😀".slice(0, 2), /surrogate/], [new Map([["\ud800", 1]]), /surrogate/], [formDataWith(new Blob(["a"])), /File/],
    [new Set([undefined, null]), /equal in JSON/], [new Map([["http://a/", 1], [new URL("http://a"), 2]]), /equal in JSON/], [Object.assign(new Map(), { total: 1 }), /Map with fields/],
    [new Set([Object.assign([1], { count: 1 })]), /array with fields/], [new Set([Object.create({ currency: "EUR" })]), /JSON does not show/],
    [JSON.rawJSON('"\\u003c"'), /escapes/], [circle, /circular/], ["x".repeat(300_000), /too large.*encoded bytes.*1 MiB/],
  ]) {
    const [first, retry] = await runAndReplay([value], onced(endpoint));
    assert.equal(first[0], value);
    assert.match(logged.splice(0).join(), warning);
    assert.ok(retry instanceof NotReplayable, String(warning));
    assert.deepEqual([retry.stored, retry.redacted], [undefined, []]);
  }

  const key = newKey(), response = new Money(1);
  await assert.rejects(client.once({ key }, throwing(new Failed("declined", response))), { response });
  await assert.rejects(client.once({ key }, mustNotRun), { name: "Failed", code: "declined", response: undefined });
});

test("a conversion, a change of type and a deliberate exclusion allow the replay", async (t) => {
  const logged = captureWarnings(t), at = "1970-01-01T00:00:00.000Z";
  class Order { id = 1; at = new Date(0); check() { return this.#isValid(); } #isValid() { return true; } }
  class Shown extends Money { toJSON() { return this.currency; } }
  for (const [value, plain] of [
    [new Order(), { id: 1, at }], [new Shown(1), "EUR"], [new (class Done {})(), {}], [Object.defineProperty({ id: 1 }, "lastResponse", { value: {} }), { id: 1 }],
  ]) assert.deepEqual(await runAndReplay(value), [plain, plain]);
  assert.deepEqual(logged, []);

  const value = [1n, new Order(), new Shown(1)];
  assert.deepEqual(await runAndReplay(value), [value, [1n, { id: 1, at: new Date(0) }, "EUR"]]);
});

test("JSON.rawJSON keeps its text for every caller, and its digest in a request", async (t) => {
  const logged = captureWarnings(t), total = new (class Amount { cents = 1990; toJSON() { return JSON.rawJSON("19.90"); } })();
  const value = { total, raw: ["12345678901234567.89", "5", "-0", "1e400", '"a"', "null"].map(JSON.rawJSON) };
  for (const got of await runAndReplay(value)) assert.deepEqual([JSON.stringify(got), JSON.isRawJSON(got.total)], [JSON.stringify(value), true]);
  assert.equal(await requestDigest([total, JSON.rawJSON("5")], assert.fail), await digest([{ rawJSON: "19.90" }, { rawJSON: "5" }]));
  assert.deepEqual(logged, []);
});

test("a number that another language or a probe has recorded keeps its digits", async (t) => {
  const floats = "1.0,19.90,0.10000000000000001,1.0E-300,100000000000000000000,9007199254740991,0.000000000000000000";
  const exact = ["0.123456789012345678", "99999999999999.99", "1.000000000000000001", "1e400", "1e-400"];
  const probed = await startProxy(t, () => ({ status: 200, text: '{"verdict": "committed", "response": 9007199254740993}' }));
  for (const [text, want] of [[`[${floats}]`, JSON.parse(`[${floats}]`)], [`[-9007199254740993, ${floats}]`, [-9007199254740993n, ...JSON.parse(`[${floats}]`)]], ...exact.map((n) => [n, JSON.rawJSON(n)])]) {
    const key = newKey(), { token } = await client.once({ key }, throwing()).catch((e) => e);
    await callNamespaceApi("POST", "default/commit", `{"key": "${key}", "token": "${token}", "response": ${text}}`);
    assert.deepEqual(await client.once({ key }, mustNotRun), want);
  }
  assert.equal(await client.once({ key: newKey(), probe: { ask: probed.url } }, throwing()), 9007199254740993n);
});

test("a redacted result is not replayed, and its error has what was stored", async (t) => {
  const logged = captureWarnings(t), payment = { id: 7n, client_secret: "pi_1_secret" };
  const [first, retry] = await runAndReplay(payment, onced(endpoint));
  assert.deepEqual(first, payment);
  assert.match(logged.join("\n"), /^onced: a retry gets NotReplayable.*\/client_secret.*onced ns set default --redact=false$/);
  assert.ok(retry instanceof NotReplayable);
  assert.deepEqual([retry.stored, retry.redacted], [{ id: 7n, client_secret: "[REDACTED]" }, ["/client_secret"]]);
  assert.deepEqual(await runAndReplay(payment, await newClient({ redact: false })), [payment, payment]);

  const key = newKey();
  await assert.rejects(client.once({ key }, throwing(new Failed("declined", payment))), Failed);
  await assert.rejects(client.once({ key }, mustNotRun), { name: "Failed", code: "declined", response: retry.stored });
});

test("a wrapped method keeps its this and its arguments", async () => {
  const shop = { fee: 2, pay: client.wrap(function pay(...args) { return [this.fee, args.length]; }, { key: newKey }) };
  assert.deepEqual(await shop.pay({}), [2, 1]);
});

test("lazy work is awaited, or refused before the claim", async () => {
  const cluster = new Cluster(), fake = cluster.client(), key = newKey();
  async function* lazy() { yield cluster.status(key); }
  for (const run of [lazy, Promise.resolve()]) await assert.rejects(fake.once({ key }, run), TypeError);
  assert.equal(cluster.status(key), undefined);
  assert.deepEqual(await fake.once({ key }, () => lazy()), ["pending"]);
  await assert.rejects(fake.once({ key: newKey() }, () => ({ sent: [Promise.resolve(), Promise.reject(new NotStarted())] })), Uncertain);
});

test("a cancellation at any moment before the first line leaves the key free", async () => {
  for (let turns = 0, ran = false; !ran; turns++) {
    const cluster = new Cluster(), fake = cluster.client(), key = newKey(), stop = new AbortController(), send = cluster.fetch.bind(cluster);
    cluster.fetch = (...args) => {
      Array(turns).fill().reduce((before) => before.then(), Promise.resolve()).then(() => stop.abort());
      return send(...args);
    };
    await fake.once({ key, signal: stop.signal }, () => assert.ok((ran = !stop.signal.aborted))).catch(() => undefined);
    await fake.idle();
    assert.equal(cluster.status(key), ran ? "committed" : "released");
  }
});

test("callers who leave together claim nothing", async () => {
  const cluster = new Cluster(), fake = cluster.client({ maxConnections: 1000 }), send = cluster.fetch.bind(cluster);
  const callers = Array.from({ length: 200 }, () => ({ key: newKey(), stop: new AbortController() })), granted = [];
  cluster.fetch = async (...args) => {
    await send(...args);
    return new Promise((_, lose) => {
      if (granted.push(lose) < callers.length) return;
      cluster.fetch = send;
      for (const { stop } of callers) stop.abort();
      for (const lost of granted) lost(new Error("aborted"));
    });
  };
  await Promise.allSettled(callers.map(({ key, stop }) => fake.once({ key, signal: stop.signal }, assert.fail)));
  await fake.idle();
  assert.deepEqual(new Set(callers.map(({ key }) => cluster.status(key))), new Set(["released"]));
});

test("random JSON texts have the cluster's digest, or none for both", async () => {
  const roll = seededRandomInts(29), pick = (...list) => list[roll(list.length)], digits = (n) => Array.from({ length: n }, () => roll(10)).join("");
  const text = () => pick('"a"', '"\\u0061"', '"\\\\"', '"\\"]}"', '"😀"', '"\uffee"', '""', '"10"', '"9"', '"__proto__"', pick('"b"', '"\\ud800"'));
  const number = () => `${pick("", "-")}${pick("0", 1 + digits(roll(19)))}${pick("", `.${digits(1 + roll(17))}`, ".0")}${pick("", "", `e${roll(660) - 330}`)}`;
  const some = (make) => Array.from({ length: roll(4) }, make).join(pick(",", " ,\n"));
  const value = () => pick(number, number, number, text, () => "null", () => `[${some(value)}]`, () => `{${some(() => `${text()} : ${value()}`)}}`)();
  const kinds = new Set();
  for (let round = 0; round < 10; round++) {
    await Promise.all(Array.from({ length: 30 }, value).map(async (json) => {
      const body = `{"key": "${newKey()}", "request": ${json} }`;
      assert.equal(rawJsonMember(body, "request"), json);
      const { record } = await callNamespaceApi("POST", "default/reserve", body);
      kinds.add(Boolean(record));
      if (record) assert.equal(`sha256-${createHash("sha256").update(canonicalizeJsonText(json)).digest("hex")}`, record.requestHash, json);
      else assert.throws(() => canonicalizeJsonText(json), TypeError, json);
    }));
  }
  assert.equal(kinds.size, 2);
});

test("the first caller gets no -0, because a retry does not", () => {
  assert.deepEqual(resultOf({ due: -0 }, assert.fail).first, { due: 0 });
});

test("a digest that needs no waiting is the same as any other", { skip: !process.getBuiltinModule }, async () => {
  for (const request of [undefined, null, 0, "", [], { b: [1, null], a: undefined }]) assert.equal(tryRequestDigestSync(request), await digest(request));
  for (const request of [new Map(), [new Set()], "x".repeat(1 << 17)]) assert.equal(tryRequestDigestSync(request), undefined);
  for (let code = 0; code < 256; code++) assert.equal(canonical(`a${String.fromCharCode(code)}`), JSON.stringify(`a${String.fromCharCode(code)}`));
});

test("ids that are made together differ, and leave no random bytes for later ones", async (t) => {
  const ids = Array.from({ length: 100 }, randomId);
  assert.equal(new Set(ids).size, 100);
  for (const id of ids) assert.match(id, /^[\da-f]{32}$/);
  t.mock.method(globalThis.crypto, "getRandomValues", (bytes) => bytes.fill(0xab));
  await undefined;
  assert.equal(randomId(), "ab".repeat(16));
});

test("an attempt's signal can be copied and replaced", async () => {
  const client = new Cluster().client(), other = new AbortController().signal;
  const seen = await client.once({ key: "signal:0001" }, (attempt) => {
    const copy = { ...attempt }, own = attempt.signal;
    attempt.signal = other;
    return [copy.signal === own && own instanceof AbortSignal, attempt.signal === other, Reflect.ownKeys(copy).map(String)];
  });
  assert.deepEqual(seen, [true, true, ["key", "token", "number", "previous", "signal"]]);
});
