// What the tests share. They need a cluster at ONCED_ENDPOINTS, and the frameworks in NODE_PATH.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { onced } from "../dist/index.js";

export const requireModule = createRequire(import.meta.url);
export const [endpoint] = process.env.ONCED_ENDPOINTS.split(",");
export const newKey = () => randomBytes(8).toString("hex");
export const mustNotRun = () => assert.fail("it ran");
export const throwing = (error = new Error("broke")) => () => { throw error; };

export const callNamespaceApi = async (method, path, body) =>
  (await fetch(`${endpoint}/v1/namespaces/${path}`, { method, headers: { "Content-Type": "application/json" }, body })).json();

/** Returns a client of a new namespace. */
export async function newClient(policy = {}, options = {}) {
  const namespace = `test-${newKey()}`;
  assert.equal((await callNamespaceApi("PUT", namespace, JSON.stringify(policy))).name, namespace);
  return onced(endpoint, { namespace, ...options });
}

/** Returns the list that a test's warnings go to. */
export function captureWarnings(t) {
  const logged = [];
  t.mock.method(console, "warn", (line) => logged.push(line));
  return logged;
}

/** Returns a promise with its resolve function as `open`. */
export function newGate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

/** Returns a seeded generator of whole numbers below its argument. */
export const seededRandomInts = (seed) => (below) => (seed = (seed * 48271) % 2147483647) % below;

export const newKeyedRequest = (key, { path = "/pay", headers, ...init } = {}) =>
  new Request(`http://127.0.0.1${path}`, { method: "POST", headers: { "Idempotency-Key": key, ...headers }, ...init });

/** Serves until the test ends, and returns a function that posts to the server. */
export async function startServer(t, listener) {
  const server = http.createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return async (key, { path = "/pay", headers, body, ...init } = {}) => {
    const sent = http.request({ host: "127.0.0.1", port: server.address().port, agent: false, method: "POST", path, headers: { "Idempotency-Key": key, ...headers }, ...init });
    const [reply] = await once(sent.end(body), "response");
    return { status: reply.statusCode, message: reply.statusMessage, headers: reply.headers, text: Buffer.concat(await reply.toArray()).toString() };
  };
}

/** Waits until a condition holds. */
export async function eventually(holds) {
  for (const deadline = Date.now() + 60_000; !(await holds()); await sleep(10)) assert.ok(Date.now() < deadline, `it never held: ${holds}`);
}

/**
 * Starts a proxy in front of the node. `handle` gets each call, { op, headers, body }, and a function
 * that passes it on. It returns { status, headers, text }, or nothing to cut the connection.
 */
export async function startProxy(t, handle = (_, forward) => forward(), create = http.createServer) {
  const calls = [], agent = new http.Agent({ keepAlive: true, maxSockets: 100 });
  const server = create(async (request, response) => {
    const { method, url, headers } = request, sent = await request.toArray().then((parts) => Buffer.concat(parts).toString(), () => "");
    const call = { op: url.split("/").at(-1), headers, body: sent && JSON.parse(sent) };
    async function forward() {
      const [reply] = await once(http.request(endpoint + url, { method, headers, agent }).end(sent), "response");
      const { "content-length": _length, "transfer-encoding": _coding, ...kept } = reply.headers;
      return { status: reply.statusCode, headers: kept, text: Buffer.concat(await reply.toArray()).toString() };
    }
    calls.push(call);
    const reply = await Promise.resolve(handle(call, forward)).catch(() => undefined);
    if (reply) response.writeHead(reply.status, reply.headers).end(reply.text);
    else response.destroy();
  }).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 600_000; // on a busy machine it would close connections that a request is about to use
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
    agent.destroy();
  });
  return { url: `http://127.0.0.1:${server.address().port}`, calls, server };
}

/** Returns the arguments with which Node runs a program that has `onced`. */
export const nodeArgsForScript = (text) => ["--input-type=module", "-e", `import { onced } from ${JSON.stringify(new URL("../dist/index.js", import.meta.url))};\n${text}`];
