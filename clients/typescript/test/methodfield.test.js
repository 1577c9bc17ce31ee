// A POST with _method does not pass a guard to an application that takes it for a guarded method.
import assert from "node:assert/strict";
import http from "node:http";
import test from "node:test";
import { idempotent as middleware } from "../dist/express.js";
import { MethodFieldCheck } from "../dist/guard/methodfield.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent } from "../dist/web.js";
import { captureWarnings, mustNotRun, newGate, newKey, requireModule, startServer } from "./support.js";

const RULES = { caller: "none", methods: ["PATCH"], maxBody: 1000 }, LARGE = "x".repeat(300_000);
const newClient = () => new Cluster().client();
// Node closes another kind of connection at the response, also while the upload goes on.
const typed = (type, body) => ({ headers: { "Content-Type": type, Connection: "keep-alive" }, body });
const form = (body) => typed("application/x-www-form-urlencoded", body);
const multipart = (boundary, ...parts) => typed(`multipart/form-data; boundary="${boundary}"`,
  `${parts.map(([names, value]) => `--${boundary}\r\nContent-Disposition: form-data; ${names}\r\n\r\n${value}\r\n`).join("")}--${boundary}--\r\n`);
const chunked = ({ headers, body }) => ({ headers: { ...headers, "Transfer-Encoding": "chunked" }, body });

const AFTER_UPLOAD = multipart("b", ['name="f"; filename="a"', LARGE], ['name="_method"', "patch"]);
const REFUSED = [
  { path: "/pay?_method=get&%5FMethod=p%41tch" },
  form("_method=put&%5fMETHOD=+P%61tch&_method=get"),
  chunked(form("_method[]=patch")),
  form(`a=${LARGE}&_method=patch`),
  multipart("b", ["name=_METHOD", "Patch"]),
  AFTER_UPLOAD,
];
const PASSED = [
  form(""),
  form("_method=delete&payment_method=patch&_method=patchwork"),
  typed("application/json", '{"_method":"patch","a":"&_method=patch&"}'),
  multipart("b", ['name="f"; filename="a"', `${LARGE}\r\n${multipart("c", ['name="_method"', "patch"]).body}`]),
].flatMap((sent) => [sent, chunked(sent)]);

async function assertRefuses(t, post) {
  const logged = captureWarnings(t);
  for (const sent of REFUSED) {
    const { status, text } = await post(newKey(), sent);
    assert.deepEqual([status, text.includes('"invalid_request"')], [400, true], sent.body?.slice(0, 80));
  }
  assert.equal(logged.filter((line) => /_method.*add POST to methods/.test(line)).length, 1);
}

async function assertChecks(t, listener, bodies) {
  const post = await startServer(t, listener);
  await assertRefuses(t, post);
  for (const sent of PASSED) assert.equal((await post(newKey(), sent)).status, 200);
  assert.deepEqual(bodies, PASSED.map(({ body }) => body));
}

for (const name of ["express", "express4"]) {
  const express = requireModule(name), multer = requireModule("multer"), newApp = () => express().set("env", "test");
  const guard = (rules) => middleware(newClient(), { ...RULES, ...rules }), text = express.text({ type: "*/*", limit: "1mb" });

  test(`${name}: a guarded _method is refused, and other bodies stay whole`, async (t) => {
    const bodies = [];
    await assertChecks(t, newApp().use(guard(), text, (req, res) => res.json(bodies.push(req.body))), bodies);
  });

  for (const [result, parser] of Object.entries({ text, fields: [express.urlencoded({ extended: true, limit: "1mb" }), multer().any()] })) {
    test(`${name}: a form that was parsed into ${result} is refused`, async (t) => {
      await assertRefuses(t, await startServer(t, newApp().use(parser, guard(), mustNotRun)));
    });
  }

  test(`${name}: the parser of a refused upload fails, and may respond`, async (t) => {
    captureWarnings(t);
    const ended = newGate();
    const post = await startServer(t, newApp().use(guard(), (req, res) => multer().any()(req, res, (error) => ended.open(res.sendStatus(500) && error))));
    assert.equal((await post(newKey(), AFTER_UPLOAD)).status, 400);
    assert.ok(await ended);
  });

  test(`${name}: a late _method in an upload that nobody reads leaves the connection open`, async (t) => {
    captureWarnings(t);
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
    t.after(() => agent.destroy());
    const post = await startServer(t, newApp().use(guard(), (req, res) => res.status(401).json(req.socket.remotePort)));
    const first = await post(newKey(), { ...AFTER_UPLOAD, agent });
    assert.equal((await post(newKey(), { agent })).text, first.text);
  });

  test(`${name}: another guard can have the POST`, async (t) => {
    captureWarnings(t);
    const ofPost = guard({ methods: ["POST"], maxBody: 1 << 20 });
    const app = newApp().use("/inner", guard(), ofPost).use("/outer", ofPost, guard());
    const post = await startServer(t, app.use(text, (req, res) => res.send(req.body)));
    for (const [path, body] of [["/inner", "a=1"], ["/inner", LARGE], ["/outer", "_method=patch"]]) {
      assert.equal((await post(newKey(), { path, ...form(body) })).text, body);
    }
  });
}

for (const name of ["hono", "hono4"]) {
  test(`${name}: a guarded _method is refused, and other bodies stay whole`, async (t) => {
    const { Hono } = requireModule(name), { getRequestListener } = requireModule("@hono/node-server"), bodies = [];
    const app = new Hono().onError((_, c) => c.text("", 500)).post("/pay", async (c) => c.json(bodies.push(await c.req.text())));
    await assertChecks(t, getRequestListener(idempotent(newClient(), RULES, app.fetch)), bodies);
  });
}

test("JSON warns once for each route, and for 20 routes", async (t) => {
  const logged = captureWarnings(t), express = requireModule("express"), guard = middleware(newClient(), RULES);
  const post = await startServer(t, express().all("/articles/:slug", guard, (_, res) => res.end()).use(guard, (_, res) => res.end()));
  const warnedRoutes = () => logged.flatMap((line) => /POST (\S+) with JSON.*add POST to methods/.exec(line)?.[1] ?? []);
  for (const path of ["/articles/one", "/articles/two", "/orders/1", "/orders/2"]) await post(newKey(), { path, ...typed("application/json", "{}") });
  assert.deepEqual(warnedRoutes(), ["/articles/:slug", "/orders/*"]);

  for (const letter of "abcdefghijklmnopqrstuvwxyz") await post(newKey(), { path: `/${letter}`, ...typed("application/json", "{}") });
  assert.equal(warnedRoutes().length, 20);
});

test("a field is found wherever its chunks end", () => {
  for (const { headers, body } of [AFTER_UPLOAD, form(`a=${LARGE}&_method=patch`)]) {
    const check = new MethodFieldCheck(["PATCH"], headers["Content-Type"], () => undefined);
    for (const chunk of [body.slice(0, -200), ...body.slice(-200), ""]) check.checkChunk(Buffer.from(chunk), !chunk);
    assert.ok(check.refusal);
  }
});
