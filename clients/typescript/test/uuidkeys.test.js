// At the HTTP guards, a UUID is one key in lower and in upper case.
import assert from "node:assert/strict";
import test from "node:test";
import { deriveKeysAndCredentialHashes } from "../dist/guard/sender.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent, storedKey } from "../dist/web.js";
import { captureWarnings, mustNotRun, newClient, newKeyedRequest } from "./support.js";

const LOWER = "3f2504e0-4f89-11d3-9a0c-0305e82c3301", UPPER = LOWER.toUpperCase(), MIXED = LOWER.replaceAll("f", "F");

/** Returns a function that posts and gives the body, and the list of runs: the stored key, and the key that the handler got. */
function newShop(client, rules) {
  const runs = [];
  const post = async (key, { status = 201, caller = "ann" } = {}) => {
    const handler = (request) => new Response(String(runs.push([attemptOf(request).key, request.headers.get("Idempotency-Key")])), { status });
    return (await idempotent(client, { caller: caller ? () => caller : "none", ...rules }, handler)(newKeyedRequest(key))).text();
  };
  return { post, runs };
}

test("a retry in another case gets the replay", async () => {
  for (const caller of ["", "ann"]) {
    for (const first of [LOWER, UPPER]) {
      const { post, runs } = newShop(await newClient());
      for (const key of [first, LOWER, UPPER, MIXED, `"${LOWER}"`, `"${UPPER}"`]) assert.equal(await post(key, { caller }), "1");
      assert.deepEqual(runs, [[await storedKey(first, caller), first]]);
    }
  }
});

test("other keys and other callers stay apart", async () => {
  const { post } = newShop(new Cluster().client());
  for (const key of ["order-abcd", LOWER.replaceAll("-", ""), `${LOWER}a`, `a${LOWER}`]) assert.notEqual(await post(key), await post(key.toUpperCase()));
  assert.notEqual(await post(LOWER), await post(UPPER, { caller: "bob" }));
});

test("former caller rules come first, and only four keys fit", async () => {
  const { formerKeys } = await deriveKeysAndCredentialHashes([MIXED], "ann", { callerRule: "function", formerRules: ["none"] });
  assert.deepEqual(formerKeys, [MIXED, await storedKey(LOWER, "ann"), await storedKey(UPPER, "ann"), LOWER]);
});

test("the probe and the next run get the spelling of the record", async (t) => {
  captureWarnings(t);
  const asked = [], ask = ({ key }) => (asked.push(key), { verdict: "not_applied", final: true });
  const cluster = new Cluster(), { post, runs } = newShop(cluster.client(), { probe: { ask } });
  await post(UPPER, { status: 500 });
  cluster.advance("41s");
  assert.equal(await post(LOWER), "2");
  assert.deepEqual([asked, runs[1]], [[UPPER], runs[0]]);
});

test("a retry in another case redrives with the same effect id", async (t) => {
  captureWarnings(t);
  for (const caller of ["", "ann"]) {
    const cluster = new Cluster(), { post, runs } = newShop(cluster.client(), { redriveFor: "1h" });
    await post(UPPER, { status: 500, caller });
    cluster.advance("5s");
    for (const key of [LOWER, LOWER, UPPER]) assert.equal(await post(key, { caller }), "2");
    assert.deepEqual(runs[1], runs[0]);
  }
});

test("a guard does not wait for an outer one that holds the other spelling", { timeout: 60_000 }, async (t) => {
  captureWarnings(t);
  const cluster = new Cluster(), inner = idempotent(cluster.client(), { caller: "none", wait: "1h" }, mustNotRun);
  const outer = idempotent(cluster.client(), { caller: "none" }, (request) => (request.headers.set("Idempotency-Key", LOWER), inner(request)));
  assert.deepEqual([(await outer(newKeyedRequest(UPPER))).status, cluster.status(UPPER)], [409, "released"]);
});
