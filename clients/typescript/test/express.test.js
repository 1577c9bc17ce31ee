// What is special to Express. conformance/ checks what all guards share.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import test from "node:test";
import { gzipSync } from "node:zlib";
import { attemptOf, idempotent } from "../dist/express.js";
import { Failed, NotStarted } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { newGate, startServer, requireModule, mustNotRun, newKey, captureWarnings } from "./support.js";

const jsonRequest = (body, more) => ({ headers: { "Content-Type": "application/json", ...more }, body });
const multipartUpload = (boundary, content) => ({
  headers: { "Content-Type": `multipart/form-data; boundary=${boundary}` },
  body: `--${boundary}\r\nContent-Disposition: form-data; name="f"; filename="a"\r\n\r\n${content}\r\n--${boundary}--\r\n`,
});

const waitForClose = (stream) => new Promise((done) => stream.once("close", done));

for (const name of ["express", "express4"]) {
  const express = requireModule(name);
  const testWithApp = (title, body) => test(`${name}: ${title}`, async (t) => {
    const cluster = new Cluster(), client = cluster.client(), app = express().set("env", "test"), send = cluster.fetch.bind(cluster);
    cluster.fetch = (...args) => new Promise((done) => setTimeout(done, 2)).then(() => send(...args)); // as over a network, Express goes on meanwhile
    await body({ app, cluster, client, key: newKey(), logged: captureWarnings(t), post: await startServer(t, app), guard: (rules) => idempotent(client, { caller: "none", ...rules }) });
  });

  for (const [how, hangUp] of [["ends", (socket) => Promise.all([once(socket, "end"), socket.push(null)])], ["breaks", (socket) => socket.destroy()]]) {
    testWithApp(`no handler runs without its body if the connection ${how} during the claim`, async ({ app, post, guard, key, cluster }) => {
      const bodies = [], settled = newGate(), send = cluster.fetch;
      let socket, claims = 0;
      app.use((req, _, next) => next(void (socket = req.socket)), guard(), express.json(), (req, res) => res.json(bodies.push(req.body)));
      cluster.fetch = async (url, init) => {
        const answer = await send(url, init);
        if (url.endsWith("/reserve") && !claims++) await hangUp(socket);
        if (/\/(release|commit|fail|doubt)$/.test(url)) settled.open();
        return answer;
      };
      await assert.rejects(post(key, jsonRequest('{"amount":1}')));
      await settled;
      assert.equal((await post(key, jsonRequest('{"amount":1}'))).status, 200);
      assert.deepEqual(bodies, [{ amount: 1 }]);
    });
  }

  const leavings = {
    "has ended": (req) => Promise.all([once(req.socket, "end"), req.socket.push(null)]),
    "is closing": (req) => req.socket.destroy(),
    "has closed": (req, gone) => Promise.all([waitForClose(req.socket), gone.abort()]),
  };
  for (const [how, hangUp] of Object.entries(leavings)) {
    testWithApp(`a parser behind asynchronous middleware gets the body if the connection ${how}`, async ({ app, post, guard, client }) => {
      const text = '{"amount":1}';
      let gone, answered;
      const slow = async (req, res, next) => {
        await hangUp(req, gone);
        next();
      };
      const answer = (res, value) => {
        res.json(value);
        setImmediate(answered.open);
      };
      app.use(guard(), slow, express.json(), requireModule("multer")().single("f"));
      app.use((req, res) => answer(res, req.file ? JSON.parse(req.file.buffer) : req.body ?? "no body"));
      app.use((error, req, res, next) => (error ? answer(res, error.message) : next()));
      const chunked = { "Transfer-Encoding": "chunked" };
      for (const init of [jsonRequest(text), jsonRequest(text, chunked), jsonRequest(gzipSync(text), { "Content-Encoding": "gzip" }), multipartUpload("a", text), jsonRequest(""), jsonRequest("", chunked)]) {
        const key = newKey();
        [gone, answered] = [new AbortController(), newGate()];
        await assert.rejects(post(key, { ...init, signal: gone.signal }));
        await answered;
        await client.idle();
        const again = await post(key, init);
        assert.deepEqual([again.text, again.headers["idempotent-replayed"]], [init.body ? text : "{}", "true"]);
      }
    });
  }

  testWithApp("pipelined requests keep their bodies, and close when they are read or answered", async ({ app, post, guard, client }) => {
    const arrived = newGate(), requests = [], closings = [], bodies = [], inner = new Cluster().client();
    app.post("/port", (req, res) => res.json(req.socket.localPort));
    app.use(guard(), async (req, res, next) => {
      const place = requests.push(req) - 1;
      closings.push(waitForClose(req));
      if (place === 2) arrived.open();
      await (place ? closings[place - 1] : waitForClose(req.socket));
      next();
    }, idempotent(inner, { caller: "none" }), express.json(), (req, res) => res.json(bodies.push(req.body?.amount)));
    const socket = connect(Number((await post(newKey(), { path: "/port" })).text), "127.0.0.1");
    for (const type of ["application/json", "application/unparsed", "application/json"]) {
      socket.write(`POST /pay HTTP/1.1\r\nHost: shop\r\nIdempotency-Key: ${newKey()}\r\nContent-Type: ${type}\r\nContent-Length: 12\r\n\r\n{"amount":1}`);
    }
    await arrived;
    socket.destroy();
    await Promise.all(closings);
    await Promise.all([inner.idle(), client.idle()]);
    assert.deepEqual([bodies.sort(), requests[0].socket.readable], [[1, 1, undefined], false]);
  });

  testWithApp("before the parsers, it reads the body and puts it back", async ({ app, post, guard, key }) => {
    app.use(guard({ maxBody: 400_000 }), express.json({ limit: "1mb" }), requireModule("multer")().single("f"), (req, res) => res.json(req.file?.size ?? req.body?.length ?? 0));
    for (const headers of [{}, { "Transfer-Encoding": "chunked" }]) {
      for (const n of [0, 1, 150_000]) assert.equal((await post(newKey(), jsonRequest(n ? `[${Array(n).fill(1)}]` : "", headers))).text, String(n));
      assert.equal((await post(newKey(), jsonRequest(" ".repeat(400_001), { ...headers, Connection: "keep-alive" }))).status, 413);
    }
    assert.equal((await post(key, multipartUpload("a", "one"))).text, "3");
    assert.equal((await post(key, multipartUpload("b", "one"))).headers["idempotent-replayed"], "true");
    assert.equal((await post(key, multipartUpload("a", "two"))).status, 422);
  });

  testWithApp("after the parsers, other bodies are conflicts", async ({ app, post, guard }) => {
    app.use(express.json(), express.text(), express.urlencoded({ extended: true }), guard(), (req, res) => res.send("paid"));
    for (const type of ["application/json", "text/plain", "application/x-www-form-urlencoded", "application/unparsed"]) {
      const key = newKey();
      for (const [body, status] of [["{ }", 200], ["{ }", 200], ['{"a":1}', 422]]) assert.equal((await post(key, { body, headers: { "Content-Type": type } })).status, status, type);
    }
  });

  testWithApp("a body that a parser kept in part claims nothing", async ({ app, post, guard, key, cluster }) => {
    app.post("/pay", requireModule("multer")().single("f"), guard(), mustNotRun);
    app.post("/own", express.text(), (req, res, next) => req.resume().on("end", next), guard(), mustNotRun);
    for (const init of [multipartUpload("a", "one"), { ...jsonRequest('{"a":1}'), path: "/own" }]) assert.match((await post(key, init)).text, /put idempotent\(\) before/);
    assert.equal(cluster.status(key), undefined);
  });

  testWithApp("the first caller gets what it gets without the guard", async ({ app, post, guard, cluster }) => {
    const handlers = {
      throwsAfter(req, res) { res.json("paid"); throw new NotStarted(); },
      changesAfter(req, res) { res.send("paid").status(500).end(); },
      neverEnds(req, res) { res.set("Content-Length", 4).write("paid"); },
      head(req, res) { res.writeHead(201, "Charged", { "X-A": ["1", "2"] }).end(`${res.headersSent} ${res.writableEnded}`); },
      reuses(req, res) { const part = Buffer.from("aa"); res.write(part, () => res.end(part.fill("b"))); },
      file(req, res) { res.sendFile("LICENSE", { root: new URL("..", import.meta.url).pathname }); },
      compressed: [requireModule("compression")({ threshold: 0 }), (req, res) => res.send("paid")],
    };
    for (const [path, handler] of Object.entries(handlers)) {
      app.post(`/bare/${path}`, handler).post(`/guarded/${path}`, guard(), handler);
      const key = newKey(), seen = [];
      for (const way of ["bare", "guarded"]) {
        const { headers, ...answer } = await post(key, { path: `/${way}/${path}`, headers: { "Accept-Encoding": "gzip" } });
        seen.push([answer, headers["x-a"], headers["content-encoding"], headers.etag]);
      }
      assert.deepEqual([seen[1], cluster.status(key)], [seen[0], "committed"], path);
    }
    app.use("/last", guard(), handlers.throwsAfter);
    assert.equal((await post(newKey(), { path: "/last" })).text, '"paid"');
  });

  testWithApp("a response that breaks off is a doubt", async ({ app, post, guard, key, cluster }) => {
    app.post("/pay", guard(), (req, res) => { res.write("pa"); throw new Error("broke"); });
    app.use((error, req, res, next) => (error ? res.end("sorry") : next()));
    await assert.rejects(post(key));
    assert.equal(cluster.status(key), "uncertain");
  });

  testWithApp("a verdict counts if it leaves the handler", async ({ app, post, guard, cluster, client }) => {
    let thrown, status;
    app.use(guard(), express.Router().post("/pay", (req, res, next) => setImmediate(next, thrown)));
    app.use((error, req, res, next) => (status ? res.status(status).send("handled") : next(error)));
    const nested = await client.once({ key: newKey() }, () => { throw new NotStarted(); }).catch((e) => e);
    for (const row of [[new NotStarted(), 0, "released"], [new NotStarted(), 200, "committed", 200], [new Failed("no"), 402, "failed", 402], [new Failed("no"), 0, "failed", 422], [nested, 0, "uncertain", 409]]) {
      const key = newKey();
      [thrown, status] = row;
      await post(key);
      assert.equal(cluster.status(key), row[2]);
      if (row[3]) assert.equal((await post(key)).status, row[3]);
    }
    assert.equal((await post(newKey(), { method: "OPTIONS" })).text, "POST");
  });

  testWithApp("after a hang-up the lease ends, and a late response is recorded", async ({ app, post, guard, key, client, cluster }) => {
    const gone = new AbortController(), answered = newGate();
    app.post("/pay", guard({ lease: "600ms" }), async (req, res) => {
      gone.abort();
      await once(attemptOf(req).signal, "abort");
      cluster.advance("1s");
      res.send(cluster.status(key));
      setImmediate(answered.open);
    });
    await assert.rejects(post(key, { signal: gone.signal }));
    await answered;
    await client.idle();
    assert.equal((await post(key)).text, "uncertain");
  });

  testWithApp("two guards in a row leave no doubt", async ({ app, post, guard, key, cluster, logged }) => {
    const one = guard();
    app.use(one).post("/pay", guard({ wait: "1h" }), mustNotRun).post("/same", one, (req, res) => res.send("paid"));
    assert.deepEqual([(await post(key, jsonRequest("{}"))).status, cluster.status(key)], [409, "released"]);
    assert.match(logged.join(), /one guard, or two namespaces/);
    assert.equal((await post(key, { path: "/same" })).text, "paid");
  });

  testWithApp("a redrive has the same effect id, on named routes only", async ({ app, post, guard, key, cluster }) => {
    const ids = [];
    app.post("/pay", guard({ redriveFor: "1h" }), (req, res) => res.sendStatus(ids.push(req.get("Idempotency-Key"), attemptOf(req).effectId) > 2 ? 201 : 500));
    app.use(guard({ redriveFor: "1h" }), mustNotRun);
    assert.equal((await post(key)).headers["retry-after"], "1");
    cluster.advance("1s");
    assert.deepEqual([(await post(key)).status, new Set(ids).size, ids[0].length], [201, 1, 32]);
    assert.match((await post(newKey(), { path: "/other" })).text, /use it on the routes/);
  });
}
