// A key is freed only if nothing ran, other work is no duplicate, and the same work stays the same after a deploy.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import test from "node:test";
import { idempotent } from "../dist/express.js";
import { Conflict, NotStarted, Unavailable } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as guarded } from "../dist/web.js";
import { startServer, requireModule, mustNotRun, newKey, newKeyedRequest, captureWarnings } from "./support.js";

/** Calls Stripe's SDK, whose API responds with the status. */
async function stripeCallWithStatus(t, status) {
  const api = http.createServer((_, response) => Object.assign(response, { statusCode: status }).end('{"error": {"message": "no"}}')).listen(0, "127.0.0.1");
  await once(api, "listening");
  t.after(() => {
    api.close();
    api.closeAllConnections();
  });
  const stripe = new (requireModule("stripe"))("sk_test_1", { host: "127.0.0.1", port: api.address().port, protocol: "http", maxNetworkRetries: 0 });
  return () => stripe.customers.retrieve("cus_1");
}

for (const name of ["express", "express4"]) {
  const express = requireModule(name), httpError = createRequire(requireModule.resolve(name))("http-errors");
  const respond = (error, _request, response, next) => (error ? response.sendStatus(error.statusCode) : next());
  const mounts = {
    "a route": (app, guard, handler) => app.post("/pay", guard, handler),
    "a route with an error handler": (app, guard, handler) => app.post("/pay", guard, handler, respond),
    "middleware": (app, guard, handler) => app.use(guard, handler),
    "middleware before an error handler": (app, guard, handler) => app.use(guard, express.Router().use(handler, respond)),
    "another application": (app, guard, handler) => app.use(express().use(guard), express().use(handler)),
  };
  for (const [where, mount] of Object.entries(mounts)) {
    test(`${name}: an SDK's error makes the key uncertain if it leaves ${where}`, async (t) => {
      const logged = captureWarnings(t), cluster = new Cluster(), app = express().set("env", "test"), post = await startServer(t, app);
      let work;
      mount(app, idempotent(cluster.client(), { caller: "none" }), (_request, _response, next) => void work().catch(next));
      for (const [status, own] of [[429, "uncertain"], [401, "uncertain"], [402, "failed"]]) {
        for (const [next, want] of [[await stripeCallWithStatus(t, status), "uncertain"], [() => Promise.reject(httpError(status)), own]]) {
          const key = newKey();
          work = next;
          assert.deepEqual([(await post(key)).status, cluster.status(key)], [status, want]);
        }
      }
      assert.equal(logged.filter((line) => line.includes("StripeRateLimitError left a handler")).length, 1);
    });
  }

  test(`${name}: the README's error class is a refusal, and one with only a status is not`, async (t) => {
    captureWarnings(t);
    const [printed] = /^class ValidationError [^]*?^}/m.exec(readFileSync(new URL("../README.md", import.meta.url), "utf8"));
    for (const [source, want] of [[printed, "failed"], [printed.replace("expose", "isOperational"), "uncertain"]]) {
      const cluster = new Cluster(), app = express(), post = await startServer(t, app), key = newKey();
      const ValidationError = new Function(`return ${source}`)();
      app.post("/pay", idempotent(cluster.client(), { caller: "none" }), () => { throw new ValidationError(); });
      app.use(respond);
      assert.deepEqual([(await post(key)).status, cluster.status(key)], [400, want]);
    }
  });

  test(`${name}: a body that its parser refuses fails the key`, async (t) => {
    const cluster = new Cluster(), app = express().set("env", "test"), post = await startServer(t, app), key = newKey();
    app.use(idempotent(cluster.client(), { caller: "none" }), express.json(), mustNotRun);
    assert.deepEqual([(await post(key, { headers: { "Content-Type": "application/json" }, body: "{" })).status, cluster.status(key)], [400, "failed"]);
  });

  test(`${name}: a replay has the trailers`, async (t) => {
    const app = express(), server = app.listen(0, "127.0.0.1"), headers = { "Idempotency-Key": newKey() };
    await once(server, "listening");
    t.after(() => server.close());
    app.post("/", idempotent(new Cluster().client(), { caller: "none" }), (_, response) => {
      response.set("Trailer", "X-Sum").write("body");
      response.addTrailers({ "X-Sum": "4" });
      response.end();
    });
    for (const replayed of ["false", "true"]) {
      const [answer] = await once(http.request({ host: "127.0.0.1", port: server.address().port, method: "POST", agent: false, headers }).end(), "response");
      const body = String(Buffer.concat(await answer.toArray()));
      assert.deepEqual([body, answer.headers["idempotent-replayed"], answer.headers["x-sum"], answer.trailers["x-sum"]], ["body", replayed, undefined, "4"]);
    }
  });
}

test("a conflict names the Host if that is compared", async () => {
  const pay = guarded(new Cluster().client(), { caller: "none" }, () => new Response("paid")), headers = { "Idempotency-Key": newKey() };
  const postTo = (host) => pay(new Request(`http://${host}/pay`, { method: "POST", headers }));
  await postTo("shop.test:81");
  assert.match((await (await postTo("shop.test:82")).json()).detail, /^the key was used [^;]+; the Host header is compared too/);
  assert.match((await (await postTo("127.0.0.1")).json()).detail, /^the key was used [^;]+$/);
});

for (const name of ["hono", "hono4"]) {
  test(`${name}: an error that onError handles leaves the key uncertain, unless it is an HTTPException`, async (t) => {
    captureWarnings(t);
    const { Hono } = requireModule(name), { HTTPException } = requireModule(`${name}/http-exception`), cluster = new Cluster();
    const guard = guarded(cluster.client(), { caller: "none" }, (_, c, next) => next().then(() => c.res));
    for (const [work, want] of [[await stripeCallWithStatus(t, 429), "uncertain"], [() => Promise.reject(new HTTPException(429)), "released"]]) {
      const app = new Hono().onError((_, c) => c.body(null, 429, { "Retry-After": "5" })).use((c, next) => guard(c.req.raw, c, next)).post("/pay", work), key = newKey();
      assert.deepEqual([(await app.fetch(newKeyedRequest(key))).status, cluster.status(key)], [429, want]);
    }
  });
}

class Line {
  constructor(sku, gift = null) {
    Object.assign(this, { gift, sku });
  }
}

class Order {
  coupon = null;
  amount = 10;
  note = null;
  lines = [new Line("a"), new Line("b")];
  tags = {};
}

test("a class gains fields that are null, and its operation is renamed", async () => {
  for (const [change, same] of [
    [{}, true], [{ later: undefined }, true], [{ amount: 11 }, false], [{ coupon: "" }, false], [{ tags: { vip: null } }, false],
    [{ lines: [new Line("a"), new Line("b", true)] }, false],
  ]) {
    for (const first of [undefined, new NotStarted(), new Error("timeout")]) {
      const cluster = new Cluster(), client = cluster.client(), effects = [], call = { key: "order-7001", redriveFor: "1h" };
      const work = (error) => async ({ effectId }) => {
        effects.push(effectId);
        if (error) throw error;
        return "receipt";
      };
      await client.once({ ...call, operation: "charge", request: { amount: 10, note: null, lines: [{ sku: "a" }, { sku: "b" }], tags: {} } }, work(first)).catch(() => undefined);
      await client.idle();
      cluster.advance("1m");
      const now = { ...call, operation: "pay", request: Object.assign(new Order(), change) };
      for (const half of [{ formerOperations: ["charge"] }, { addedFields: ["gift", "coupon"] }, { formerOperations: ["charge"], addedFields: ["gift"] }]) {
        await assert.rejects(client.once({ ...now, ...half }, mustNotRun), Conflict);
      }
      for (let i = 0; i < 2; i++) {
        const got = await client.once({ ...now, formerOperations: ["charge"], addedFields: ["gift", "coupon"] }, work()).catch((e) => e.code);
        assert.equal(got, same ? "receipt" : "idempotency_key_conflict");
      }
      assert.deepEqual(effects, Array(same && first ? 2 : 1).fill(effects[0]));
    }
  }
});

test("a record that cannot be read is no conflict", async () => {
  const cluster = new Cluster(), answer = cluster.answer.bind(cluster);
  await cluster.client().once({ key: "order-7001", request: { sku: "a" } }, () => 1);
  cluster.answer = (method, path, body) => (path.includes("/records/") ? [503, { status: 503, code: "idempotency_unavailable" }] : answer(method, path, body));
  await assert.rejects(cluster.client({ budget: 200 }).once({ key: "order-7001", request: new Line("a"), addedFields: ["gift"] }, mustNotRun), Unavailable);
});
