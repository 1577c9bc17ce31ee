// Outcomes outlast an outage of the cluster, and late renewals get a real try.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { OutcomeRetryQueue } from "../dist/backlog.js";
import { Failed, NotStarted, Refused, Unrecorded, onced } from "../dist/index.js";
import { Verbatim } from "../dist/jsontext.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent } from "../dist/web.js";
import { eventually, startProxy, newGate, mustNotRun, newKey, nodeArgsForScript, newKeyedRequest, throwing, captureWarnings } from "./support.js";

function captureErrorLogs(t) {
  const logged = [];
  t.mock.method(console, "error", (line) => logged.push(line));
  return logged;
}

/** Makes a call during whose work the cluster goes down. */
async function callWithOutageDuringWork(cluster, client, key, work) {
  cluster.down = false;
  const error = await client.once({ key }, () => ((cluster.down = true), work())).catch((e) => e);
  assert.ok(error instanceof Unrecorded, error);
  await client.cluster.background.idle();
  return error;
}

test("an attempt that has lost its key is not told to record again", async () => {
  const cluster = new Cluster(), client = cluster.client();
  const error = await client.once({ key: newKey() }, async ({ key, token }) => {
    cluster.advance("1h");
    await client.resolve(key, token, "failed", { actor: "operator", reason: "a test" });
  }).catch((e) => e);
  assert.ok(error instanceof Unrecorded, error);
  assert.match(error.message, /can no longer record it/);
});

test("results and failures are recorded when the cluster is back, and releases are not kept", async () => {
  const cluster = new Cluster(), client = cluster.client({ settleTimeout: 20 });
  await callWithOutageDuringWork(cluster, client, "given-back", throwing(new NotStarted()));
  assert.equal(client.unrecorded, 0);
  for (const [key, work] of [["paid-0001", () => ({ id: 1 })], ["declined-1", throwing(new Failed("declined", "limit"))]]) {
    await callWithOutageDuringWork(cluster, client, key, work);
    cluster.advance("3m");
    assert.deepEqual([client.unrecorded, cluster.status(key)], [1, "uncertain"]);
    cluster.down = false;
    await eventually(() => client.unrecorded === 0);
  }
  assert.deepEqual(await client.once({ key: "paid-0001" }, mustNotRun), { id: 1 });
  await assert.rejects(client.once({ key: "declined-1" }, mustNotRun), { name: "Failed", code: "declined", response: "limit" });
});

test("the outcomes of a call and of a guard outlast a revoked token", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), key = newKey();
  let revoked = false, refusedCommits = 0;
  const client = onced("https://onced.test", { discovery: false, fetch: async (url, init) => {
    if (!revoked) return cluster.fetch(url, init);
    if (String(url).endsWith("/commit")) refusedCommits++;
    return new Response('{"status":401,"code":"unauthorized"}', { status: 401 });
  } });
  await assert.rejects(client.once({ key: "paid-0001" }, () => (revoked = true)), Unrecorded);
  await eventually(() => refusedCommits >= 2);
  revoked = false;
  const guarded = idempotent(client, { caller: "none" }, () => ((revoked = true), new Response("paid", { status: 201 })));
  assert.equal((await guarded(newKeyedRequest(key))).headers.get("Onced-Outcome"), "unrecorded");
  revoked = false;
  await eventually(() => client.unrecorded === 0);
  assert.deepEqual([cluster.status("paid-0001"), cluster.status(key)], ["committed", "committed"]);
});

test("a guard's response is replayed after an outage", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), key = newKey(), client = cluster.client({ settleTimeout: 20 });
  const guarded = idempotent(client, { caller: "none" }, () => ((cluster.down = true), new Response("paid", { status: 201 })));
  assert.equal((await guarded(newKeyedRequest(key))).headers.get("Onced-Outcome"), "unrecorded");
  await client.cluster.background.idle();
  cluster.advance("3m");
  cluster.down = false;
  await eventually(() => cluster.status(key) === "committed");
  assert.equal(await (await guarded(newKeyedRequest(key))).text(), "paid");
});

test("a guard logs each outcome that it gives up", async (t) => {
  captureWarnings(t);
  const logged = captureErrorLogs(t), client = new Cluster().client(), keys = [newKey(), newKey()];
  const guarded = idempotent(client, { caller: "none" }, async (sent) => {
    await client.fail(attemptOf(sent).key, attemptOf(sent).token, "by_hand");
    return new Response("paid");
  });
  for (const key of keys) await guarded(newKeyedRequest(key));
  await client.idle();
  assert.deepEqual(logged.map((line) => /outcome of (\w+) .*could not be recorded/.exec(line)[1]), keys);
});

test("idle tries once more and logs what is left, and a refused outcome is an error", async (t) => {
  const logged = captureErrorLogs(t), cluster = new Cluster(), client = cluster.client({ settleTimeout: 20 });
  const { key, token } = await callWithOutageDuringWork(cluster, client, "paid-0001", () => 1);
  await client.idle();
  assert.match(logged.pop(), new RegExp(`not recorded.*paid-0001 \\(committed, fencing token ${token}\\)`));
  cluster.down = false;
  await cluster.answer("POST", "/v1/namespaces/default/fail", { key, token, errorCode: "by_hand" });
  await client.idle();
  assert.equal(client.unrecorded, 0);
  assert.match(logged.join("\n"), /^onced: paid-0001 .* could not be recorded \(idempotency_already_settled[^\n]*$/);
});

test("after a restore only commits are sent", async (t) => {
  const logged = captureErrorLogs(t), cluster = new Cluster(), down = new Set();
  let generation = "0";
  const client = onced("http://127.0.0.1", {
    settleTimeout: 20, discovery: false,
    async fetch(url, init) {
      if (down.has(url.split("/").at(-1))) throw new Error("down");
      const answer = await cluster.fetch(url, init);
      return { ...answer, headers: { get: (name) => (name === "Onced-Generation" ? generation : answer.headers.get(name)) } };
    },
  });
  down.add("commit").add("fail");
  await assert.rejects(client.once({ key: "declined-1" }, throwing(new Failed())), Unrecorded);
  await assert.rejects(client.once({ key: "paid-0001" }, () => 1), Unrecorded);
  generation = "1";
  down.clear();
  await client.idle();
  assert.deepEqual([cluster.status("declined-1"), cluster.status("paid-0001"), client.unrecorded], ["uncertain", "committed", 0]);
  assert.match(logged.join(), /declined-1 .*restored/);
});

test("past its limits the backlog drops responses first, and then says which outcome it drops", async (t) => {
  const logged = captureErrorLogs(t), sent = [], warned = [];
  const record = async ({ body, response }) => {
    sent.push([body.key, response.text ?? response]);
    if (body.key === "b") throw new Refused("idempotency_already_settled", "", { record: { status: "committed" } }); // its first try got through
  };
  const backlog = new OutcomeRetryQueue({ namespace: "shop", record, idle() {} }, 3, 10);
  const keep = (key, text) => backlog.keep({ op: "commit", body: { key, token: "7" }, response: new Verbatim(text), warn: (line) => warned.push(line) });
  for (const [key, text] of [["a", "123456"], ["a", "123456"], ["b", "123456"], ["c", "1234"], ["d", "1"]]) keep(key, text);
  await backlog.flush();
  assert.deepEqual(sent, [["a", "123456"], ["b", "omitted"], ["c", "1234"]]);
  assert.deepEqual([warned.length, logged.length, backlog.size], [1, 1, 0]);
  assert.match(logged[0], /^onced: d .*dropped/);
});

test("the backlog counts bytes, and sends only a few large responses at a time", async () => {
  const response = new Verbatim("é".repeat(1 << 19)), sent = [];
  let sending = 0, most = 0;
  const record = async (outcome) => {
    most = Math.max(most, (sending += outcome.response.bytes ?? 0));
    sent.push(await outcome.response);
    sending -= outcome.response.bytes ?? 0;
  };
  const backlog = new OutcomeRetryQueue({ namespace: "shop", record, idle() {} }, 100, 10 << 20);
  for (let key = 0; key < 11; key++) backlog.keep({ op: "commit", body: { key, token: "7" }, response, warn() {} });
  await backlog.flush();
  assert.deepEqual([sent.indexOf("omitted"), sent.length, most], [10, 11, 2 << 20]);
});

test("kept outcomes do not keep a process alive, and are logged at its end", async (t) => {
  const { url } = await startProxy(t, ({ op }, pass) => (op === "reserve" ? pass() : new Promise(() => {}))), keys = [newKey(), newKey()];
  const { stderr } = await promisify(execFile)(process.execPath, nodeArgsForScript(`
    for (const key of ${JSON.stringify(keys)}) await onced("${url}", { discovery: false, settleTimeout: 50, budget: 60_000 }).once({ key }, () => 1).catch(() => {});`), { timeout: 120_000 });
  for (const key of keys) assert.match(stderr, new RegExp(`not recorded.*${key}`));
});

for (const [redriveFor, aborts] of [[undefined, false], ["1h", true]]) {
  test(`a renewal after a pause gets a real try, and the signal ${aborts ? "ends if a redrive may run" : "stays if nobody can take over"}`, async (t) => {
    const renewed = newGate();
    let paused = false, extensions = 0;
    const { url } = await startProxy(t, async ({ op }, pass) => {
      if (op !== "extend" || !paused) return pass();
      await sleep(50); // the distance to the cluster
      if (++extensions === 2) renewed.open(); // so the first has succeeded
      return pass();
    });
    const real = performance.now.bind(performance);
    const aborted = await onced(url, { discovery: false }).once({ key: newKey(), lease: "3s", redriveFor }, async ({ signal }) => {
      t.mock.method(performance, "now", () => real() + 3000);
      paused = true;
      await Promise.race(aborts ? [renewed] : [renewed, once(signal, "abort")]);
      return signal.aborted;
    });
    assert.equal(aborted, aborts);
  });
}

test("the attempt's signal is aborted if the cluster stays down", async () => {
  const cluster = new Cluster();
  await cluster.client().once({ key: newKey(), lease: "300ms" }, async ({ signal }) => {
    cluster.down = true;
    await once(signal, "abort");
    cluster.down = false;
  });
});
