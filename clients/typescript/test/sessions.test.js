// Cookies of outer middleware. conformance/checks/sessions.py has those of the handler.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as forWeb } from "../dist/web.js";
import { startServer, requireModule, newKey, newKeyedRequest, captureWarnings } from "./support.js";

const routesInCookieWarnings = (logged) => logged.map((line) => /POST (\S+) sets a cookie/.exec(line)?.[1]);

test("express: only a cookie that a replay lacks is logged", async (t) => {
  const logged = captureWarnings(t), app = requireModule("express")();
  app.use((_, response, next) => {
    response.cookie("csrf", "1");
    const { writeHead } = response; // as express-session does
    response.writeHead = (...args) => {
      if (response.locals.user) response.cookie("sid", "2");
      return writeHead.apply(response, args);
    };
    next();
  });
  app.use(forExpress(new Cluster().client(), { caller: "none" }));
  app.post("/pay", (_, response) => response.sendStatus(201));
  app.post("/login", (_, response) => {
    response.locals.user = 7;
    response.sendStatus(201);
  });
  const post = await startServer(t, app);
  for (const path of ["/pay", "/login", "/login"]) await post(newKey(), { path });
  assert.deepEqual(routesInCookieWarnings(logged), ["/login"]);
});

for (const name of ["hono", "hono4"]) {
  test(`${name}: only a cookie that a replay lacks is logged`, async (t) => {
    const logged = captureWarnings(t), app = new (requireModule(name).Hono)();
    const guard = forWeb(new Cluster().client(), { caller: "none" }, async (_, c, next) => (await next(), c.res));
    app.use((c, next) => (c.header("Set-Cookie", "csrf=1"), next())).use((c, next) => guard(c.req.raw, c, next));
    app.post("/pay", (c) => c.body(null, 201));
    app.post("/login", (c) => (c.header("Set-Cookie", "sid=2", { append: true }), c.body(null, 201)));
    for (const path of ["/pay", "/login", "/login"]) await app.fetch(newKeyedRequest(newKey(), { path }));
    assert.deepEqual(routesInCookieWarnings(logged), ["/login"]);
  });
}
