// An upload of which the guard has read a part does not block its connection, and the handler still gets all of it.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent } from "../dist/web.js";
import { captureWarnings, mustNotRun, newGate, requireModule, throwing } from "./support.js";

const { getRequestListener } = requireModule("@hono/node-server");
const FILE = "x".repeat(4 << 20), NO_POST = { methods: ["PUT"] }, OPTIONAL_KEY = { keyRequired: false };
const refuse = () => new Response("refused", { status: 401 });

/** Returns a function that posts forms on one connection. The server's own clean-up is off, because it closes a slow connection after 500 ms. */
async function connectToHono(t, rules, handler, { chunked, onError = () => new Response(null, { status: 500 }) }) {
  const guarded = idempotent(new Cluster().client(), { caller: "none", ...rules }, handler);
  const fetch = async (request) => (request.url.endsWith("/next") ? new Response("next") : guarded(request).catch(() => onError(request)));
  const server = http.createServer(getRequestListener(fetch, { autoCleanupIncoming: false })).listen(0, "127.0.0.1");
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
  server.keepAliveTimeout = 60_000; // on a busy machine the default would close the connection
  let connections = 0;
  server.on("connection", () => connections++);
  t.after(() => {
    agent.destroy();
    server.close();
  });
  await once(server, "listening");

  const headers = { "Content-Type": "application/x-www-form-urlencoded", ...(chunked && { "Transfer-Encoding": "chunked" }) };
  return async (path, body) => {
    const sent = http.request({ host: "127.0.0.1", port: server.address().port, agent, method: "POST", path, headers });
    const [reply] = await once(sent.end(body), "response");
    return { status: reply.statusCode, text: Buffer.concat(await reply.toArray()).toString(), connections };
  };
}

for (const chunked of [false, true]) {
  for (const [name, rules, handler, body, status] of [
    ["the handler refuses", NO_POST, refuse, FILE, 401],
    ["the handler refuses without a body", NO_POST, () => new Response(null, { status: 403 }), FILE, 403],
    ["the handler throws", NO_POST, throwing(), FILE, 500],
    ["has an early _method", NO_POST, mustNotRun, `_method=put&${FILE}`, 400],
    ["has a late _method", NO_POST, (request) => request.text(), `${FILE}&_method=put&${FILE}`, 400],
    ["has no key", OPTIONAL_KEY, refuse, FILE, 401],
    ["has no key and is within the limit", { ...OPTIONAL_KEY, maxBody: FILE.length }, refuse, FILE, 401],
    ["is too large to guard", {}, mustNotRun, FILE, 413],
  ]) {
    test(`the next request is served after an upload that ${name}, chunked: ${chunked}`, async (t) => {
      captureWarnings(t);
      const post = await connectToHono(t, rules, handler, { chunked });
      assert.equal((await post("/pay", body)).status, status);
      assert.deepEqual(await post("/next", ""), { status: 200, text: "next", connections: 1 });
    });
  }

  test(`a response or an error handler can read an upload, chunked: ${chunked}`, async (t) => {
    const echoLate = (request) => new Response(new ReadableStream({
      async start(stream) {
        await sleep(10); // later than a drain that does not wait for the response
        stream.enqueue(new Uint8Array(await request.arrayBuffer()));
        stream.close();
      },
    }));
    const onError = async (request) => new Response(await request.text());
    for (const rules of [NO_POST, OPTIONAL_KEY]) {
      for (const handler of [(request) => new Response(request.body), echoLate, throwing()]) {
        const post = await connectToHono(t, rules, handler, { chunked, onError });
        assert.equal((await post("/pay", FILE)).text.length, FILE.length);
      }
    }
  });

  test(`a body within the limit can be read after the response, chunked: ${chunked}`, async (t) => {
    const received = newGate(), body = FILE.slice(0, 900_000);
    const post = await connectToHono(t, OPTIONAL_KEY, (request) => received.open(request) ?? refuse(), { chunked });
    await post("/pay", body);
    await post("/next", "");
    assert.equal((await (await received).text()).length, body.length);
  });
}
