// A status that frees a key is logged, and can be made uncertain.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { NotStarted } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as forWeb } from "../dist/web.js";
import { startServer, requireModule, newKey, newKeyedRequest, captureWarnings } from "./support.js";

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
  test(`${name}: a status that frees a key is logged once for each route`, async (t) => {
    let status;
    const logged = captureWarnings(t), post = await guard(t, new Cluster().client(), {}, () => status);
    for (const [path, given] of [["/users/ann/pay", 429], ["/users/bob/pay", 429], ["/refund", 429], ["/refund", 401], ["/refund", 404], ["/refund", 201]]) {
      status = given;
      await post(newKey(), path);
    }
    const warnedRoutes = logged.map((line) => /POST (\S+) responded with (\d+).*uncertainStatuses: \[\2\].*uncertainStatuses: \[\] to end/.exec(line).slice(1).join(" "));
    assert.deepEqual(warnedRoutes, [`/users/${name === "web" ? "*" : ":name"}/pay 429`, "/refund 429", "/refund 401"]);
  });

  test(`${name}: uncertainStatuses keeps the retry from running, and ends the warning`, async (t) => {
    const logged = captureWarnings(t);
    for (const [uncertainStatuses, status, want, wantRuns] of [[[429], 429, "uncertain", 1], [[429], 401, "released", 2], [[], 429, "released", 2], [[402], 402, "uncertain", 1]]) {
      let runs = 0;
      const cluster = new Cluster(), key = newKey(), post = await guard(t, cluster.client(), { uncertainStatuses }, () => (runs++, status));
      for (let i = 0; i < 2; i++) await post(key, "/refund");
      assert.deepEqual([cluster.status(key), runs], [want, wantRuns]);
    }
    assert.doesNotMatch(logged.join(), /uncertainStatuses/);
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
