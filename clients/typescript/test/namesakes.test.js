// A second function with the same default operation never gets the first one's result, and one definition is never taken for two.
import assert from "node:assert/strict";
import test from "node:test";
import { runInThisContext } from "node:vm";
import { onced } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { endpoint, newKey } from "./support.js";

/** Runs a module that wraps a function, and returns the wrapped one. */
const load = (client, filename, source) => runInThisContext(`(client) => client.wrap(${source})`, { filename })(client);
const KEY = "{ key: (event) => `event:${event.id}` }", event = { id: "7001" };

test("a second function with the same name and key template fails at its definition", () => {
  const client = new Cluster().client(), advice = /another function at .*(namesakes.test|billing).js:\d+ has the operation "(handle)?".*its own operation/;
  client.wrap(function handle() { return "billed"; }, { key: (event) => `event:${event.id}` });
  assert.throws(() => client.wrap(function handle() { return "shipped"; }, { key: ({ id }) => `event:${id}` }), advice);
  client.wrap(function handle() { return "shipped"; }, { key: (event) => `event:${event.id}`, operation: "ship" });
  client.wrap(function handle() { return "mailed"; }, { key: (event) => `mail:${event.id}` });

  const namespace = newKey();
  load(onced(endpoint, { namespace }), "billing.js", `(event) => bill(event), ${KEY}`);
  assert.throws(() => load(onced(endpoint, { namespace }), "shipping.js", `(event) => ship(event), ${KEY}`), advice);
  for (const other of [onced(endpoint, { namespace: newKey() }), new Cluster().client({ namespace })]) load(other, "shipping.js", `(event) => ship(event), ${KEY}`);
});

test("where the keys show only in a call, the second function's call is refused", async () => {
  const billing = { handle: () => "billed" }, shipping = { handle: () => "shipped" };
  for (const define of [
    (client, key) => [client.wrap(() => "billed", { key }), client.wrap(() => "shipped", { key })],
    (client, key) => [client.wrap(billing.handle.bind(billing), { key }), client.wrap(shipping.handle.bind(shipping), { key })],
  ]) {
    const prefix = "event", [bill, ship] = define(new Cluster().client(), ({ id }) => `${prefix}:${id}`);
    assert.equal(await bill(event), "billed");
    await assert.rejects(ship(event), { code: "invalid_request", message: /another function at .* has used the key event:7001/ });
    assert.deepEqual([await bill(event), await ship({ id: "7002" })], ["billed", "shipped"]);
  }
});

test("one definition that runs again is one function", async () => {
  const service = { handle: () => "billed" };
  for (const [name, define] of Object.entries({
    "a factory": (client, n) => client.wrap(function handle() { return n ? "again" : "billed"; }, { key: ({ id }) => `event:${id}` }),
    "a bound method": (client) => client.wrap(service.handle.bind(service), { key: ({ id }) => `event:${id}` }),
    "a module that was edited and reloaded": (client, n) => load(client, `file:///billing.js?t=${n}`, `${"\n".repeat(n)}function handle() { return "${n ? "again" : "billed"}"; }, ${KEY}`),
    "two bundles": (client, n) => load(client, `route${n}.js`, `function handle(${"et"[n]}) { return ${"et"[n]}.id && "billed"; }, ${KEY}`),
    "a minified copy": (client, n) =>
      load(client, `copy${n}.js`, `${n ? 'function handle(e){return e.id&&"billed"}' : 'function handle(event) { if (event.id) return "billed"; }'}, ${KEY}`),
  })) {
    const client = new Cluster().client();
    for (const n of [0, 1]) assert.equal(await define(client, n)(event), "billed", name);
  }
});

test("functions whose keys differ may share a name, as after minifying", async () => {
  const client = new Cluster().client(), prefixed = (prefix, run) => client.wrap(run, { key: ({ id }) => `${prefix}:${id}` });
  const functions = [
    prefixed("bill", () => "billed"), prefixed("ship", () => "shipped"),
    client.wrap(function e() { return "paid"; }, { key: (t) => t.id }), client.wrap(function e() { return "refunded"; }, { key: (t) => t.id }),
  ];
  assert.deepEqual(await Promise.all(functions.map((run, i) => run({ id: i < 2 ? "7001" : newKey() }))), ["billed", "shipped", "paid", "refunded"]);
});
