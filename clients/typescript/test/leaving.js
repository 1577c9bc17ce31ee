// Callers who leave claim nothing.
import assert from "node:assert/strict";
import test from "node:test";
import { Refused, onced } from "../dist/index.js";
import { endpoint, newGate, mustNotRun, newClient, newKey } from "./support.js";

test("idle waits for a caller who was just aborted, and the node is not blamed", async () => {
  const caller = new AbortController(), granted = newGate(), key = newKey(), asked = [];
  const client = onced([endpoint, `${endpoint}/other`], {
    discovery: false, budget: 60_000, tryTimeout: 60_000,
    async fetch(url, init) {
      const first = asked.push(url) === 1, answer = await fetch(url, init);
      if (!first) return answer;
      await answer.text();
      granted.open();
      return new Promise((_, reject) => init.signal.addEventListener("abort", () => reject(init.signal.reason)));
    },
  });
  const call = assert.rejects(client.once({ key, signal: caller.signal }, mustNotRun), Refused);
  await granted;
  caller.abort();
  await client.idle();
  assert.deepEqual(asked, ["reserve", "abandon"].map((op) => `${endpoint}/v1/namespaces/default/${op}`));
  assert.equal((await client.get(key)).status, "released");
  await call;
});

test("256 callers that abort together leave no claim behind", async () => {
  const client = await newClient({}, { budget: 60_000, tryTimeout: 60_000 });
  for (const after of [1, 2, 16, 64, 200]) {
    const callers = Array.from({ length: 256 }, () => new AbortController()), ran = [];
    await Promise.allSettled(callers.map(({ signal }) => client.once({ key: `${after}:${newKey()}`, lease: "10m", signal }, ({ key }) => {
      if (ran.push(key) === after) for (const caller of callers) caller.abort();
    })));
    await client.idle();
    // Through the client, which retries: after so many aborts a bare fetch can meet a closed connection.
    const list = { op: `records?limit=1000&prefix=${after}:`, method: "GET", deadline: performance.now() + 60_000 };
    const records = await client.cluster.nodes.call(list, ({ body }) => body.records);
    assert.equal(ran.length, after);
    assert.deepEqual(records.filter(({ status }) => status !== "released").map(({ key, status }) => [key, status]).sort(), ran.map((key) => [key, "committed"]).sort());
  }
});
