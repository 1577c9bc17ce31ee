// Tests of the TypeScript client with a real cluster, at ONCED_ENDPOINTS.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import test from "node:test";
import { Conflict, Expired, Failed, InFlight, NotStarted, Refused, Unavailable, Uncertain, onced } from "../dist/index.js";
import { neighbour } from "../dist/endpoints.js";

const client = onced();
const newKey = () => randomBytes(8).toString("hex");
const never = () => assert.fail("it ran again");

test("one run, whoever asks", async () => {
  let runs = 0;
  const charge = client.wrap(async function charge({ amount }) {
    runs++;
    return { amount, at: new Date(0), nothing: undefined };
  }, { key: (order) => `charge:${order.id}`, wait: "20s" });
  const order = { id: newKey(), amount: 10 };
  const receipts = await Promise.all(Array.from({ length: 20 }, () => charge(order)));
  assert.deepEqual(receipts, Array(20).fill({ amount: 10, at: "1970-01-01T00:00:00.000Z" }));
  assert.equal(runs, 1);
  await assert.rejects(charge({ ...order, amount: 11 }), Conflict);
});

test("a function of more than one object says what its request is", async () => {
  const pay = (id, amount) => amount;
  await assert.rejects(client.wrap(pay, { key: (id) => id })(newKey(), 10), TypeError);
  assert.equal(await client.wrap(pay, { key: (id) => id, request: (id, amount) => ({ id, amount }) })(newKey(), 10), 10);
});

test("what the work throws", async () => {
  const key = newKey();
  await assert.rejects(client.once({ key }, () => { throw new NotStarted("no connection"); }), NotStarted);
  for (const replayed of [false, true]) {
    const declined = () => { throw new Failed("declined", { reason: "limit" }); };
    await assert.rejects(client.once({ key }, replayed ? never : declined), { name: "Failed", code: "declined", response: { reason: "limit" }, replayed });
  }
});

test("anything else is uncertain, until somebody has found out", async () => {
  const key = newKey(), broke = new Error("no answer from the bank");
  const first = await client.once({ key }, () => { throw broke; }).catch((e) => e);
  assert.ok(first instanceof Uncertain && first.cause === broke && first.token);
  await assert.rejects(client.once({ key }, never), (e) => e instanceof Uncertain && e.token === undefined);
  await client.commit(key, first.token, "found in the statement");
  assert.equal(await client.once({ key }, never), "found in the statement");
});

test("another call's error says nothing of the rest", async () => {
  const inner = () => client.once({ key: newKey() }, () => { throw new NotStarted(); });
  await assert.rejects(client.once({ key: newKey() }, inner), Uncertain);
});

test("the signal ends when the lease is lost", async () => {
  const key = newKey();
  const lost = client.once({ key, lease: "300ms" }, async ({ signal, token }) => {
    await client.release(key, token); // as if another attempt had taken over
    if (!signal.aborted) await once(signal, "abort"); // a renewal can be refused before the release is answered
    signal.throwIfAborted();
  });
  await assert.rejects(lost, Uncertain);
});

test("a caller who has gone claims nothing", async () => {
  const key = newKey();
  await assert.rejects(client.once({ key, signal: AbortSignal.abort() }, never), Refused);
  await client.once({ key }, async () => {
    const waits = client.once({ key, wait: "20s", signal: AbortSignal.timeout(100) }, never);
    await assert.rejects(waits, Refused);
  });
});

test("an outcome may say how long it is given again", async () => {
  const key = newKey();
  await client.once({ key }, (attempt) => { attempt.ttl = "1ms"; });
  const over = async () => {
    for (;;) await client.once({ key }, never); // until the cluster's time has passed the millisecond
  };
  await assert.rejects(over(), Expired);
});

test("a killed process leaves the key uncertain", async () => {
  const key = newKey();
  const program = `import { onced } from ${JSON.stringify(new URL("../dist/index.js", import.meta.url))};
    onced().once({ key: ${JSON.stringify(key)}, lease: "1s" }, () => new Promise(() => console.log("began")));
    setInterval(() => undefined, 1000);`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], { stdio: ["ignore", "pipe", "inherit"] });
  await once(child.stdout, "data");
  await assert.rejects(client.once({ key }, never), InFlight);
  child.kill("SIGKILL");
  await assert.rejects(client.once({ key, wait: "20s" }, never), Uncertain);
});

test("the record keeps the span", async () => {
  const span = `00-${randomBytes(16).toString("hex")}-${randomBytes(8).toString("hex")}-01`, key = newKey();
  await onced(undefined, { traceparent: () => span }).once({ key }, () => 7);
  assert.equal((await client.get(key)).traceparent, span);
});

test("the nodes tell of each other", async () => {
  const [node] = process.env.ONCED_ENDPOINTS.split(",");
  for (const discovery of [true, false]) {
    const front = createServer(async (request, response) => { // a proxy in front of a node
      const parts = [];
      for await (const part of request) parts.push(part);
      const { method, url, headers: { connection, host, ...headers } } = request;
      const answer = await fetch(node + url, { method, headers, body: method === "GET" ? undefined : Buffer.concat(parts) });
      response.writeHead(answer.status, { ...Object.fromEntries(answer.headers), connection: "close" }).end(await answer.text());
    }).listen(0, "127.0.0.1");
    await once(front, "listening");
    const behind = onced(`http://127.0.0.1:${front.address().port}`, { budget: 1000, discovery }), key = newKey();
    await behind.once({ key }, () => 7);
    await behind.idle();
    front.close();
    await once(front, "close");
    if (discovery) assert.equal((await behind.get(key)).response, 7);
    else await assert.rejects(behind.get(key), Unavailable);
  }
});

test("it is noticed that the nodes have changed", async () => {
  const [node] = process.env.ONCED_ENDPOINTS.split(",");
  let members = "1", asked = 0;
  const client = onced(node, {
    fetch: async (url, init) => {
      if (url.endsWith("/v1/cluster")) asked++;
      const answer = await fetch(url, init), headers = new Headers(answer.headers);
      headers.set("Onced-Members", members);
      return { status: answer.status, headers, text: () => answer.text() };
    },
  });
  for (const [now, want] of [["1", 1], ["1", 1], ["2", 2], ["2", 2]]) {
    members = now;
    await client.cancel(newKey(), "late");
    await client.idle();
    assert.equal(asked, want);
  }
});

test("not every address that is told is believed", () => {
  for (const [from, address, want] of [
    ["http://n1:4747", "n2:4747", "http://n2:4747"],
    ["https://n1:4747", "n2:4747", "https://n2:4747"],
    ["https://n1:4747", "http://n2:4747"], // the token would be sent unencrypted
    ["http://n1:4747", "127.0.0.1:4747"], // loopback would be a different host for the client
    ["http://127.0.0.1:4747", "http://127.0.0.1:4757", "http://127.0.0.1:4757"],
    ["http://n1:4747", "http://n2:4747/somewhere"],
    ["http://n1:4747", ""],
  ]) assert.equal(neighbour(from, address), want);
});

test("misuse is told at once", async () => {
  assert.throws(() => onced("http://onced.example:4747", { token: "secret" }), TypeError);
  onced("https://onced.example:4747", { token: "secret" });
  onced("http://[::1]:4747", { token: "secret" });
  await assert.rejects(client.once({ key: "short" }, never), { code: "idempotency_key_invalid" });
  await assert.rejects(client.once({ key: newKey(), request: () => 1 }, never), { code: "invalid_request" });
});
