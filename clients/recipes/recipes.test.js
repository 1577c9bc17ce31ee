// Tests of the recipes, with a cluster in memory and the PostgreSQL of scripts/install/postgres.sh.
import assert from "node:assert/strict";
import test, { beforeEach } from "node:test";
import { Expired, Failed, NotStarted, Refused, Uncertain } from "onced";
import { Cluster } from "onced/oncedtest";
import pg from "pg";
import { nightly } from "./cron.js";
import { importRows } from "./import.js";
import { outcomeOf } from "./outcome.js";
import { consumer } from "./queue.js";
import { fulfil } from "./steps.js";
import { placeOrder } from "./transaction.js";
import { webhook } from "./webhook.js";

let cluster, client;
beforeEach(() => {
  cluster = new Cluster();
  client = cluster.client({ budget: 50 });
});
const broke = async () => { throw new Error("broke"); };

test("two functions never pass for each other", async () => {
  const event = () => new Request("http://127.0.0.1", { method: "POST", headers: { "Webhook-Id": "7001" } });
  for (const [recipe, ...keys] of [
    [(f, name) => nightly(client, "2026-12-26", f, { name }), "nightly:2026-12-26", "job:a:2026-12-26"],
    [(f, name) => webhook(client, f, undefined, { name })(event()), "event:7001", "webhook:a:7001"],
    [(f, name) => fulfil(client, "7001", { pay: f }, { name }), "fulfil:7001", "step:pay:7001", "workflow:a:7001", "workflow-step:a:pay:7001"],
    [(f, name) => importRows(client, "june.csv", [{ id: "7" }], f, { name }), "june.csv:7", "import:a:june.csv:7"],
  ]) {
    const ran = [];
    for (const name of ["", "a", "b", "a"]) await recipe(async () => void ran.push(name), name);
    assert.deepEqual(ran, ["", "a", "b"]);
    assert.deepEqual(keys.map((key) => cluster.status(key)), keys.map(() => "committed"));
    await assert.rejects(async () => recipe(broke, "a:b"), /name/);
    await assert.rejects(async () => recipe(broke), /needs a name.*name: ""/);
  }
});

test("transaction", async (t) => {
  const pool = new pg.Pool({ connectionString: process.env.ONCED_TEST_POSTGRES ?? assert.fail("no database"), max: 1, idleTimeoutMillis: 0 });
  t.after(() => pool.end());
  await pool.query(`CREATE TEMP TABLE orders (id text, amount int CHECK (amount > 0), receipt text DEFAULT gen_random_uuid());
    CREATE TEMP TABLE onced_effects (effect_id text PRIMARY KEY, outcome text)`);
  await assert.rejects(placeOrder(client, pool, "6", 0), NotStarted);
  const receipt = await placeOrder(client, pool, "7", 10);
  assert.equal(await placeOrder(client, pool, "7", 10), receipt);
  assert.deepEqual((await pool.query("SELECT receipt FROM orders")).rows, [{ receipt }]);
});

test("only work that was done counts as done", async () => {
  const sorted = (request) => client.once({ key: "message:1", request }, () => "x".repeat(300_000)).catch(outcomeOf);
  await sorted(1);
  assert.deepEqual([await sorted(1), await sorted(2)], ["done", "person"]);
  cluster.advance("25h");
  assert.deepEqual([await sorted(1), outcomeOf(new Expired("idempotency_key_expired"))], ["done", "person"]);
  for (const code of ["quota_exceeded", "idempotency_held", "unauthorized", "of_a_later_version"]) assert.equal(outcomeOf(new Refused(code)), "again");
});

test("queue", async () => {
  const results = [new NotStarted(), undefined, new Error("broke")], people = [];
  let runs = 0;
  const handle = async () => {
    const result = results[runs++];
    if (result) throw result;
  };
  const consume = consumer(client, handle, (message) => people.push(message), { name: "billing" }), got = [];
  for (const id of ["0001", "0001", "0001", "0002", "0002"]) got.push(await consume({ id, body: "pay" }));
  cluster.down = true;
  got.push(await consume({ id: "0003", body: "pay" }));
  assert.deepEqual([got, runs, people.length], [[false, true, true, true, true, false], 3, 2]);
});

test("each consumer handles a message once", async () => {
  const handled = [], people = [];
  const consumers = ["billing", "mail", ""].map((name) => consumer(client, async () => void handled.push(name), (_, e) => people.push(e.code), { name }));
  for (const id of ["7", "7", undefined, null, " "]) for (const consume of consumers) assert.ok(await consume({ id, body: "pay" }));
  assert.deepEqual([handled, people], [["billing", "mail", ""], Array(9).fill("idempotency_key_missing")]);
  assert.deepEqual(["consumer:billing:7", "message:7"].map((key) => cluster.status(key)), ["committed", "committed"]);
  assert.throws(() => consumer(client, broke, broke), /needs a name.*name: ""/);
  assert.throws(() => consumer(client, broke, broke, { name: "a:b" }), /name/);
});

test("a message is delivered again while it can be redriven", async () => {
  const ids = [], people = [], got = [];
  const consume = consumer(client, (_, { effectId }) => (ids.push(effectId), broke()), (message) => people.push(message), { name: "billing", redriveFor: "1h" });
  for (const pause of ["1m", "2h", "1m"]) {
    got.push(await consume({ id: "7", body: "pay" }));
    cluster.advance(pause);
  }
  assert.deepEqual([got, ids, people.length], [[false, false, true], [ids[0], ids[0]], 1]);
});

test("steps", async () => {
  const runs = [], faults = [new NotStarted()];
  const steps = Object.fromEntries(["charge", "ship", "mail"].map((name) => [name, async (order) => {
    if (name === "ship" && order === "8") throw new Failed("no_stock");
    if (name === "ship" && faults.length) throw faults.pop();
    runs.push(`${name} ${order}`);
  }]));
  assert.equal(await fulfil(client, "7", steps, { name: "orders" }).catch(outcomeOf), "again");
  cluster.advance("23h");
  for (let i = 0; i < 2; i++) {
    await fulfil(client, "7", steps, { name: "orders" });
    await assert.rejects(fulfil(client, "8", steps, { name: "orders" }), { name: "Failed", code: "no_stock" });
  }
  assert.deepEqual(runs, ["charge 7", "ship 7", "mail 7", "charge 8"]);
});

const IT_RAN = { verdict: "committed", actor: "alice", reason: "checked" }; // as the command sends it, without a response

async function settle(call, key, members) {
  const { token } = await client.get(key);
  await client.cluster.settle(call, { resolve: "resolved", commit: "committed", fail: "failed" }[call], { key, token, ...members });
}

async function orderWithALostMail(order) {
  const runs = [];
  const steps = Object.fromEntries(["charge", "mail", "ship"].map((name) => [name, async () => (runs.push(name), name === "mail" && broke())]));
  const retry = () => fulfil(client, order, steps, { name: "orders" });
  await assert.rejects(retry(), Uncertain);
  return { retry, runs };
}

test("an order goes on after a verdict on its step", async () => {
  const verdicts = [["resolve", IT_RAN], ["commit", { response: { id: 81 } }], ["commit", { responseOmitted: true }], ["commit", { ttl: "1s" }]];
  for (const [order, [call, members]] of verdicts.entries()) {
    const { retry, runs } = await orderWithALostMail(`${order}`);
    cluster.advance("72h");
    await settle(call, `workflow-step:orders:mail:${order}`, members);
    for (const pause of ["72h", "1h", "336h"]) {
      cluster.advance(pause);
      await retry();
    }
    assert.deepEqual(runs, ["charge", "mail", "ship"]);
  }
});

test("a failed step fails the order, also after its ttl", async () => {
  const { retry, runs } = await orderWithALostMail("7");
  await settle("fail", "workflow-step:orders:mail:7", { errorCode: "bounced", ttl: "1s" });
  cluster.advance("1h");
  await assert.rejects(retry(), Failed);
  assert.deepEqual([runs, cluster.status("workflow:orders:7")], [["charge", "mail"], "failed"]);
  assert.equal(outcomeOf(new Refused("idempotency_duplicate", "", { record: { status: "failed" } })), "failed");
});

test("the window ends before the record of a step", async () => {
  const { retry, runs } = await orderWithALostMail("7"), redriven = [];
  for (let day = 1; day <= 30; day++) {
    cluster.advance("24h");
    if (await retry().catch(outcomeOf) !== "again") continue;
    redriven.push(day);
    assert.equal(cluster.status("workflow-step:orders:charge:7"), "committed");
  }
  await settle("resolve", "workflow:orders:7", IT_RAN);
  await retry();
  assert.deepEqual([redriven, runs], [[1, 2, 3, 4, 5, 6], ["charge", "mail"]]);
});

test("resolved work is done", async (t) => {
  const work = t.mock.fn(broke), people = t.mock.fn(), name = "a";
  const all = () => Promise.all([
    nightly(client, "2026-12-18", work, { name }).catch(outcomeOf),
    consumer(client, work, people, { name })({ id: "7", body: "pay" }),
    webhook(client, work, people, { name })(new Request("http://shop/", { method: "POST", headers: { "Webhook-Id": "7" } })).then(({ status }) => status),
  ]);
  assert.deepEqual(await all(), ["person", true, 503]);
  for (const key of ["job:a:2026-12-18", "consumer:a:7", "webhook:a:7"]) await settle("resolve", key, IT_RAN);
  for (const pause of ["1h", "25h"]) {
    cluster.advance(pause);
    assert.deepEqual(await all(), [undefined, true, 204]);
  }
  assert.deepEqual([work.mock.callCount(), people.mock.callCount()], [3, 2]);
});

test("webhook", async () => {
  const runs = [], got = [], people = [];
  const receive = webhook(client, async (event) => {
    runs.push(event);
    if (event === "bad") await broke();
  }, (id) => people.push(id), { name: "shop" });
  for (const [id, body] of [["", "paid"], ["a/1", "paid"], ["a/1", "paid"], ["0002", "bad"], ["0002", "bad"]]) {
    got.push((await receive(new Request("http://shop/", { method: "POST", headers: { "Webhook-Id": id }, body }))).status);
  }
  assert.deepEqual([got, runs, people], [[400, 204, 204, 503, 503], ["paid", "bad"], ["0002", "0002"]]);
});

test("cron", async () => {
  let runs = 0;
  const job = async () => `all well after run ${++runs}`;
  const reports = await Promise.all([1, 2, 3].map(() => nightly(client, "2026-12-18", job, { name: "report" })));
  assert.deepEqual(reports, Array(3).fill("all well after run 1"));
});

test("import", async () => {
  const rows = [{ id: "0001", amount: 10 }, { id: "0002", amount: 20 }, { id: "0003", amount: 30 }];
  const booked = [], crash = [new NotStarted("the power is gone")];
  const book = async ({ id }) => {
    if (id === "0002") await broke();
    if (id === "0003" && crash.length) throw crash.pop();
    booked.push(id);
  };
  await assert.rejects(importRows(client, "data/june 1.csv", rows, book, { name: "bank" }), NotStarted);
  assert.deepEqual([await importRows(client, "data/june 1.csv", rows, book, { name: "bank" }), booked], [[rows[1]], ["0001", "0003"]]);
});
