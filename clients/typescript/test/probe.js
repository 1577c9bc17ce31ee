// How the TypeScript client handles uncertain keys, with a test/clients/machine at
// ONCED_ENDPOINTS.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import test from "node:test";
import { Failed, NotStarted, Refused, Uncertain, onced } from "../dist/index.js";
import { idempotent } from "../dist/web.js";

const client = onced();
const cases = JSON.parse(await readFile(new URL("../../vectors/probes.json", import.meta.url), "utf8"));
const newKey = () => randomBytes(8).toString("hex");
const never = () => assert.fail("it ran again");
const broke = () => { throw new Error("no answer"); };

/** Leaves a key uncertain, like a run that has failed or a process that has died. */
async function abandon(key, doubt = true) {
  if (doubt) await assert.rejects(client.once({ key }, broke), Uncertain);
  else (await client.cluster.claim({ key })).hold.stopRenewing(); // does not renew the lease any more
  await fetch(`${process.env.ONCED_ENDPOINTS}/advance?by=31s`, { method: "POST" });
}

test("what counts", async (t) => {
  // Answers questions about a key as its test case says.
  const shop = createServer((request, response) => {
    const { answer = 200, headers = {}, says } = cases[request.url.split("-")[1]];
    response.writeHead(answer, headers).end(JSON.stringify(says));
  }).listen(0, "127.0.0.1");
  await once(shop, "listening");
  const url = `http://127.0.0.1:${shop.address().port}/{key}`;
  for (const [n, { name, attempt = 1, doubt = false, finalAfter, says, status }] of cases.entries()) {
    await t.test(name, async () => {
      const key = `case-${n}-${newKey()}`;
      for (let before = 1; before < attempt; before++) {
        await assert.rejects(client.once({ key }, () => { throw new NotStarted(); }), NotStarted);
      }
      await abandon(key, doubt);
      let record;
      for (let asked = 0; asked < 20; asked++) { // more than a millisecond
        record = await client.probe(key, { ask: url, name: "shop", finalAfter }).catch((e) => {
          assert.ok(e instanceof Uncertain, e);
          return client.get(key);
        });
      }
      assert.equal(record.status, status);
      if (status !== "uncertain") assert.equal(record.resolution.actor, "shop");
      if (says?.response?.id) assert.deepEqual(record.response, says.response);
    });
  }
  shop.close();
  shop.closeAllConnections?.();
});

test("a run that does not know is told", async () => {
  const key = newKey(), found = [undefined, { verdict: "committed", response: 7 }];
  const call = { key, wait: "20s", probe: { ask: () => found.shift() } };
  assert.equal(await client.once(call, broke), 7);
  assert.equal(await client.once(call, never), 7);
  assert.deepEqual(found, []);
});

test("whoever meets it asks", async () => {
  let key = newKey();
  await abandon(key, false);
  await assert.rejects(client.once({ key, probe: { ask: () => ({ verdict: "failed", errorCode: "declined" }) } }, never), { name: "Failed", code: "declined" });
  key = newKey();
  await abandon(key);
  assert.equal(await client.once({ key, probe: { ask: () => ({ verdict: "not_applied", final: true }) } }, ({ number }) => number), 2);
});

test("nobody knows", async () => {
  const call = { key: newKey(), probe: { ask: () => { throw new Error("the shop is closed"); } } };
  for (const run of [broke, never]) {
    await assert.rejects(client.once(call, run), (e) => e instanceof Uncertain && e.message.includes("the shop is closed"));
  }
});

test("the outcome of another attempt is not for the first", async () => {
  const ask = async ({ key, token }) => {
    await client.release(key, token);
    await client.once({ key }, () => "of another");
  };
  await assert.rejects(client.once({ key: newKey(), wait: "20s", probe: { ask } }, broke), Uncertain);
});

test("what is held is not asked about", async () => {
  const key = newKey();
  await client.once({ key }, async () => assert.equal((await client.probe(key, { ask: never })).status, "pending"));
});

test("a restored cluster may have forgotten a later attempt", () => {
  const { cluster } = onced();
  assert.equal(cluster.doubtedFor("7"), 0);
  while (!cluster.doubtedFor("7")); // until the clock has advanced
  cluster.nodes.protocol.generation++;
  assert.equal(cluster.doubtedFor("7"), 0);
});

test("by hand", async () => {
  let key = newKey();
  await abandon(key);
  const { token } = await client.get(key);
  await client.resolve(key, token, "committed", { actor: "alice", reason: "in the statement", response: 7 });
  assert.equal(await client.once({ key }, never), 7);
  key = newKey();
  await abandon(key);
  await client.resolve(key, (await client.get(key)).token, "failed", { actor: "alice", reason: "in the statement", code: "declined" });
  await assert.rejects(client.once({ key }, never), Failed);
  key = newKey();
  await assert.rejects(client.get(key), { code: "idempotency_not_found" });
  await client.cancel(key, "the customer left");
  await assert.rejects(client.once({ key }, never), { code: "idempotency_cancelled" });
  await assert.rejects(client.get("../../cluster"), Refused);
});

test("a web service is asked by the caller's key", async () => {
  const orders = new Map(), user = newKey();
  let runs = 0;
  const ask = ({ key, caller }) => ({ verdict: "committed", response: orders.get(`${key} of ${caller}`) });
  const guarded = idempotent(client, { caller: (request) => request.headers.get("X-User"), probe: { ask } }, (request) => {
    runs++;
    orders.set(`${request.headers.get("Idempotency-Key")} of ${request.headers.get("X-User")}`, { status: 201, body: "order 7" });
    broke();
  });
  const post = () => guarded(new Request("http://shop/orders", { method: "POST", headers: { "Idempotency-Key": "my 1st order", "X-User": user } }));
  await assert.rejects(post());
  for (let again = 0; again < 2; again++) {
    const answer = await post();
    assert.deepEqual([answer.status, await answer.text(), runs], [201, "order 7", 1]);
  }
  assert.throws(() => idempotent(client, { caller: () => "7", probe: { ask: "http://shop/orders/{key}" } }, never), TypeError);
});

test("what leads to another place is not asked", async () => {
  const key = newKey();
  await abandon(key);
  for (const sent of ["..", "../carts/7", ""]) {
    await assert.rejects(client.probe(key, { ask: "http://127.0.0.1:1/orders/{key}", asked: { key: sent, caller: "7" } }), /another place/);
  }
});

test("misuse is told at once", async () => {
  await assert.rejects(client.once({ key: newKey(), probe: { ask: "shop/orders" } }, never), TypeError);
  const another = onced(undefined, { namespace: "another" });
  await assert.rejects(client.once({ key: newKey(), probe: { ask: never, client: another } }, never), TypeError);
});
