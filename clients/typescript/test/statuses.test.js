// A refusal frees its key only with a sign that the service itself has made it.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { NotStarted } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as forWeb } from "../dist/web.js";
import { newClient, startServer, requireModule, newKey, newKeyedRequest, captureWarnings } from "./support.js";

const honoGuard = (name) => async (_, client, rules, handler) => {
  const guard = forWeb(client, { caller: "none", ...rules }, async (_, c, next) => (await next(), c.res));
  const app = new (requireModule(name).Hono)().onError((_, c) => c.body(null, 429)).use((c, next) => guard(c.req.raw, c, next));
  for (const path of ["/users/:name/pay", "/refund"]) app.post(path, (c) => c.body(null, handler()));
  app.all("*", (c) => c.notFound());
  return (key, path) => app.fetch(newKeyedRequest(key, { path }));
};

/** Each serves /users/:name/pay and /refund with the status that `handler` returns, and returns a function that posts to a path. */
const guards = {
  async web(_, client, rules, handler) {
    const guarded = forWeb(client, { caller: "none", ...rules }, () => new Response(null, { status: handler() }));
    return (key, path) => guarded(newKeyedRequest(key, { path: path.replace(/ann|bob/, (name) => `${name}1`) })).catch(() => undefined);
  },
  hono: honoGuard("hono"),
  hono4: honoGuard("hono4"),
  async express(t, client, rules, handler) {
    const app = requireModule("express")().use(forExpress(client, { caller: "none", ...rules }));
    for (const path of ["/users/:name/pay", "/refund"]) app.post(path, (_, response) => response.sendStatus(handler()));
    const post = await startServer(t, app.use((_error, _request, response, _next) => response.sendStatus(429)));
    return (key, path) => post(key, { path });
  },
};

for (const [name, guard] of Object.entries(guards)) {
  test(`${name}: a bare refusal is logged once for each route`, async (t) => {
    let status;
    const logged = captureWarnings(t), post = await guard(t, new Cluster().client(), {}, () => status);
    for (const [path, given] of [["/users/ann/pay", 429], ["/users/bob/pay", 429], ["/refund", 429], ["/refund", 401], ["/refund", 404], ["/refund", 201]]) {
      status = given;
      await post(newKey(), path);
    }
    const warnedRoutes = logged.map((line) => /POST (\S+) is uncertain: the service responded with (\d+).*releaseStatuses: \[\2\].*twice/.exec(line).slice(1).join(" "));
    assert.deepEqual(warnedRoutes, [`/users/${name === "web" ? "*" : ":name"}/pay 429`, "/refund 429", "/refund 401"]);
  });

  test(`${name}: the settings decide whether a retry runs, and end the warning`, async (t) => {
    const logged = captureWarnings(t);
    for (const [setting, status, want, wantRuns] of [
      ["uncertainStatuses", 429, "uncertain", 1], ["uncertainStatuses", 402, "uncertain", 1], ["releaseStatuses", 403, "released", 2], ["releaseStatuses", 503, "released", 2],
    ]) {
      let runs = 0;
      const cluster = new Cluster(), key = newKey(), post = await guard(t, cluster.client(), { [setting]: [status] }, () => (runs++, status));
      for (let i = 0; i < 2; i++) await post(key, "/refund");
      assert.deepEqual([cluster.status(key), runs], [want, wantRuns]);
    }
    assert.doesNotMatch(logged.join(), /releaseStatuses/);
  });

  test(`${name}: a foreign error is uncertain despite a setting`, async (t) => {
    captureWarnings(t);
    const cluster = new Cluster(), key = newKey(), post = await guard(t, cluster.client(), { releaseStatuses: [429] }, () => { throw new RangeError(); });
    await post(key, "/refund");
    assert.equal(cluster.status(key), "uncertain");
  });

  test(`${name}: NotStarted frees the key without a warning, whatever the status`, async (t) => {
    const logged = captureWarnings(t);
    for (const uncertainStatuses of [undefined, [429]]) {
      const cluster = new Cluster(), key = newKey(), post = await guard(t, cluster.client(), { uncertainStatuses }, () => { throw new NotStarted(); });
      await post(key, "/refund");
      assert.deepEqual([cluster.status(key), logged], ["released", []]);
    }
  });
}

const SIGNS = { 401: "WWW-Authenticate", 403: "WWW-Authenticate", 407: "Proxy-Authenticate", 425: "Retry-After", 429: "Retry-After" };
const bearer = (claims) => `Bearer e30.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.c2ln`;

const post = (client, key, status, { headers, sent, rules } = {}) =>
  forWeb(client, { caller: "none", ...rules }, () => new Response(null, { status, headers }))(newKeyedRequest(key, sent));

/** Returns the status of a new key after one request, whether it is or will be unbound, and the reason of its doubt. */
async function outcomeOf(client, status, options) {
  const key = newKey();
  await post(client, key, status, options);
  await client.idle();
  const record = await client.get(key);
  return [record.status, Boolean(record.unbound), record.doubtReason];
}

test("only its own header with a value releases a status", async (t) => {
  captureWarnings(t);
  const client = await newClient();
  for (const [status, sign] of Object.entries(SIGNS)) {
    const others = Object.fromEntries(Object.values(SIGNS).map((name) => [name, name === sign ? "" : "1"]));
    const reason = `the service responded with ${status} without ${sign}. To release such keys, send that header, or set releaseStatuses: [${status}]. `
      + `That line runs the work twice if a ${status} can follow an effect`;
    assert.deepEqual(await outcomeOf(client, Number(status), { headers: { [sign]: "1" } }), ["released", status < 425, undefined]);
    assert.deepEqual(await outcomeOf(client, Number(status), { headers: others }), ["uncertain", status < 425, reason]);
  }
  assert.equal((await outcomeOf(client, 429, { headers: { "Retry-After": "1" }, rules: { uncertainStatuses: [429] } }))[0], "uncertain");
  assert.deepEqual(await outcomeOf(client, 404, { rules: { releaseStatuses: [404] } }), ["released", false, undefined]);
});

test("only a 401 to one expired JWT is a sign", async (t) => {
  captureWarnings(t);
  const client = new Cluster().client(), expired = bearer({ exp: 1000, name: "Zoë???>>>" });
  const statusAfter = async (status, token) => (await outcomeOf(client, status, { sent: { headers: { Authorization: token } } }))[0];
  for (const token of [expired, expired.replace("Bearer", "bEARER"), bearer({ exp: 1000.5 })]) assert.equal(await statusAfter(401, token), "released");
  assert.equal(await statusAfter(403, expired), "uncertain");
  const odd = [{ exp: 1e11 }, { exp: "1000" }, { exp: true }, { exp: null }, {}, null].map(bearer);
  for (const token of [...odd, `${expired}, ${expired}`, expired.replace("Bearer", "Basic"), `${expired}.more`, "Bearer a.b.c", "Bearer opaque"]) {
    assert.equal(await statusAfter(401, token), "uncertain", token);
  }
});

test("a token that expires while the body is read is no sign", async (t) => {
  captureWarnings(t);
  let now = 999_000;
  t.mock.method(Date, "now", () => now);
  const body = new ReadableStream({ pull(stream) { now = 2_000_000; stream.close(); } }, { highWaterMark: 0 });
  const sent = { headers: { Authorization: bearer({ exp: 1000 }) }, body, duplex: "half" };
  assert.equal((await outcomeOf(new Cluster().client(), 401, { sent }))[0], "uncertain");
});

test("a header that outer middleware has set beforehand is no sign", async (t) => {
  captureWarnings(t);
  for (const [own, want] of [[{}, "uncertain"], [{ "Retry-After": "7" }, "released"]]) {
    const cluster = new Cluster(), keys = [newKey()];
    const app = requireModule("express")().use((_, response, next) => (response.set("Retry-After", "60"), next()));
    await (await startServer(t, app.post("/pay", forExpress(cluster.client(), { caller: "none" }), (_, response) => response.set(own).sendStatus(429))))(keys[0]);
    for (const name of ["hono", "hono4"]) {
      const guarded = forWeb(cluster.client(), { caller: "none" }, (_, c) => c.body(null, 429, own));
      const hono = new (requireModule(name).Hono)().use((c, next) => (c.header("Retry-After", "60"), next())).post("/pay", (c) => guarded(c.req.raw, c));
      await hono.fetch(newKeyedRequest(keys[keys.push(newKey()) - 1]));
    }
    assert.deepEqual(keys.map((key) => cluster.status(key)), [want, want, want]);
  }
});

test("in Express, an error of http-errors is judged by its headers, and a foreign one is not", async (t) => {
  captureWarnings(t);
  t.mock.method(console, "error", () => undefined); // Express logs the handler's error
  const headers = { "Retry-After": "5" }, refusal = { status: 429, statusCode: 429, expose: true };
  for (const [fields, want] of [[refusal, "uncertain"], [{ ...refusal, headers }, "released"], [{ status: 429, headers }, "uncertain"]]) {
    const cluster = new Cluster(), key = newKey();
    const app = requireModule("express")().post("/pay", forExpress(cluster.client(), { caller: "none" }), (_request, _response, next) => next(Object.assign(new Error(), fields)));
    assert.deepEqual([(await (await startServer(t, app))(key)).status, cluster.status(key)], [429, want]);
  }
});

test("a foreign error is uncertain even if its 5xx is set to release", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), key = newKey(), guard = forExpress(cluster.client(), { caller: "none", releaseStatuses: [500] });
  const app = requireModule("express")().set("env", "test").post("/pay", guard, () => { throw new RangeError(); });
  assert.deepEqual([(await (await startServer(t, app))(key)).status, cluster.status(key)], [500, "uncertain"]);
});

test("a refusal of a redrive does not unbind", async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), client = cluster.client(), key = newKey(), rules = { redriveFor: "1h" };
  await post(client, key, 500, { rules });
  cluster.advance("5s");
  await post(client, key, 403, { rules });
  const { status, unbound, doubtReason } = await client.get(key);
  assert.deepEqual([status, unbound, doubtReason], ["uncertain", undefined, "the response was 403"]);
});

test("the probe asks when the lease has ended, and lets the real customer pay", async (t) => {
  captureWarnings(t);
  for (const [status, body, atFirst, atLast] of [[403, "", 409, 201], [429, "", 409, 201], [403, "other", 422, 201], [429, "other", 422, 422]]) {
    const cluster = new Cluster(), client = cluster.client(), key = newKey(), ask = t.mock.fn(() => ({ verdict: "not_applied", final: true }));
    const send = async (response, sent) => [(await post(client, key, response, { sent: { body: sent }, rules: { probe: { ask } } })).status, ask.mock.callCount()];
    await send(status, "");
    assert.deepEqual(await send(201, body), [atFirst, 0]);
    cluster.advance("41s");
    assert.deepEqual(await send(201, body), [atLast, Number(atLast === 201)]);
  }
});
