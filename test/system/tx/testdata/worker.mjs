// Makes the calls of tx that the tests send, one JSON line each. The steps are in awkward_test.go.
// Usage: worker.mjs ADAPTER ENDPOINT DATABASE_URL
// ONCED_SOURCE is the tree with the client. TXTEST_PROJECT has the generated client of Prisma 7 and the contract of Prisma 8.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const load = createRequire(import.meta.url), [adapter, endpoint, connectionString] = process.argv.slice(2);
const { Failed, onced } = await import(`${process.env.ONCED_SOURCE}/clients/typescript/dist/index.js`);
const client = onced(endpoint, { discovery: false, budget: 60_000 });
const pool = () => new (load("pg").Pool)({ connectionString, max: 40, query_timeout: process.env.TXTEST_IMPATIENT && 2000 }).on("error", () => undefined);

const library = {
  pg: () => ({
    db: pool(),
    sql: (tx, statement) => tx.query(statement),
    insert: (tx, { key, receipt }) => tx.query("INSERT INTO orders (key, receipt) VALUES ($1, $2)", [key, receipt]),
    commit: (tx) => tx.query("COMMIT"),
    rollback: (tx) => tx.query("ROLLBACK"),
    // As code does that knows nothing of tx.
    nested: (tx, body) => load("drizzle-orm/node-postgres").drizzle(tx).transaction(() => body(tx)),
  }),
  drizzle() {
    const { pgTable, text } = load("drizzle-orm/pg-core"), orders = pgTable("orders", { key: text(), receipt: text() });
    return {
      db: load("drizzle-orm/node-postgres").drizzle(pool()),
      sql: (tx, statement) => tx.execute(statement),
      insert: (tx, row) => tx.insert(orders).values(row),
      commit: (tx) => tx.execute("COMMIT"),
    rollback: (tx) => tx.execute("ROLLBACK"),
      nested: (tx, body) => tx.transaction(body),
    };
  },
  knex: () => ({
    db: load("knex")({ client: "pg", connection: connectionString, pool: { min: 0, max: 40 }, log: { warn: () => undefined } }),
    sql: (tx, statement) => tx.raw(statement),
    insert: (tx, row) => tx("orders").insert(row),
    commit: (tx) => tx.commit(),
    rollback: (tx) => tx.rollback(),
    nested: (tx, body) => tx.transaction(body),
  }),
  prisma: () => ({
    db: new (load(`${process.env.TXTEST_PROJECT}/prisma`).PrismaClient)({ adapter: new (load("@prisma/adapter-pg").PrismaPg)(pool()), transactionOptions: { maxWait: 60_000 } }),
    sql: (tx, statement) => tx.$executeRawUnsafe(statement),
    // Several statements, which Prisma sends one after the other.
    insert: (tx, row) => tx.basket.create({ data: { orders: { create: [row] } } }),
    commit: (tx) => tx.$executeRawUnsafe("COMMIT"),
    rollback: (tx) => tx.$executeRawUnsafe("ROLLBACK"),
    nested: (tx, body) => tx.$transaction(body),
  }),
  prisma8() {
    const contract = load("@prisma/orm-postgres/static").contractFromJson(load(`${process.env.TXTEST_PROJECT}/contract.json`));
    const postgres = load("@prisma/orm-postgres/runtime").default;
    const sql = (db, statement) => db.execute(db.raw.sql(Object.assign([statement], { raw: [statement] })).affectedCount().build());
    return {
      db: pool(),
      open: (pg) => postgres({ contract, pg, verifyContractSignature: false }),
      sql,
      // Several statements, in a transaction of Prisma's own.
      insert: (db, row) => db.orm.public.Basket.create({ orders: (orders) => orders.create([row]) }),
      commit: (db) => sql(db, "COMMIT"),
      rollback: (db) => sql(db, "ROLLBACK"),
      nested: (db, body) => db.transaction(body),
    };
  },
}[adapter]();

function stepsOf(tx, row, returned, left) {
  const insert = async (db = tx) => library.insert(db, row), sql = async (statement) => library.sql(tx, statement);
  const leave = (promise) => void left.push(promise.catch(() => undefined));
  const broke = () => Promise.reject(new Error("broke"));
  return {
    sql,
    insert: () => insert(),
    unflushed: () => insert(),
    commit: () => library.commit(tx),
    rollback: () => library.rollback(tx),
    throw: broke,
    fail: () => Promise.reject(new Failed("declined")),
    swallow: (statement) => sql(statement).catch(() => undefined),
    stray: (statement) => leave(sql("SELECT 1").then(() => sql("SELECT 2")).then(() => sql(statement))),
    nested: () => library.nested(tx, insert),
    "nested-throw": () => library.nested(tx, (inner) => insert(inner).then(broke)).catch(() => undefined),
    branches() {
      const first = insert();
      for (const wait of [first, first.then(() => insert()), returned]) leave(wait.then(() => insert()));
      return first;
    },
  };
}

async function serve({ Key: key, Receipt: receipt, Isolation: isolation, Steps }) {
  let back;
  const returned = new Promise((resolve) => (back = resolve)), left = [];
  const told = await client.tx(library.db, { key, operation: "place", request: key, lease: "5m", isolation: isolation || undefined }, async (tx) => {
    const steps = stepsOf(library.open?.(tx) ?? tx, { key, receipt }, returned, left);
    for (const [name, statement] of Steps.map((step) => step.split(/:(.*)/s))) await steps[name](statement);
    return receipt;
  }).then((Value) => ({ Result: "ok", Value }), (e) => ({ Result: e.name, Error: `${e.message} (${e.cause})`, Window: Boolean(e.redriveUntil) }));
  back();
  await Promise.all(left);
  console.log(JSON.stringify({ Key: key, ...told }));
}

createInterface(process.stdin).on("line", (line) => serve(JSON.parse(line))).on("close", () => process.exit());
