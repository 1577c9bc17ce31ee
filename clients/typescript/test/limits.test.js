// A result of up to 1 MiB is sent. Where it does not arrive, the outcome is recorded without it, and a retry gets an error.
import assert from "node:assert/strict";
import test from "node:test";
import { NotReplayable, onced } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent } from "../dist/web.js";
import { captureWarnings, mustNotRun, newClient, newKey, newKeyedRequest, startProxy } from "./support.js";

const MIB = 1 << 20;
const textWithJsonBytes = (bytes) => "é".repeat((bytes - 2) >> 1) + "x".repeat(bytes % 2);

test("a result fits up to the last byte of the default limit, and of the largest", async (t) => {
  captureWarnings(t);
  for (const [client, limit] of [[new Cluster().client(), 256 << 10], [await newClient(), 256 << 10], [await newClient({ maxResponseBytes: MIB }), MIB]]) {
    const [fits, exceeds] = [newKey(), newKey()], text = textWithJsonBytes(limit);
    await Promise.all([client.once({ key: fits }, () => text), client.once({ key: exceeds }, () => `${text}x`)]);
    assert.ok((await client.once({ key: fits }, mustNotRun)) === text);
    await assert.rejects(client.once({ key: exceeds }, mustNotRun), NotReplayable);
  }
});

test("a result of more than 1 MiB is not sent, and one that a proxy rejects is omitted", async (t) => {
  captureWarnings(t);
  const { url, calls } = await startProxy(t, ({ body }, forward) => (body.response ? { status: 413, text: "too large" } : forward()));
  const client = onced(url, { discovery: false });
  for (const [bytes, sends] of [[MIB, 1], [MIB + 1, 0]]) {
    const key = newKey();
    await client.once({ key }, () => textWithJsonBytes(bytes));
    await assert.rejects(client.once({ key }, mustNotRun), NotReplayable);
    assert.equal(calls.splice(0).filter(({ body }) => body.response).length, sends);
  }
});

test("a guard records a response up to the limit of its namespace, and sends no body beyond it", async (t) => {
  captureWarnings(t);
  const { url, calls } = await startProxy(t), body = "x".repeat(MIB - 200);
  for (const [maxResponseBytes, text, status] of [[MIB, body, 200], [MIB / 2, body, 409], [0, "paid", 409]]) {
    const { namespace } = (await newClient({ maxResponseBytes })).cluster.nodes, key = newKey();
    const guarded = idempotent(onced(url, { namespace, discovery: false }), { caller: "none" }, () => new Response(text));
    assert.ok((await (await guarded(newKeyedRequest(key))).text()) === text);
    const retry = await guarded(newKeyedRequest(key));
    assert.deepEqual([retry.status, (await retry.text()) === text], [status, status === 200]);
    assert.equal(calls.some(({ body }) => body.key === key && (body.response?.body ?? body.response?.bodyBase64)), status === 200);
  }
});
