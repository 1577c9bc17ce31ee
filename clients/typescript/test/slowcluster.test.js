// A slow cluster gets larger requests, and not more connections.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import net from "node:net";
import { tmpdir } from "node:os";
import test from "node:test";
import { rootCertificates } from "node:tls";
import { Unavailable, onced } from "../dist/index.js";
import { endpoint, eventually, startProxy, mustNotRun, newKey } from "./support.js";

const LONG_TIMEOUTS = { discovery: false, budget: 100_000, tryTimeout: 100_000, settleTimeout: 100_000 };
const runConcurrently = (count, make) => Promise.all(Array.from({ length: count }, (_, i) => make(i)));
const callWithNewKey = (client, more) => client.once({ key: newKey(), ...more }, () => 1);

/** Returns a function that tells how many connections a server has got. */
function countConnections(server) {
  let count = 0;
  server.on("connection", () => count++);
  return () => count;
}

test("a response that comes after its caller has left keeps its connection", async (t) => {
  let caller, left;
  const { url, server } = await startProxy(t, async ({ op }, pass) => {
    const answer = await pass();
    if (op === "reserve") {
      caller.abort();
      await left;
    }
    return answer;
  });
  const opened = countConnections(server), client = onced(url, LONG_TIMEOUTS);
  for (let i = 0; i < 20; i++) {
    caller = new AbortController();
    await (left = assert.rejects(client.once({ key: newKey(), signal: caller.signal }, mustNotRun), Unavailable));
    await client.idle();
  }
  assert.ok(opened() <= 4, `${opened()} connections`);
});

test("a try that times out keeps its connection for a while, and then frees it", async (t) => {
  const { url, server } = await startProxy(t, () => new Promise(() => {})), closed = [];
  server.on("connection", (socket) => socket.on("close", () => closed.push(performance.now())));
  await assert.rejects(onced(url, { discovery: false, budget: 100 }).get("order-0001"), Unavailable);
  const failed = performance.now();
  await eventually(() => closed.length);
  assert.ok(closed[0] - failed > 1000);
});

test("duplicates that leave one after another do not open a connection each", async (t) => {
  let caller;
  const inFlight = { status: 409, text: JSON.stringify({ status: 409, code: "idempotency_in_flight" }) }, began = performance.now();
  const { url, calls } = await startProxy(t, ({ op, body }) => {
    if (op === "abandon") return { status: 200, text: '{"outcome":"released"}' };
    if (body.wait || calls.filter((call) => call.body.attemptId === body.attemptId).length > 1) caller.abort();
    return body.wait ? new Promise(() => {}) : inFlight;
  });
  const client = onced(url, { ...LONG_TIMEOUTS, maxConnections: 8 });
  for (let i = 0; i < 4; i++) {
    caller = new AbortController();
    await assert.rejects(callWithNewKey(client, { wait: "1m", signal: caller.signal }), Unavailable);
  }
  await client.idle();
  assert.ok(calls.filter(({ body }) => body.wait).length <= 1 + (performance.now() - began) / 3000);
});

for (const transport of ["fetch", "caFile"]) {
  test(`${transport}: a node that finishes no handshake gets two, and all calls go to the next node`, async (t) => {
    const sockets = [], mute = net.createServer((socket) => sockets.push(socket.on("error", () => {}))).listen(0, "127.0.0.1");
    await once(mute, "listening");
    const dir = await mkdtemp(`${tmpdir()}/onced-`), caFile = transport === "caFile" ? `${dir}/ca.crt` : undefined;
    await writeFile(`${dir}/ca.crt`, rootCertificates[0]);
    t.after(() => (mute.close(), sockets.forEach((socket) => socket.destroy()), rm(dir, { recursive: true })));
    const client = onced([`https://127.0.0.1:${mute.address().port}`, endpoint], { ...LONG_TIMEOUTS, caFile, batch: false }), began = performance.now();
    await runConcurrently(50, () => callWithNewKey(client));
    assert.ok(sockets.length <= 2 + (2 * (performance.now() - began)) / 3000, `${sockets.length} connections`);
  });
}

for (const [status, code] of [[503, "overloaded"], [504, undefined]]) {
  test(`batches are not split after a ${status}`, async (t) => {
    let refusals = 2;
    const text = JSON.stringify({ status, code, applied: "no" });
    const { url, calls } = await startProxy(t, ({ body }, pass) => (body.operations?.[0].op === "reserve" && refusals-- > 0 ? { status, text } : pass()));
    const client = onced(url, LONG_TIMEOUTS);
    await runConcurrently(120, () => callWithNewKey(client));
    assert.ok(refusals < 0 && calls.filter(({ op }) => op === "reserve").length < 20, `${calls.length} requests`);
  });
}

test("duplicates that find no connection to wait on ask again, also while connections are being opened", async (t) => {
  const { url, calls } = await startProxy(t), key = newKey(), client = onced(url, { ...LONG_TIMEOUTS, batch: false });
  let duplicates;
  await client.once({ key }, async () => {
    duplicates = runConcurrently(40, () => client.once({ key, wait: "100s" }, mustNotRun));
    await eventually(() => new Set(calls.flatMap(({ body }) => body.attemptId ?? [])).size === 41);
    return 7;
  });
  assert.deepEqual(await duplicates, Array(40).fill(7));
});
