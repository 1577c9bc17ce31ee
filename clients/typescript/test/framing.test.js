// A streamed or fetched response is valid HTTP after a guard has collected its body, for the first caller and the retry.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import test from "node:test";
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync, zstdCompressSync } from "node:zlib";
import { idempotent as forExpress } from "../dist/express.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as forWeb } from "../dist/web.js";
import { captureWarnings, newKey, newKeyedRequest, requireModule } from "./support.js";

const { getRequestListener } = requireModule("@hono/node-server");
const CODINGS = [["gzip", gzipSync], ["deflate", deflateSync], ["deflate", deflateRawSync], ["br", brotliCompressSync], ["zstd", zstdCompressSync]];
const TEXTS = ["", "paid", "paid ".repeat(20_000)]; // shorter and longer than their compressed forms

async function listen(t, listener) {
  const server = http.createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return `http://127.0.0.1:${server.address().port}/`;
}

/** Returns the first response and the replay, as fetch reads them. */
async function postTwice(url) {
  const key = newKey(), seen = [];
  for (const replayed of ["false", "true"]) {
    const response = await fetch(url, { method: "POST", headers: { "Idempotency-Key": key } });
    assert.deepEqual([response.status, response.headers.get("Idempotent-Replayed")], [200, replayed]);
    seen.push({ headers: response.headers, text: await response.text() });
  }
  return seen;
}

const guardWeb = (handler) => forWeb(new Cluster().client(), { caller: "none" }, handler);
const serveWeb = (t, fetch) => listen(t, getRequestListener(fetch, { overrideGlobalObjects: false }));
const serveExpress = (t, handler) => listen(t, requireModule("express")().post("/", forExpress(new Cluster().client(), { caller: "none" }), handler));

for (const name of ["hono", "hono4"]) {
  test(`${name}: streamText is valid HTTP, also behind middleware that has set headers`, async (t) => {
    const { Hono } = requireModule(name), { streamText } = requireModule(`${name}/streaming`), { cors } = requireModule(`${name}/cors`);
    const stream = (c) => streamText(c, (out) => out.write("paid")), route = guardWeb((_, c) => stream(c));
    const middleware = guardWeb(async (_, c, next) => (await next(), c.res));
    for (const app of [
      new Hono().post("/", (c) => route(c.req.raw, c)),
      new Hono().use(cors()).post("/", (c) => route(c.req.raw, c)),
      new Hono().use(async (c, next) => void (c.res = await middleware(c.req.raw, c, next))).post("/", stream),
    ]) {
      assert.equal((await app.fetch(newKeyedRequest(newKey(), { path: "/" }))).headers.get("Transfer-Encoding"), null); // a server may add a Content-Length
      assert.deepEqual((await postTwice(await serveWeb(t, app.fetch))).map(({ text }) => text), ["paid", "paid"]);
    }
  });
}

test("the hop-by-hop headers of a fetched response reach no caller", async (t) => {
  const hopByHop = { Connection: "keep-alive, x-hop", "X-Hop": "1", "Keep-Alive": "timeout=9", "Proxy-Connection": "close", TE: "trailers", Trailer: "X-Sum", Upgrade: "h2c" };
  const bank = await listen(t, (_, response) => response.writeHead(200, { ...hopByHop, "X-Kept": "1" }).end("paid"));
  const guarded = guardWeb(() => fetch(bank)), key = newKey();
  for (const response of [await guarded(newKeyedRequest(key)), await guarded(newKeyedRequest(key))]) {
    assert.deepEqual([...Object.keys(hopByHop), "Transfer-Encoding", "X-Kept"].filter((name) => response.headers.has(name)), ["X-Kept"]);
  }
  const closing = await guardWeb(() => new Response("paid", { headers: { Connection: "close" } }))(newKeyedRequest(key));
  assert.equal(closing.headers.get("Connection"), "close");
});

/** Each returns the URL of a guarded service that passes on the response of `bank`. */
const proxies = {
  "return fetch()": (t, bank) => serveWeb(t, guardWeb(() => fetch(bank))),
  "a copied Response": (t, bank) => serveWeb(t, guardWeb(() => fetch(bank).then((got) => new Response(got.body, got)))),
  "Express with write": (t, bank) => serveExpress(t, async (_, response) => {
    const got = await fetch(bank);
    response.setHeaders(got.headers);
    for await (const chunk of got.body) response.write(chunk);
    response.end();
  }),
  "Express with send": (t, bank) => serveExpress(t, async (_, response) => {
    const got = await fetch(bank);
    response.setHeaders(got.headers).send(Buffer.from(await got.arrayBuffer()));
  }),
};

for (const [name, proxy] of Object.entries(proxies)) {
  test(`${name}: a body that fetch has decompressed arrives whole`, async (t) => {
    let reply;
    const url = await proxy(t, await listen(t, (_, response) => response.writeHead(200, reply.headers).end(reply.body)));
    for (const [coding, compress] of CODINGS) {
      for (const text of name === "return fetch()" ? TEXTS : TEXTS.slice(1)) {
        const body = compress(text);
        for (const length of [{ "Content-Length": body.length }, {}]) {
          reply = { body, headers: { "Content-Encoding": coding, ...length } };
          for (const seen of await postTwice(url)) assert.ok(seen.text === text, `${coding}, ${text.length} characters`);
        }
      }
    }
  });
}

test("a body that the handler has compressed keeps its Content-Encoding, and is not recorded if it was cut off", async (t) => {
  captureWarnings(t);
  for (const [coding, compress] of CODINGS) {
    const body = compress(TEXTS[2]), headers = { "Content-Encoding": coding, "Content-Length": body.length };
    for (const url of [await serveWeb(t, guardWeb(() => new Response(body, { headers }))), await serveExpress(t, (_, response) => response.set(headers).end(body))]) {
      const first = await fetch(url, { method: "POST", headers: { "Idempotency-Key": newKey() } });
      assert.deepEqual([first.headers.get("Content-Encoding"), (await first.text()) === TEXTS[2]], [coding, true]);
    }
    for (const kept of [0, body.length - 1]) {
      const cut = await guardWeb(() => new Response(body.subarray(0, kept), { headers }))(newKeyedRequest(newKey()));
      assert.equal(cut.headers.get("Onced-Outcome"), "uncertain");
    }
  }
});
