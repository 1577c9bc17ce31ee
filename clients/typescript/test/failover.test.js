// Which nodes a client uses: those of its own cluster, and those that it can reach.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import net from "node:net";
import { tmpdir } from "node:os";
import test from "node:test";
import { rootCertificates } from "node:tls";
import { promisify } from "node:util";
import { Unavailable, onced } from "../dist/index.js";
import { proxylessHttpTransport } from "../dist/nodehttp.js";
import { Cluster } from "../dist/oncedtest.js";
import { undiciGlobalDispatcher, sendThroughDispatcher } from "../dist/transport.js";
import { endpoint, eventually, startProxy, mustNotRun, newKey, nodeArgsForScript } from "./support.js";

const LONG_TIMEOUTS = { budget: 100_000, tryTimeout: 100_000 };
const hangUntilAborted = (signal) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

/** Returns a fetch for which each host is what `hosts` says: "down", "dark", or the headers of a node. */
function fakeFetchForHosts(hosts, calls = []) {
  const cluster = new Cluster(), nodes = ["n1", "n2"].map((id) => ({ id, httpAddress: id }));
  return async (url, init) => {
    const { host, pathname } = new URL(url), op = pathname.split("/").at(-1), state = hosts[host]?.[op] ?? hosts[host] ?? {};
    calls.push(`${host} ${op} ${init.headers["Onced-Lineage"] ?? ""}`.trim());
    if (state === "down") throw Object.assign(new Error("down"), { code: "ECONNREFUSED" });
    if (state === "dark") return hangUntilAborted(init.signal);
    const [status, body] = init.method === "GET" ? [200, { nodes }] : await cluster.answer("POST", pathname, JSON.parse(init.body));
    return Response.json(body, { status, headers: { "Onced-Node": host, ...state } });
  };
}

test("a client keeps the first lineage, and learns nothing from another cluster", async () => {
  const own = { "Onced-Lineage": "ours" }, hosts = { a: own, b: own }, calls = [];
  const client = onced("a,b", { fetch: fakeFetchForHosts(hosts, calls), discovery: false, budget: 500 });
  await client.once({ key: newKey() }, () => 1);
  hosts.a = { "Onced-Lineage": "theirs", "Onced-Generation": "5" };
  await client.once({ key: newKey() }, () => 1);
  assert.deepEqual(calls, ["a reserve", "a commit ours", "a reserve ours", "b reserve ours", "b commit ours"]);
  hosts.b = "down";
  const error = await client.once({ key: newKey() }, mustNotRun).catch((e) => e);
  assert.deepEqual([error instanceof Unavailable, error.code, error.applied], [true, "wrong_cluster", "no"]);
  assert.match(error.message, /http:\/\/a .*theirs.*ours.*restart/);
  hosts.b = {}; // a node that is starting names no lineage
  assert.equal(await client.once({ key: newKey() }, () => 7), 7);
});

test("a real node of another lineage claims nothing, and any turns the check off", async (t) => {
  const key = newKey(), wrong = onced(endpoint, { lineage: "production", budget: 2000 });
  for (const { reason } of await Promise.allSettled([key, newKey(), newKey()].map((key) => wrong.once({ key }, mustNotRun)))) assert.equal(reason.code, "wrong_cluster");
  await assert.rejects(onced(endpoint).get(key), { code: "idempotency_not_found" });
  process.env.ONCED_LINEAGE = "production";
  t.after(() => delete process.env.ONCED_LINEAGE);
  await assert.rejects(onced(endpoint, { budget: 2000 }).get(key), { code: "wrong_cluster" });
  for (const client of [onced(endpoint, { lineage: "any" }), onced(endpoint, { lineage: "dev" }), new Cluster().client()]) assert.equal(await client.once({ key }, () => 7), 7);
  await assert.rejects(new Cluster().client({ lineage: "production", budget: 10 }).once({ key }, mustNotRun), { code: "wrong_cluster" });
  assert.throws(() => onced(endpoint, { lineage: "a b" }), /^TypeError: lineage: /);
});

test("no call waits for a discovered address that has not just responded", async (t) => {
  const hosts = {}, calls = [], client = onced("lb", { fetch: fakeFetchForHosts(hosts, calls), ...LONG_TIMEOUTS }), real = performance.now.bind(performance);
  const pay = () => client.once({ key: newKey() }, () => 1);
  await pay();
  await client.idle();
  hosts.lb = "down";
  await pay(); // through a node
  await client.idle();
  Object.assign(hosts, { lb: {}, n1: "down", n2: "down" });
  await pay();
  Object.assign(hosts, { lb: "down", n1: "dark", n2: "dark" });
  t.mock.method(performance, "now", () => real() + 10_000);
  calls.length = 0;
  const paid = pay();
  await eventually(() => calls.filter((call) => call === "lb reserve").length > 1);
  hosts.lb = {};
  await paid;
  assert.deepEqual([...new Set(calls)].sort(), ["lb commit", "lb reserve", "n1 healthz", "n2 healthz"]);
});

test("a request for the members that is silently lost is sent again", async (t) => {
  const hosts = {}, send = fakeFetchForHosts(hosts), real = performance.now.bind(performance);
  let lost = false;
  const client = onced("lb", { fetch: (url, init) => (url.endsWith("/cluster") && !lost ? ((lost = true), new Promise(() => {})) : send(url, init)) });
  await client.once({ key: newKey() }, () => 1);
  t.mock.method(performance, "now", () => real() + 10_000);
  await client.once({ key: newKey() }, () => 1);
  await client.idle();
  hosts.lb = "down";
  assert.equal(await client.once({ key: newKey() }, () => 7), 7);
});

test("a connect has a limit of its own", async (t) => {
  const sockets = [], mute = net.createServer((socket) => sockets.push(socket.on("error", () => {}))).listen(0, "127.0.0.1"); // it never completes a handshake
  await once(mute, "listening");
  const dir = await mkdtemp(`${tmpdir()}/onced-`), caFile = `${dir}/ca.crt`;
  await writeFile(caFile, rootCertificates[0]);
  t.after(() => (mute.close(), sockets.forEach((socket) => socket.destroy()), rm(dir, { recursive: true })));
  await Promise.all([{}, { caFile }].map(async (options) => {
    const { nodes } = onced(["a", "b"].map((path) => `https://127.0.0.1:${mute.address().port}/${path}`), { ...LONG_TIMEOUTS, ...options }).cluster;
    const call = nodes.call({ op: "reserve", body: { key: newKey() }, deadline: performance.now() + 100_000, oneRound: true }, mustNotRun);
    await assert.rejects(call, { message: /no connection within 1000 ms/, applied: "no" });
  }));
});

test("a blocked event loop does not use up the limit of a connect", async (t) => {
  const [{ url }, other] = await Promise.all([1, 2].map(() => startProxy(t, () => ({ status: 200, text: "reached" }))));
  await (await fetch(other.url)).text(); // undici compiles its parser at its first connect
  for (const send of [proxylessHttpTransport(), (request) => sendThroughDispatcher(undiciGlobalDispatcher(), request)]) {
    const earlier = new Promise(setImmediate);
    let turn = setImmediate(function block() {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
      turn = setImmediate(block);
    });
    await earlier; // the loop is blocked just after the connect has begun, and then runs timers first
    const { response } = send({ base: url, path: "/", method: "GET", headers: {}, connectTimeout: 50 });
    assert.equal((await response.finally(() => clearImmediate(turn))).text, "reached");
  }
});

test("a token for this machine does not pass a proxy", async (t) => {
  const node = await startProxy(t), pretend = {
    Bun: 'globalThis.Bun = {}; process.env.http_proxy = "http://127.0.0.1:1";', Deno: "globalThis.Deno = {};",
    Node: 'globalThis[Symbol.for("undici.globalDispatcher.1")] = new (class EnvHttpProxyAgent {})();',
  };
  for (const [name, code] of Object.entries(pretend)) {
    await promisify(execFile)(process.execPath, nodeArgsForScript(`new Headers(); ${code}
      globalThis.fetch = () => process.exit(3);
      await onced("${node.url}", { token: "${name}", discovery: false }).get("order-0001").catch(() => {});`));
    assert.equal(node.calls.at(-1).headers.authorization, `Bearer ${name}`);
  }
});
