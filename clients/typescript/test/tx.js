// Client.tx with the PostgreSQL at ONCED_TEST_POSTGRES (scripts/install/postgres.sh).
// What holds for every adapter is tested in test/system/tx.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent } from "../dist/express.js";
import { Failed, NotStarted, Uncertain, Unrecorded } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as guarded } from "../dist/web.js";
import { newGate, startServer, requireModule, mustNotRun, newKey, newKeyedRequest, captureWarnings } from "./support.js";

const pg = requireModule("pg"), connectionString = process.env.ONCED_TEST_POSTGRES ?? assert.fail("run this under scripts/install/postgres.sh");
const insertOrder = async (db, key) => (await db.query("INSERT INTO orders (key) VALUES ($1) RETURNING id", [key])).rows[0].id;
const orderIds = async (pool, key) => (await pool.query("SELECT id FROM orders WHERE key = $1", [key])).rows.map((row) => row.id);

async function setUp(t, settings = "") {
  const schema = `test_${newKey()}`, config = { connectionString, options: `-c search_path=${schema} ${settings}`, max: 20 }, pool = new pg.Pool(config);
  pool.on("error", () => undefined); // of idle connections that a test has killed
  t.after(() => pool.end());
  await pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE orders (id serial, key text);
    CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())`);
  const cluster = new Cluster();
  return { pool, cluster, client: cluster.client({ settleTimeout: 1 }), key: newKey() };
}

test("an error undoes the writes and frees the key", async (t) => {
  const { pool, client, key } = await setUp(t);
  for (const fault of [(db) => db.query("nonsense"), (db) => db.query("nonsense").catch(() => "swallowed"), (db) => db.query("SELECT pg_terminate_backend(pg_backend_pid())")]) {
    await assert.rejects(client.tx(pool, { key }, (db) => insertOrder(db, key).then(() => fault(db))), NotStarted);
  }
  assert.deepEqual([await client.tx(pool, { key }, (db) => insertOrder(db, key))], await orderIds(pool, key));
});

test("a redrive takes a result or a failure from the marker", async (t) => {
  const { pool, client, cluster } = await setUp(t), value = new Map([["id", 1n], ["text", "\0'"]]);
  for (const fails of [false, true]) {
    const key = newKey();
    await assert.rejects(client.tx(pool, { key }, async (db) => {
      await insertOrder(db, key);
      cluster.down = true;
      if (fails) throw new Failed("declined", value);
      return value;
    }), Unrecorded);
    cluster.down = false;
    cluster.advance("1m");
    for (let i = 0; i < 2; i++) {
      if (fails) await assert.rejects(client.tx(pool, { key }, mustNotRun), { code: "declined", response: value, replayed: true });
      else assert.deepEqual(await client.tx(pool, { key }, mustNotRun), value);
    }
    assert.equal((await orderIds(pool, key)).length, fails ? 0 : 1);
  }
});

test("a marker replays exact numbers, and no result that has lost content", async (t) => {
  captureWarnings(t);
  const { pool, client, cluster } = await setUp(t);
  for (const [value, edit, want] of [
    [JSON.rawJSON("19.90"), "", JSON.rawJSON("19.90")], [new Response("paid"), "", undefined], ["id", "9007199254740993", 9007199254740993n],
  ]) {
    const key = newKey();
    await assert.rejects(client.tx(pool, { key }, () => ((cluster.down = true), value)), { name: "Unrecorded", value });
    if (edit) await pool.query(`UPDATE onced_effects SET outcome = replace(outcome, '"id"', $1)`, [edit]); // as another language writes it
    cluster.down = false;
    cluster.advance("1m");
    const retry = cluster.client().tx(pool, { key }, mustNotRun);
    if (want) assert.deepEqual(await retry, want);
    else await assert.rejects(retry, { name: "NotReplayable" });
  }
});

test("a function that ends the transaction itself does not run again", async (t) => {
  const { pool, client, cluster } = await setUp(t);
  for (const [end, error] of [["COMMIT", new NotStarted()], ["COMMIT", new Failed()], ["ROLLBACK"], ["ROLLBACK", new Error()], ["ROLLBACK", new Failed()]]) {
    const key = newKey();
    for (let i = 0; i < 2; i++) {
      await assert.rejects(client.tx(pool, { key }, async (db) => {
        await db.query(`/* unseen */ ${end}`);
        await insertOrder(db, key);
        if (error) throw error;
      }), Uncertain);
      cluster.advance("1s");
    }
    assert.equal((await orderIds(pool, key)).length, 1);
  }
});

for (const isolation of ["read\\ committed", "serializable"]) {
  test(`a redrive waits for a paused attempt: ${isolation}`, async (t) => {
    const { pool, client, cluster, key } = await setUp(t, `-c default_transaction_isolation=${isolation}`), began = newGate(), resume = newGate();
    const first = client.tx(pool, { key }, (db) => (began.open(db.processID), resume.then(() => insertOrder(db, key)))).catch((e) => e.code);
    const pid = await began;
    cluster.advance("1m");
    const second = client.tx(pool, { key }, mustNotRun);
    while (!(await pool.query("SELECT FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid))", [pid])).rowCount);
    resume.open();
    assert.deepEqual([await first, await second], ["unrecorded", ...(await orderIds(pool, key))]);
  });
}

test("mistakes of set-up name their remedy", async (t) => {
  const { pool, client, cluster, key } = await setUp(t);
  await assert.rejects(client.tx(new pg.Client({ connectionString }), { key }, mustNotRun), /needs a Pool/);
  assert.equal(cluster.status(key), undefined);
  await pool.query("DROP TABLE onced_effects");
  await assert.rejects(client.tx(pool, { key }, mustNotRun), { name: "NotStarted", message: /CREATE TABLE onced_effects/ });
});

test("the handle passes for the client, until the function ends", async (t) => {
  const { pool, client, key } = await setUp(t);
  let kept;
  await client.tx(pool, { key }, async (db) => {
    assert.ok((kept = db) instanceof pg.Client);
    assert.equal(db.escapeLiteral("it's"), "'it''s'");
    const logged = [], { query } = db;
    db.query = (...args) => (logged.push(args[0]), query.apply(db, args));
    const { rows } = await new Promise((resolve) => db.query({ text: "SELECT $1::int", rowMode: "array" }, [7], (_, result) => resolve(result)));
    const streamed = await new Promise((resolve) => db.query(new pg.Query("SELECT 8 AS n")).on("row", resolve));
    assert.deepEqual([rows, streamed, logged.length], [[[7]], { n: 8 }, 2]);
  });
  await assert.rejects(kept.query("SELECT 1"), /has ended/);
  assert.match((await new Promise((resolve) => kept.query("SELECT 1", resolve))).message, /has ended/);
  assert.throws(() => kept.query(new pg.Query("SELECT 1")), /has ended/);
});

test("a transaction of the function is a savepoint, or is refused", async (t) => {
  const { pool, client } = await setUp(t);
  for (const [statements, rows] of [
    [["begin", "INSERT", "commit"], 1], [["START TRANSACTION;", "INSERT", "ABORT", "INSERT"], 1], [["BEGIN READ ONLY", "END", "INSERT"], 1],
    [["BEGIN ISOLATION LEVEL READ COMMITTED", "INSERT", "COMMIT WORK"], 1], [["BEGIN ISOLATION LEVEL SERIALIZABLE", "INSERT", "COMMIT"], 0],
    [["BEGIN", "INSERT"], 0], [["BEGIN", "BEGIN", "INSERT", "COMMIT"], 0], [["INSERT", "ROLLBACK"], 0],
  ]) {
    const key = newKey(), told = await client.tx(pool, { key }, async (db) => {
      for (const statement of statements) await (statement === "INSERT" ? insertOrder(db, key) : db.query(statement)).catch(() => undefined);
    }).then(() => "placed", (e) => e.name);
    assert.deepEqual([told, (await orderIds(pool, key)).length], [rows ? "placed" : "NotStarted", rows], statements.join());
  }
});

test("a COMMIT that rolls back commits no key", async (t) => {
  const { pool, client, cluster, key } = await setUp(t);
  pool.once("acquire", (db) => { // somebody who has kept the pool's client
    db.query = async (text, values) => {
      if (text === "COMMIT") await (delete db.query, db.query("SELECT 1/0").catch(() => undefined));
      return pg.Client.prototype.query.call(db, text, values);
    };
  });
  await assert.rejects(client.tx(pool, { key }, (db) => insertOrder(db, key)), { name: "NotStarted", message: /rolled back at COMMIT/ });
  assert.deepEqual([cluster.status(key), await orderIds(pool, key)], ["released", []]);
});

test("a guarded function inside the function is refused, unless its effect is outside the database", async (t) => {
  const { pool, client, cluster, key } = await setUp(t), inner = newKey(), other = requireModule("../dist/cjs/oncedtest.js");
  for (const credit of [
    () => client.once({ key: inner }, mustNotRun), () => client.wrap(mustNotRun, { key: () => inner })({}), () => new other.Cluster().client().once({ key: inner }, mustNotRun),
  ]) {
    await assert.rejects(client.tx(pool, { key }, (db) => insertOrder(db, key).then(credit)), { name: "NotStarted", message: /inside the transaction of tx.*outsideDatabase: true/ });
    assert.deepEqual([cluster.status(key), cluster.status(inner), await orderIds(pool, key)], ["released", undefined, []]);
  }

  const returned = newGate();
  let later;
  await client.tx(pool, { key }, async (db) => {
    await insertOrder(db, key);
    await client.once({ key: newKey(), outsideDatabase: true }, () => 1);
    await client.wrap(() => 1, { key: newKey, request: () => null, outsideDatabase: true })(db);
    await client.tx(pool, { key: newKey() }, () => 1);
    later = returned.then(() => client.once({ key: inner }, () => "mailed"));
  });
  returned.open();
  assert.equal(await later, "mailed");
});

test("a wrapped function must not leave writes on a connection among its arguments", async (t) => {
  const { pool, client, cluster, key } = await setUp(t), db = await pool.connect(), options = { key: ({ id }) => id, request: ({ id }) => id };
  const credit = client.wrap(({ id, to }) => insertOrder(to, id), { ...options, operation: "credit" });
  const charge = client.wrap(async ({ to }) => (await to.query("SELECT FROM orders FOR UPDATE")).rowCount, { ...options, operation: "charge" });
  const book = client.wrap(({ id, to }) => insertOrder(to, id).then(() => to.query("COMMIT")).then(() => "booked"), { ...options, operation: "book" });
  try {
    await credit({ id: newKey(), to: db });
    await db.query("BEGIN");
    assert.equal(await charge({ id: newKey(), to: db }), 1);
    await insertOrder(db, "the caller's own");
    assert.equal(await charge({ id: newKey(), to: db }), 2);
    assert.equal(await book({ id: newKey(), to: db }), "booked");

    await db.query("BEGIN");
    await assert.rejects(credit({ id: key, to: db }), { name: "Uncertain", key, message: /left uncommitted writes.*tx.*outsideDatabase: true/ });
    const next = newKey();
    await assert.rejects(credit({ id: next, to: db }), { code: "invalid_request", message: /earlier call of credit.*outsideDatabase: true/ });
    assert.deepEqual([cluster.status(key), cluster.status(next)], ["uncertain", undefined]);
    await credit({ id: next, to: pool });
  } finally {
    db.release(true);
  }
});

test("a wrapped function must not leave writes on a transaction that this or an argument holds", async (t) => {
  class Holder {
    constructor(held) { this.held = held; }
    get lazy() { return assert.fail("a getter was run"); }
  }
  const { pool, client, cluster } = await setUp(t), db = await pool.connect(), holder = new Holder(db);
  const guard = (work, key = newKey()) => client.wrap(work, { key: () => key, request: () => null, operation: key });
  try {
    await db.query("BEGIN");
    for (const [self, ...args] of [[holder], [new Holder(holder)], [undefined, holder], [undefined, { holder }]]) {
      const key = newKey();
      await assert.rejects(guard(() => insertOrder(db, key), key).apply(self, args), { name: "Uncertain", message: /left uncommitted writes/ });
      assert.equal(cluster.status(key), "uncertain");
      assert.equal(await guard(() => db.query("SELECT FROM orders").then(() => "read")).apply(self, args), "read");
    }
    await db.query("nonsense").catch(() => undefined);
    assert.equal(await guard(() => "mailed").call(holder), "mailed", "the holder's transaction has failed");
  } finally {
    db.release(true);
  }

  const shared = new pg.Client(pool.options);
  await shared.connect();
  t.after(() => shared.end());
  assert.equal(await guard(() => shared.query("BEGIN; INSERT INTO orders (key) VALUES ('of another call')").then(() => "mailed")).call(new Holder(shared)), "mailed");
});

test("an error of http-errors keeps its status, and that of an SDK does not", async (t) => {
  const { pool, client, key } = await setUp(t);
  for (const [error, status] of [[requireModule("http-errors")(404), 404], [Object.assign(new Error("of an SDK"), { status: 429, statusCode: 429 }), undefined]]) {
    const told = await client.tx(pool, { key }, () => Promise.reject(error)).catch((e) => e);
    assert.deepEqual([told.name, told.cause, told.status], ["NotStarted", error, status]);
  }
});

test("a framework's error that leaves the function settles a guard's key by its status", async (t) => {
  const { pool, client, cluster } = await setUp(t), { Hono } = requireModule("hono"), { HTTPException } = requireModule("hono/http-exception");
  const refuse = (error) => client.tx(pool, { key: newKey() }, () => Promise.reject(error));
  const express = requireModule("express")().set("env", "test"), post = await startServer(t, express);
  express.post("/pay", idempotent(client, { caller: "none" }), (_request, _response, next) => void refuse(requireModule("http-errors")(404)).catch(next));
  const guard = guarded(client, { caller: "none" }, () => refuse(new HTTPException(404))), hono = new Hono().post("/pay", (c) => guard(c.req.raw, c));
  hono.onError((error) => error.getResponse()); // the default of Hono 4.0 goes by the class
  for (const send of [post, (key) => hono.fetch(newKeyedRequest(key))]) {
    const key = newKey();
    assert.deepEqual([(await send(key)).status, cluster.status(key)], [404, "failed"]);
  }
});
