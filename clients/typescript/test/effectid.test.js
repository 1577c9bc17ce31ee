// The effect id with a suffix, a missing effect id, and a decline.
import assert from "node:assert/strict";
import test from "node:test";
import { Conflict, NotStarted, Uncertain, effectIdWith } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent } from "../dist/web.js";
import { newKey, newKeyedRequest, throwing, captureWarnings } from "./support.js";

test("a redrive sends the same id and suffix", async (t) => {
  const logged = captureWarnings(t), cluster = new Cluster(), call = { key: newKey(), redriveFor: "1h" }, sent = [];
  for (let n = 0; n < 2; n++) {
    await assert.rejects(cluster.client().once(call, (attempt) => {
      sent.push([attempt.effectId, effectIdWith(attempt), effectIdWith(attempt, "-mail")]);
      throw new Error("timeout");
    }), Uncertain);
    cluster.advance("5s");
  }
  const [[id]] = sent;
  assert.match(id, /^[\da-f]{32}$/);
  assert.deepEqual([sent, logged], [Array(2).fill([id, id, `${id}-mail`]), []]);
});

test("without an id, the key is not released", async () => {
  const cluster = new Cluster(), key = newKey();
  const { cause } = await cluster.client().once({ key }, (attempt) => effectIdWith(attempt, "-charge")).catch((e) => e);
  assert.deepEqual([cause.constructor, cluster.status(key)], [Error, "uncertain"]);
  assert.match(cause.message, /redriveFor/);
  assert.throws(() => effectIdWith(undefined, "-charge"), /no effect id/);
  assert.throws(() => effectIdWith({ key, effectId: "a" }, null), TypeError);
});

test("reading a missing id warns once, and nothing else does", async (t) => {
  const logged = captureWarnings(t), client = new Cluster().client();
  const seen = await client.once({ key: newKey() }, (attempt) => ["effectId" in attempt, JSON.stringify(attempt).includes("effectId"), { ...attempt }.signal.aborted]);
  assert.deepEqual([seen, logged], [[false, false, false], []]);
  for (const own of ["a", "b"]) assert.equal(await client.once({ key: newKey() }, ({ effectId }) => effectId ?? own), own);
  assert.equal(logged.length, 1);
  assert.match(logged[0], /redriveFor/);
});

test("a handler that reads a missing effect id is warned", async (t) => {
  const logged = captureWarnings(t);
  await idempotent(new Cluster().client(), { caller: "none" }, (sent) => new Response(`${attemptOf(sent).effectId}-charge`))(newKeyedRequest(newKey()));
  assert.match(logged.join(), /undefined-charge/);
});

test("a decline frees the key for another card", async () => {
  const client = new Cluster().client();
  for (const unbound of [true, false]) {
    const key = newKey();
    await assert.rejects(client.once({ key, request: "first" }, throwing(new NotStarted("declined", { unbound }))), NotStarted);
    const second = await client.once({ key, request: "second" }, () => "paid").catch((e) => e.constructor);
    assert.equal(second, unbound ? "paid" : Conflict);
  }
});

test("the attempt of a request ends with its response", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), kept = [];
  let first;
  const inner = idempotent(cluster.client({ namespace: "inner" }), { caller: "none" }, (sent) => new Response(attemptOf((first ??= sent)).key));
  const outer = idempotent(cluster.client(), { caller: "none" }, async (sent) => {
    const own = attemptOf(sent), response = await inner(sent);
    kept.push(attemptOf(sent) === own);
    return response;
  });
  assert.equal((await outer(newKeyedRequest(newKey()))).status, 200);
  assert.throws(() => attemptOf(first), /has ended.*pass the attempt/);
  await assert.rejects(outer(newKeyedRequest(newKey())), /has ended/);
  assert.deepEqual(kept, [true]);
});
