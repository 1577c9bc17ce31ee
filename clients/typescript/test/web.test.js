// What is special to onced/web. conformance/ checks what all guards share.
import assert from "node:assert/strict";
import test from "node:test";
import { encodeResponseForRecord } from "../dist/guard/record.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent } from "../dist/web.js";
import { callNamespaceApi, seededRandomInts, newGate, requireModule, mustNotRun, newClient, newKey, newKeyedRequest, throwing, captureWarnings } from "./support.js";

const guardHandler = (handler, rules) => idempotent(new Cluster().client(), { caller: "none", ...rules }, handler);
const paidResponse = () => new Response("paid");

for (const name of ["hono", "hono4"]) {
  test(`${name}: a thrown response keeps its body, and outer headers reach replays and refusals`, async () => {
    const { Hono } = requireModule(name), { HTTPException } = requireModule(`${name}/http-exception`);
    const guarded = guardHandler(throwing(new HTTPException(402, { res: new Response("declined", { status: 402 }) }))), key = newKey();
    const app = new Hono().use((c, next) => (c.header("X-Outer", "1"), next())).post("/pay", (c) => guarded(c.req.raw, c));
    assert.equal(await (await app.fetch(newKeyedRequest(key))).text(), "declined");
    const again = await app.fetch(newKeyedRequest(key)), other = await app.fetch(newKeyedRequest(key, { body: "1" }));
    assert.deepEqual([again.status, await again.text(), again.headers.get("X-Outer"), other.status, other.headers.get("X-Outer")], [402, "declined", "1", 422, "1"]);
  });
}

if (process.env.ONCED_FRAMEWORKS !== "oldest") {
  test("Next: redirect and notFound are recorded, and thrown on", async () => {
    const { redirect, permanentRedirect, notFound } = requireModule("next/navigation");
    for (const [handler, ...want] of [[() => redirect("/a;b"), 307, "/a;b"], [() => permanentRedirect("/b"), 308, "/b"], [notFound, 404, null]]) {
      const guarded = guardHandler(handler), key = newKey();
      await assert.rejects(guarded(newKeyedRequest(key)), /NEXT_/);
      const again = await guarded(newKeyedRequest(key));
      assert.deepEqual([again.status, again.headers.get("Location")], want);
    }
  });
}

test("a body that is gone, cut or endless runs nothing", async () => {
  const guarded = guardHandler(mustNotRun), used = newKeyedRequest(newKey(), { body: "1" });
  await used.text();
  await assert.rejects(guarded(used), /before idempotent/);
  const streamed = async (pull) => (await guarded(newKeyedRequest(newKey(), { body: new ReadableStream({ pull }), duplex: "half" }))).status;
  assert.equal(await streamed(throwing()), 400);
  assert.equal(await streamed((stream) => stream.enqueue(new Uint8Array(1 << 16))), 413);
});

test("anonymous identities are refused as callers", async (t) => {
  const logged = captureWarnings(t), nobodies = [{ id: 1 }, [{}], `user:${Promise.resolve(1)}`, Object.create(null), () => 1, false, NaN];
  for (const value of nobodies) assert.equal((await guardHandler(mustNotRun, { caller: () => value })(newKeyedRequest(newKey()))).status, 401);
  assert.equal(logged.length, nobodies.length);
  for (const value of [7, 7n, ["acme", 7], { toString: () => "65f0" }]) assert.equal((await guardHandler(paidResponse, { caller: () => value })(newKeyedRequest(newKey()))).status, 200);
});

test("methods in any spelling are guarded, and others warn once for a route", async (t) => {
  const logged = captureWarnings(t), guarded = async (handler, init) => (await handler(newKeyedRequest(newKey(), init))).headers.has("Onced-Outcome");
  for (const method of ["post", "*", "ALL"]) assert.ok(await guarded(guardHandler(paidResponse, { methods: [method] })));
  const put = guardHandler(paidResponse, { methods: ["PUT"] });
  assert.ok(await guarded(put, { headers: { "X-HTTP-Method-Override": "put" } }));
  for (const init of [{ path: "/orders/1" }, { path: "/orders/2" }, { method: "GET" }]) assert.ok(!(await guarded(put, init)));
  assert.match(logged.join("\n"), /^onced: POST \/orders\/1 has the header Idempotency-Key.*add POST to methods$/);
  await put(new Request("http://127.0.0.1/orders", { method: "POST", headers: { "X-HTTP-Method-Override": "put" } }));
  await guarded(put, { method: "MERGE" });
  assert.match(logged.slice(1).join("\n"), /overrides its method.*not guarded.*\n.*add MERGE to methods$/);
});

test("the effect id never becomes the key of a Request that is used again", async () => {
  const began = newGate(), end = newGate(), same = newKeyedRequest(newKey());
  const guarded = guardHandler((given) => (began.open(given.headers.get("Idempotency-Key")), end), { caller: () => 7, redriveFor: "1h" }), first = guarded(same);
  assert.equal(await began, attemptOf(same).effectId);
  assert.equal((await guarded(same)).status, 409);
  end.open(paidResponse());
  await first;
  assert.equal((await guarded(same)).headers.get("Idempotent-Replayed"), "true");
});

test("a request with immutable headers is copied for the handler", async () => {
  const frozen = newKeyedRequest(newKey(), { body: "order" });
  frozen.headers.set = throwing(new TypeError("immutable"));
  const handler = async (given) => new Response(`${await given.text()} ${given.headers.get("X-Effect") === attemptOf(given).effectId}`);
  assert.equal(await (await guardHandler(handler, { caller: () => 7, redriveFor: "1h", effectHeader: "x-effect" })(frozen)).text(), "order true");
});

test("a resolved response keeps its digits, and a tag in it is data", async (t) => {
  captureWarnings(t);
  const client = await newClient(), key = newKey(), guarded = idempotent(client, { caller: "none" }, throwing());
  await assert.rejects(guarded(newKeyedRequest(key)));
  const { namespace, token } = await client.get(key), body = '{"id":9007199254740993,"status":200,"x":{"$onced":"bigint","value":"1"}}';
  await callNamespaceApi("POST", `${namespace}/resolve`, `{"key":"${key}","token":"${token}","verdict":"committed","actor":"a","reason":"r","response":${body}}`);
  assert.equal(await (await guarded(newKeyedRequest(key))).text(), body);
});

test("with shared keys no probe is asked, because the attempt may be another caller's", async (t) => {
  captureWarnings(t);
  const client = new Cluster().client(), key = newKey(), ask = t.mock.fn();
  await client.once({ key: newKey(), more: { callerEpoch: 1 } }, () => 1); // like a gateway
  const as = (user) => idempotent(client, { caller: () => user, probe: { ask } }, throwing())(newKeyedRequest(key));
  await assert.rejects(as("alice"));
  assert.deepEqual([(await as("bob")).status, ask.mock.callCount()], [409, 0]);
});

test("idle waits until a guard has abandoned a claim whose response was lost", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), client = cluster.client(), key = newKey(), send = cluster.fetch.bind(cluster);
  let reserves = 0;
  cluster.fetch = async (url, init) => {
    await new Promise(setImmediate);
    const reply = await send(url, init);
    return url.endsWith("/reserve") && !reserves++ ? new Response("garbled") : reply;
  };
  assert.equal((await idempotent(client, { caller: "none" }, mustNotRun)(newKeyedRequest(key))).status, 503);
  await client.idle();
  assert.equal(cluster.status(key), "released");
});

test("a body is kept as text exactly if the cluster does not redact it", async (t) => {
  captureWarnings(t);
  const roll = seededRandomInts(8), parts = ["eyJa", "eyJ.b.", ".", "a", "-", "_", " ", "AKIA", "A".repeat(16), "S", "B".repeat(55), "ghp_", "sk_live_", "-----BEGIN ", "PRIVATE KEY-----"];
  const texts = Array.from({ length: 1200 }, () => Array.from({ length: 2 + roll(2) }, () => parts[roll(parts.length)]).join(""));
  const client = await newClient(), key = newKey();
  await client.once({ key }, () => texts);
  for (const [i, stored] of (await client.get(key)).response.entries()) {
    assert.equal("body" in encodeResponseForRecord({ status: 200, headers: [], body: Buffer.from(texts[i].padEnd(900)) }, 1000), stored === texts[i], texts[i]);
  }
});

test("records of a caller function do not run again without it", async (t) => {
  const logged = captureWarnings(t);
  for (const caller of ["none", ""]) {
    const client = await newClient(), key = newKey(), byUser = idempotent(client, { caller: () => 7 }, paidResponse), { namespace } = client.cluster.nodes;
    await byUser(newKeyedRequest(key));
    assert.deepEqual((await callNamespaceApi("PUT", namespace, JSON.stringify({ caller }))).formerCallers, ["function"]);
    assert.equal((await idempotent(client, { caller: "none" }, mustNotRun)(newKeyedRequest(key))).status, 503);
    assert.match(logged.at(-1), /caller rule "function"/);
    await callNamespaceApi("PUT", namespace, '{"caller": "function"}');
    assert.equal((await byUser(newKeyedRequest(key))).headers.get("Idempotent-Replayed"), "true");
  }
});

test("a new caller rule is recommended only if it would help", async (t) => {
  const logged = captureWarnings(t);
  for (const [caller, helps] of [["header:X-User-Id", false], ["none", true]]) {
    const client = await newClient();
    await callNamespaceApi("PUT", client.cluster.nodes.namespace, JSON.stringify({ caller }));
    assert.equal((await idempotent(client, { caller: () => 7 }, mustNotRun)(newKeyedRequest(newKey()))).status, 503);
    assert.equal(logged.at(-1).includes("--caller function"), helps, logged.at(-1));
    assert.match(logged.at(-1), /Do not move one that has served requests/);
  }
});

test("records and refusals have a correlation id", async () => {
  const client = await newClient(), guarded = idempotent(client, { caller: "none", maxBody: 1 }, paidResponse);
  for (const [sent, want] of [["trace 1", /^trace 1$/], ...["", "é", "x".repeat(129)].map((bad) => [bad, /^[\da-f]{32}$/])]) {
    const key = newKey(), headers = { "X-Correlation-ID": sent };
    await guarded(newKeyedRequest(key, { headers }));
    assert.match((await client.get(key)).correlationId, want);
    for (const body of ["1", "too large"]) {
      const refusal = await guarded(newKeyedRequest(key, { headers, body })), { correlationId } = await refusal.json();
      assert.match(correlationId, want);
      assert.equal(refusal.headers.get("X-Correlation-Id"), correlationId);
    }
  }
});
