// Client.tx with the PostgreSQL at ONCED_TEST_POSTGRES (scripts/postgres.sh).
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import test from "node:test";
import { Failed, NotStarted, OncedError, Uncertain, onced } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { endpoint, gate, load, never, newKey } from "./support.js";

const pg = load("pg"), connectionString = process.env.ONCED_TEST_POSTGRES ?? assert.fail("run this under scripts/postgres.sh");
const insert = async (db, key) => (await db.query("INSERT INTO orders (key) VALUES ($1) RETURNING id", [key])).rows[0].id;
const ids = async (pool, key) => (await pool.query("SELECT id FROM orders WHERE key = $1", [key])).rows.map((row) => row.id);

async function setUp(t, settings = "") {
  const schema = `test_${newKey()}`, config = { connectionString, options: `-c search_path=${schema} ${settings}`, max: 20 }, pool = new pg.Pool(config);
  pool.on("error", () => undefined); // of idle connections that a test has killed
  t.after(() => pool.end());
  await pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE orders (id serial, key text);
    CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())`);
  const cluster = new Cluster();
  return { pool, config, cluster, client: cluster.client({ settleTimeout: 1 }), key: newKey() };
}

/** Has fault send the next COMMIT of a connection. */
function atCommit(db, fault) {
  db.query = (text, ...more) => {
    if (text === "COMMIT" || text === "ROLLBACK") delete db.query;
    return text === "COMMIT" ? fault(() => db.query(text)) : pg.Client.prototype.query.call(db, text, ...more);
  };
}

test("an error undoes the writes and frees the key", async (t) => {
  const { pool, client, key } = await setUp(t);
  for (const fault of [(db) => db.query("nonsense"), (db) => db.query("nonsense").catch(() => "swallowed"), (db) => db.query("SELECT pg_terminate_backend(pg_backend_pid())")]) {
    await assert.rejects(client.tx(pool, { key }, (db) => insert(db, key).then(() => fault(db))), NotStarted);
  }
  assert.deepEqual([await client.tx(pool, { key }, (db) => insert(db, key))], await ids(pool, key));
});

test("a redrive takes a result or a failure from the marker", async (t) => {
  const { pool, client, cluster } = await setUp(t), value = new Map([["id", 1n], ["text", "\0'"]]);
  for (const fails of [false, true]) {
    const key = newKey();
    await assert.rejects(client.tx(pool, { key }, async (db) => {
      await insert(db, key);
      atCommit(db, (commit) => commit().then(() => assert.fail("the answer is lost")));
      if (fails) throw new Failed("declined", value);
      return value;
    }), Uncertain);
    cluster.advance("1s");
    for (let i = 0; i < 2; i++) {
      if (fails) await assert.rejects(client.tx(pool, { key }, never), { code: "declined", response: value, replayed: true });
      else assert.deepEqual(await client.tx(pool, { key }, never), value);
    }
    assert.equal((await ids(pool, key)).length, fails ? 0 : 1);
  }
});

test("a function that ends the transaction itself does not run again", async (t) => {
  const { pool, client, cluster } = await setUp(t);
  for (const [end, error] of [["COMMIT", new NotStarted()], ["COMMIT", new Failed()], ["ROLLBACK"], ["ROLLBACK", new Error()], ["ROLLBACK", new Failed()]]) {
    const key = newKey();
    for (let i = 0; i < 2; i++) {
      await assert.rejects(client.tx(pool, { key }, async (db) => {
        await db.query(end);
        await insert(db, key);
        if (error) throw error;
      }), Uncertain);
      cluster.advance("1s");
    }
    assert.equal((await ids(pool, key)).length, 1);
  }
});

for (const isolation of ["read\\ committed", "serializable"]) {
  test(`a redrive waits for a paused attempt: ${isolation}`, async (t) => {
    const { pool, client, cluster, key } = await setUp(t, `-c default_transaction_isolation=${isolation}`), began = gate(), resume = gate();
    const first = client.tx(pool, { key }, (db) => (began.open(db.processID), resume.then(() => insert(db, key)))).catch((e) => e.code);
    const pid = await began;
    cluster.advance("1m");
    const second = client.tx(pool, { key }, never);
    while (!(await pool.query("SELECT FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid))", [pid])).rowCount);
    resume.open();
    assert.deepEqual([await first, await second], ["unrecorded", ...(await ids(pool, key))]);
  });
}

test("mistakes of set-up name their remedy", async (t) => {
  const { pool, client, cluster, key } = await setUp(t);
  await assert.rejects(client.tx(new pg.Client({ connectionString }), { key }, never), /needs a Pool/);
  assert.equal(cluster.status(key), undefined);
  await pool.query("DROP TABLE onced_effects");
  await assert.rejects(client.tx(pool, { key }, never), { name: "NotStarted", message: /CREATE TABLE onced_effects/ });
});

test("600 races with kills around COMMIT leave one row each", async (t) => {
  const { pool, config } = await setUp(t), client = onced(endpoint), keys = Array.from({ length: 600 }, newKey), answers = new Map();
  const admin = new pg.Pool({ connectionString, max: 2 });
  t.after(() => admin.end());
  const cut = (db) => db.connection.stream.destroy(), kill = (db) => admin.query("SELECT pg_terminate_backend($1)", [db.processID]);
  const faults = [
    (db, commit) => (cut(db), commit()),
    (db, commit) => Promise.all([commit(), cut(db)]),
    (db, commit) => kill(db).then(commit),
    (db, commit) => Promise.all([kill(db), commit()]).finally(() => cut(db)),
    (db, commit) => commit().then(() => cut(db)).then(commit),
  ];
  async function race(key, fault) {
    const retry = () => client.tx(pool, { key, wait: "30s" }, (db) => {
      if (fault) atCommit(db, fault.bind(undefined, db));
      fault = undefined;
      return insert(db, key);
    }).catch((e) => (e instanceof OncedError && !t.signal.aborted ? retry() : Promise.reject(e)));
    answers.set(key, await Promise.all([retry(), retry()]));
  }
  // A tenth of the first attempts are in processes that die.
  for (const [i, moment] of ["before", "during", "after"].entries()) {
    const child = spawn(process.execPath, [new URL("txdies.js", import.meta.url).pathname, JSON.stringify(config), moment, ...keys.slice(20 * i, 20 * i + 20)], { stdio: "inherit" });
    assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
  }
  const queue = [...keys.entries()];
  await Promise.all(Array.from({ length: 100 }, async () => {
    for (let next = queue.pop(); next; next = queue.pop()) await race(next[1], next[0] >= 60 && faults[next[0] % faults.length]);
  }));
  let redriven = 0;
  for (const key of keys) {
    const rows = await ids(pool, key), { status, redrives } = await client.get(key);
    assert.deepEqual([status, ...answers.get(key)], ["committed", ...rows, ...rows]);
    if (redrives) redriven++;
  }
  t.diagnostic(`${redriven} of ${keys.length} keys were redriven`);
  assert.ok(redriven >= 300);
});
