// Plays clients/vectors/lifetimes.json with the cluster in memory.
import assert from "node:assert/strict";
import test from "node:test";
import { Failed, NotStarted } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { requireModule, captureWarnings } from "./support.js";

const { cases, results } = requireModule("../../vectors/lifetimes.json"), key = "order-7001";
assert.ok(cases.length);

/** Returns which attempt ran, and what the caller got. */
async function runVectorCall(cluster, number, { namespace, key, request, ttlMs, redriveForMs, ends }, effects) {
  const client = cluster.client({ namespace }), ran = [];
  const gets = await client.once({ key, request, ttl: ttlMs, redriveFor: redriveForMs }, (attempt) => {
    ran.push(`attempt ${attempt.number}`);
    if (redriveForMs) ran.push(`effect ${[...effects.add(attempt.effectId)].indexOf(attempt.effectId) + 1}`);
    if (ends === "returns") return number;
    throw { fails: new Failed("prohibited"), not_started: new NotStarted(), unbound: new NotStarted("", { unbound: true }), unknown: new Error() }[ends];
  }).then((value) => `value ${value}`, (e) => `${e.code} ${e.verdict ?? ""}`.trim());
  await client.idle();
  return [ran.join(", "), gets];
}

for (const { name, keepForever, steps } of cases) {
  test(name, async () => {
    const cluster = new Cluster({ keepForever }), effects = new Set();
    for (const [number, step] of steps.entries()) {
      if (step.advanceMs) cluster.advance(step.advanceMs);
      else assert.deepEqual([number, ...await runVectorCall(cluster, number, step, effects)], [number, step.ran ?? "", step.gets]);
    }
  });
}

test("the cluster in memory warns of what a real cluster redacts, and of another policy", async (t) => {
  const logged = captureWarnings(t);
  for (const { value, redacted } of results) {
    await new Cluster().client().once({ key }, () => value);
    assert.equal(logged.splice(0).join().includes("does not redact"), redacted, JSON.stringify(value));
  }
  await new Cluster().answer("PUT", "/v1/namespaces/shop", { ttl: "1h", keepForever: true });
  assert.deepEqual(logged.map((line) => line.includes("ignores ttl")), [true]);
});

test("the cluster in memory warns of a misspelt option", (t) => {
  const logged = captureWarnings(t);
  new Cluster({ keepForever: true });
  assert.deepEqual(logged, []);
  new Cluster({ keepForEver: true });
  assert.deepEqual(logged.map((line) => line.includes("ignores the option keepForEver")), [true]);
});

test("keepForever chooses the namespaces that keep their keys", async () => {
  for (const [keepForever, want] of [[undefined, ["expired", "expired"]], ["shop", [undefined, "expired"]], [false, [undefined, undefined]]]) {
    const cluster = new Cluster({ keepForever });
    for (const namespace of ["default", "shop"]) await cluster.client({ namespace }).once({ key }, () => 1);
    cluster.advance("9d");
    assert.deepEqual(["default", "shop"].map((namespace) => cluster.status(key, namespace)), want);
  }
});

test("status finds a key in any namespace", async (t) => {
  const logged = captureWarnings(t), cluster = new Cluster();
  for (const [namespace, warns] of [["shop", 0], ["mail", 1]]) {
    await cluster.client({ namespace }).once({ key }, () => 1);
    assert.deepEqual([[key].map(cluster.status, cluster), logged.length], [["committed"], warns]);
  }
});
